"""ocfs2_ctl history, on logs recorded in a sandbox and on scenarios written with the daemon's own log format.

In the recording (tests/data/history) n3 loses power and returns; then n2 is partitioned and fenced. The volume's label
was added to it afterwards. Its folder power-loss has the survivors' journals from three guests that were set up by the
installation guide, with reservations on LIO.
"""

import gzip
import io
import json
import os
import subprocess
import sys
import time
import xml.etree.ElementTree as ET
from datetime import UTC, datetime
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from libo2cb.ctl.__main__ import main
from libo2cb.ctl.history import logs, svg, text
from libo2cb.ctl.history.incidents import EVENTS, incidents
from libo2cb.daemon.logs import human
from tests import expected

RECORDED = Path(__file__).parents[4] / "data" / "history"
JOURNAL_REMOTE = Path("/lib/systemd/systemd-journal-remote")
BEGIN = datetime(2026, 3, 1, 2, tzinfo=UTC).timestamp()
SVG = "{http://www.w3.org/2000/svg}"
TOTEM = (
    "  [TOTEM ] A processor failed, forming new configuration: token timed out (3000ms), waiting 3600ms for consensus."
)


def stamp(at):
    return datetime.fromtimestamp(BEGIN + at, UTC).isoformat(timespec="microseconds")


def record(at, event, node="n1", **fields):
    base = {"time": stamp(at).replace("+00:00", "Z"), "level": "info", "node": node, "daemon": "ocfs2_controld"}
    return base | {"event": event} | fields


def loses_n3(at, node="n1", name="n3"):
    return [
        record(at, "members", node, quorate=True, members=[1, 2], left=[3]),
        record(at + 0.01, "group_stopped", node, fs="vm", cause="n3 has left the cluster"),
        record(at + 0.02, "life_lost", node, fs="vm", life="3/a", cause=name),
    ]


def recovers(at, node="n1"):
    return [
        record(at, "life_fenced", node, life="3/a", cause="off"),
        record(at + 0.1, "group_started", node, fs="vm", lost=["3/a"]),
        record(at + 0.15, "group_finished", node, fs="vm"),
    ]


def whole_failure():
    """Time, program and message of each line that one node's journal gets."""
    ours = [
        record(-60, "starting", node=""),
        *loses_n3(6.6),
        record(6.7, "fence_begun", life="3/a"),
        record(9, "fence_failed", life="3/a", cause='no route to "bmc3"'),
        record(14, "fence_begun", life="3/a"),
        *recovers(16.61),
        record(19.5, "journal_replayed", fs="vm", name="n3", seconds=2.0),
    ]
    lines = [
        (datetime.fromisoformat(it["time"]).timestamp() - BEGIN, "ocfs2_controld", human(it).decode().rstrip())
        for it in ours
    ]
    kernel = "dlm: vm: dlm_recover {} generation 4 done: 480 ms"
    others = [(3, "corosync", TOTEM), (17.21, "kernel", kernel.format(7)), (80, "kernel", kernel.format(9))]
    return sorted([*lines, *others])


WHOLE = {
    "detection": 6.6,
    "stop": 0.01,
    "fence": 10.0,
    "node removal": 0.1,
    "lock recovery": 0.5,
    "journal replay": 2.0,
}


@pytest.fixture
def history(tmp_path, capsys):
    def run(*arguments, records=None):
        if records is not None:
            (tmp_path / "log").write_bytes(b"".join(map(human, records)))
            arguments = (*arguments, tmp_path / "log")
        assert main(["history", "--json", *map(str, arguments)]) == 0, capsys.readouterr().err
        return json.loads(capsys.readouterr().out)["incidents"]

    return run


def phases(incident, node="n1"):
    [lane] = (lane for lane in incident["nodes"] if lane["name"] == node)
    return {phase["name"]: phase["seconds"] for phase in lane["phases"]}


def test_recorded_logs_of_three_nodes_merge_into_two_incidents(history):
    first, second = history(*RECORDED.glob("*.log"))
    assert (first["summary"], second["summary"]) == ("n3 failed and was fenced", "n2 failed and was fenced")
    assert first["lockspaces"] == ["88F01F12DEBF421BAD7206A702A50BB2", "lvm_global"]
    assert phases(first) == {"stop": 0.018, "fence": 2.593, "node removal": 0.206, "lock recovery": 0.015}
    assert [lane["failed"] for lane in second["nodes"]] == [False, True, False]
    assert list(phases(second, "n2")) == ["stop", "waiting"]
    assert "n2 lost quorum" in second["notes"]
    assert second["ended"]


@pytest.mark.parametrize(("host", "whole"), [("n1", True), ("N1.example.org", True), ("n2", False)])
def test_the_daemons_own_log_file_is_matched_with_a_syslog_by_the_host_name(history, tmp_path, host, whole):
    lines = whole_failure()
    (tmp_path / "own").write_text("".join(f"{message}\n" for _, name, message in lines if name == "ocfs2_controld"))
    others = (f"{stamp(at)} {host} {name}: {message}\n" for at, name, message in lines if name != "ocfs2_controld")
    (tmp_path / "syslog").write_text("".join(others))
    [incident] = history(tmp_path / "own", tmp_path / "syslog")
    assert (phases(incident) == WHOLE) == whole


def test_a_node_without_quorum_does_not_blame_the_others(history):
    last = history(RECORDED / "n2.log")[-1]
    assert (last["summary"], last["ended"], len(last["nodes"])) == ("n2 lost quorum", False, 1)


def test_the_text_has_a_row_per_node(tmp_path, capsys):
    (tmp_path / "log").write_text("".join(f"{stamp(at)} h1 {who}: {line}\n" for at, who, line in whole_failure()))
    assert main(["history", str(tmp_path / "log")]) == 0
    heading, *lines = capsys.readouterr().out.splitlines()
    assert heading.endswith("  n3 failed and was fenced")
    assert "\n".join(lines) in (RECORDED.parents[2] / "docs" / "commands.md").read_text()
    assert lines == [
        "  19.5 s in total; affected: vm",
        "  n1 ran the fence (2 attempts)",
        '  a fence attempt on n1 failed: no route to "bmc3"',
        "  only n3 can tell why: run ocfs2_ctl history there",
        "  NODE  DETECTION  STOP   FENCE   NODE REMOVAL  LOCK RECOVERY  JOURNAL REPLAY",
        "  n1    6.60 s     10 ms  10.0 s  100 ms        500 ms         2.00 s",
    ]


@pytest.mark.parametrize("form", ["syslog", "json", "gzip", "crlf", "stdin", "twice"])
def test_every_form_of_a_log_gives_all_phases(history, tmp_path, monkeypatch, form):
    data = "".join(f"{stamp(at)} h1 {who}[7]: {line}\n" for at, who, line in whole_failure()).encode()
    if form == "json":
        data = "".join(
            json.dumps({"__REALTIME_TIMESTAMP": f"{(BEGIN + at) * 1e6:.0f}", "_HOSTNAME": "h1", "MESSAGE": line}) + "\n"
            for at, _, line in whole_failure()
        ).encode()
    path = tmp_path / ("log.gz" if form == "gzip" else "log")
    path.write_bytes(
        {"gzip": gzip.compress(data), "crlf": b"\xef\xbb\xbf" + data.replace(b"\n", b"\r\n")}.get(form, data)
    )
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))
    [incident] = history(*{"stdin": ["-"], "twice": [path, path]}.get(form, [path]))
    assert phases(incident) == WHOLE
    assert "n1 ran the fence (2 attempts)" in incident["notes"]


@pytest.mark.skipif(not JOURNAL_REMOTE.exists(), reason="needs Debian's systemd-journal-remote")
def test_a_real_journal_is_read_across_boots_and_only_our_units_count(history, tmp_path):
    def export(at, who, line, boot):
        origin = "_TRANSPORT=kernel" if who == "kernel" else f"_SYSTEMD_UNIT={who}.service"
        times = f"__REALTIME_TIMESTAMP={(BEGIN + at) * 1e6:.0f}\n__MONOTONIC_TIMESTAMP={(100 + at) * 1e6:.0f}"
        return f"{times}\n_BOOT_ID={boot * 32}\n_HOSTNAME=h1\n{origin}\nMESSAGE={line}\n\n"

    records = [export(*line, "a") for line in whole_failure()]
    for at, who in ((5000, "ocfs2_controld"), (9000, "somebody")):
        records += [export(at, who, json.dumps(it), "b") for it in (*loses_n3(at), *recovers(at + 1))]
    command = [JOURNAL_REMOTE, f"--output={tmp_path}/system.journal", "-"]
    subprocess.run(command, input="".join(records).encode(), check=True, capture_output=True)
    first, second = history(tmp_path)
    assert phases(first) == WHOLE
    assert history(tmp_path / "system.journal", "--since", stamp(100)) == [second]


@pytest.mark.parametrize(
    ("records", "summary", "ended", "steps"),
    [
        (loses_n3(0), "n3 failed and was not fenced", False, ["stop", "fence"]),
        (
            [*loses_n3(0), *recovers(8)[1:]],
            "n3 was unreachable and came back",
            True,
            ["stop", "waiting", "lock recovery"],
        ),
        (
            [record(0, "engine_down"), record(0, "group_stopped", fs="vm"), *recovers(1)[1:]],
            "n1 lost corosync",
            True,
            ["stop", "waiting", "lock recovery"],
        ),
        (
            [record(0, "group_stopped", fs="vm", cause="n2 joins"), *recovers(9)[1:]],
            "I/O was stopped: n2 joins",
            True,
            ["stop", "waiting", "lock recovery"],
        ),
        (
            [record(-30, "away", fs="vm", life="3/a"), *loses_n3(0), *recovers(1)],
            "n3 failed and was fenced",
            True,
            ["detection", "stop", "fence", "node removal", "lock recovery"],
        ),
        (
            [record(0, "fence_begun", life="3/unknown"), record(4, "life_fenced", life="3/unknown")],
            "node 3 failed and was fenced",
            True,
            ["fence"],
        ),
        (
            [*loses_n3(0), record(5, "starting", node=""), record(6, "adopted", fs="vm"), *recovers(9)],
            "n3 failed and was fenced",
            True,
            ["stop", "fence", "node removal", "lock recovery"],
        ),
        ([record(0, "put_out", cause="recovered by others")], "n1 reset itself", False, ["waiting"]),
        (
            [
                record(0, "kernel_problem", kind="k", fs="vm", cause="disk lost"),
                record(70, "kernel_problem_ended", kind="k", fs="vm"),
            ],
            "n1: disk lost",
            True,
            ["waiting"],
        ),
    ],
    ids=["unfenced", "healed", "corosync", "stall", "daemon", "startup", "restart", "reset", "kernel"],
)
def test_each_kind_of_incident_is_recognized(history, records, summary, ended, steps):
    [incident] = history(records=records)
    assert (incident["summary"], incident["ended"], list(phases(incident))) == (summary, ended, steps)


def test_the_fence_of_a_stuck_node_shows_its_cause_on_every_node(history):
    stuck = [record(0, "linked", number=3, name="n3"), record(0, "fence_stuck", life="3/a", cause="its disk failed")]
    begun = record(0, "fence_begun", life="3/a")
    for start in (stuck, [*stuck, begun]):
        [incident] = history(records=[*start, *loses_n3(7), *recovers(8)])
        assert incident["summary"] == "n3 was fenced because its disk failed"
    failed, later = history(
        records=[*stuck, begun, record(1, "fence_failed", life="3/a"), *loses_n3(90), *recovers(91)]
    )
    assert failed["summary"] == "the fence of n3 did not complete; its disk failed"
    assert later["summary"] == "n3 failed and was fenced"


def test_a_requested_fence_is_an_incident(history):
    asked = [
        record(0, "linked", number=3, name="n3"),
        *(record(0, it, life="3/a") for it in ("fence_requested", "fence_begun")),
    ]
    [incident] = history(records=[*asked, *loses_n3(7), *recovers(8)])
    assert (incident["summary"], phases(incident)["fence"]) == ("n3 was fenced on request", 8)

    # Cut off from the storage, the node stays in corosync until it resets itself.
    fence, recovery = history(records=[*asked, recovers(1)[0], *loses_n3(20), *recovers(21)[1:]])
    assert (fence["summary"], recovery["summary"]) == ("n3 was fenced on request", "n3 failed and was fenced")

    failed, _ = history(records=[*asked, record(1, "fence_failed", life="3/a"), *loses_n3(900), *recovers(901)])
    assert (failed["summary"], failed["seconds"]) == ("the requested fence of n3 did not complete", 1)


def mounted(at=-5000):
    return [
        record(at, "starting", "n3"),
        record(at + 1, "members", "n3", quorate=True, members=[1, 2, 3]),
        record(at + 2, "region_made", "n3", fs="vm"),
    ]


def cut_off(at, *, quorate=False):
    return [
        record(at, "group_stopped", "n3", fs="vm", cause="n1 has left the cluster"),
        record(at, "members", "n3", quorate=quorate, members=[3], left=[1, 2]),
    ]


def disk(at, event="kernel_problem"):
    return record(at, event, "n3", kind="disk_failed", fs="vm", cause="vm: sda cannot be read; do: repair it")


def notes_of(found):
    return [note for incident in found for note in incident["notes"] if note.startswith(("cause", "only"))]


LINKS = "cause: n3 lost its links to the other nodes"
SILENT = "cause: n3 ended without a word after "
ONE_OF_TWO = [
    *cut_off(0, quorate=True),
    record(0, "life_lost", "n3", fs="vm", life="1/a", cause="n1"),
    record(1, "fence_begun", "n3", life="1/a"),
]
PEERS_SHUT_DOWN = record(-20, "members", "n3", quorate=False, members=[3], left=[1, 2])
DAEMON_RESTART = [record(-90, "starting", "n3"), record(-90, "adopted", "n3", fs="vm"), mounted(-90)[1]]


@pytest.mark.parametrize("merged", [False, True], ids=["its own log", "with a survivor's"])
@pytest.mark.parametrize(
    ("last_lines", "cause"),
    [
        (cut_off(0), LINKS),
        (ONE_OF_TWO, LINKS),
        ([*cut_off(0), record(900, "put_out", "n3", cause="recovered by n1")], LINKS),
        ([disk(-8)], "cause: n3 lost its disks (vm: sda cannot be read)"),
        ([*cut_off(0), disk(2)], f"{LINKS} and lost its disks (vm: sda cannot be read)"),
        ([], SILENT),
        (DAEMON_RESTART, SILENT),
        ([disk(-80), disk(-70, "kernel_problem_ended")], SILENT),
        ([*cut_off(-80), record(-70, "group_finished", "n3", fs="vm")], SILENT),
        ([PEERS_SHUT_DOWN], SILENT),
    ],
    ids=["links", "two_node", "late reset", "disks", "both", "crash", "update", "disk back", "healed", "left alone"],
)
def test_a_nodes_own_log_says_why_it_went_down(history, last_lines, cause, merged):
    survivor = [*loses_n3(0), *recovers(8)] if merged else []
    found = history(records=[*mounted(), *last_lines, *survivor, *mounted(1000)])
    [note] = notes_of(found)
    assert note.startswith(cause)
    assert not any("n1 failed" in incident["summary"] for incident in found)
    if merged:
        assert [it["summary"] for it in found if note in it["notes"]] == ["n3 failed and was fenced"]


AWAY = "/dev/sda has no path left, and if its array has crashed, the writes in its volatile cache are lost"


@pytest.mark.parametrize(
    ("then", "is_told"),
    [
        ([], True),
        ([record(-90, "note", "n3", cause="the nodelist has changed")], True),
        ([record(-90, "put_out", "n3", cause=AWAY)], True),
        ([record(-90, "note", "n3", cause="the reset is cancelled")], False),
        (DAEMON_RESTART, False),
    ],
)
def test_a_countdown_that_was_not_cancelled_has_reset_the_node(history, then, is_told):
    announced = record(-95, "note", "n3", cause=f"this node will reset itself: {AWAY}")
    [incident] = history(records=[*mounted(), announced, *then, *mounted(1000)])
    [note] = incident["notes"]
    assert note.startswith(f"n3 reset itself because its array was away: {AWAY}" if is_told else SILENT)


@pytest.mark.parametrize(
    "message",
    [
        "[MAIN  ] Corosync main process was not scheduled (@1772330400000) for 21034.7012 ms (threshold is 2400 ms).",
        "[MAIN  ] Corosync main process was not scheduled for 21034.7012 ms (threshold is 2400.0000 ms).",
        "[TOTEM ] Process pause detected for 21034 ms, flushing membership messages.",
    ],
)
@pytest.mark.parametrize(("at", "cause"), [(-1, "cause: n3 was paused for 21.0 s"), (-600, LINKS)])
def test_a_pause_is_the_cause_if_it_came_just_before(history, tmp_path, message, at, cause):
    (tmp_path / "syslog").write_text(f"{stamp(at)} n3 corosync[7]:   {message}\n")
    [note] = notes_of(history(tmp_path / "syslog", records=[*mounted(), *cut_off(0), *mounted(100)]))
    assert note.startswith(cause)


def test_an_orderly_reboot_and_an_update_have_no_cause(history):
    unmount = record(0, "region_removed", "n3", fs="vm")
    assert history(records=[*mounted(), *DAEMON_RESTART, unmount, *mounted(100)]) == []


def test_the_news_of_its_former_boots_fence_is_no_second_failure(history):
    news = [record(102, event, "n3", fs="vm", life="3/a", cause="n3") for event in ("life_lost", "life_fenced")]
    [incident] = history(records=[*mounted(), *cut_off(0), *mounted(100), *news])
    assert notes_of([incident]) == [LINKS]


def test_a_survivor_says_where_to_look(history):
    assert notes_of(history(records=[*loses_n3(0), *recovers(8)])) == [
        "only n3 can tell why: run ocfs2_ctl history there"
    ]


@pytest.mark.parametrize(
    ("line", "now"),
    [
        (record(1, "fence_begun", life="3/a"), 9000),
        (record(5, "waiting", what="fencing of n3"), 9000),
        (record(0.1, "change_complete", members=["1/a", "2/a"]), 2),
    ],
    ids=["this node fences", "another one does", "it is about to begin"],
)
def test_a_fence_that_is_running_has_not_failed(history, monkeypatch, line, now):
    monkeypatch.setattr(time, "time", lambda: BEGIN + now)
    [incident] = history(records=[*loses_n3(0), line])
    assert incident["summary"] == "n3 failed, and its fence has not completed yet"


def test_a_reboot_ends_an_incident(history):
    first, second = history(records=[*loses_n3(0), record(300, "starting", node=""), *loses_n3(900), *recovers(901)])
    assert (first["ended"], second["ended"], second["seconds"]) == (False, True, 1.15)


def test_a_mount_and_a_clean_shutdown_are_not_incidents(history):
    mount = [record(0, "group_stopped", fs="vm", cause="n2 joins"), *recovers(0.1)[1:]]
    assert history(records=[*mount, record(9, "members", quorate=False, members=[1], left=[2])]) == []


def test_since_and_last_select_incidents(history):
    records = [line for at in (0, 1000, 2000) for line in (*loses_n3(at), *recovers(at + 10))]
    every = history(records=records)
    assert len(every) == 3
    assert history("--since", stamp(1005), records=records) == every[1:]
    assert history("--last", "1", records=records) == every[2:]


def test_names_stay_text_in_the_picture_and_on_the_terminal(tmp_path, capsys):
    name = '<script>&"\x1b[2J\udcff'
    (tmp_path / "log").write_text("\n".join(map(json.dumps, [*loses_n3(0, "]]><a>", name), *recovers(2, "]]><a>")])))
    assert main(["history", str(tmp_path / "log"), "--svg", str(tmp_path / "out.svg")]) == 0
    assert "\x1b" not in capsys.readouterr().out
    picture = ET.parse(tmp_path / "out.svg").getroot()  # noqa: S314 (our own output)
    assert {it.tag.removeprefix(SVG) for it in picture.iter()} == {"svg", "g", "rect", "title", "text", "line", "path"}
    assert {"]]><a>", r'<script>&"\x1b[2J\xff'} < {it.text for it in picture.iter(f"{SVG}text")}


def test_bars_are_to_scale():
    lines = (f"{stamp(at)} h1 {who}: {line}".encode() for at, who, line in whole_failure())
    entries = [logs.Entry(it.time, "n1", it.event, it.fields) for _, it in filter(None, map(logs.parse, lines))]
    picture = ET.fromstring(svg.draw(incidents(entries)))  # noqa: S314 (our own output)
    bars = {bar[0].text: bar for bar in picture.iter(f"{SVG}rect") if len(bar)}
    detection, fence = (
        float(bars[title].get("width")) for title in ("detection: 6.60 s", "waits for the fence of n3: 10.0 s")
    )
    assert detection / fence == pytest.approx(0.66, abs=0.001)
    assert bars["unreachable"].get("y") != bars["waits for the fence of n3: 10.0 s"].get("y")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["absent"], "cannot read absent: No such file"),
        (["other"], "found no log lines of ocfs2_controld in other"),
        (["other.gz"], "cannot read other.gz: Not a gzipped file"),
        (["--since", "last night"], "is not a time such as"),
        (["--svg", "other", str(RECORDED / "n1.log")], "is not overwritten"),
    ],
)
def test_an_error_names_its_cause(tmp_path, monkeypatch, capsys, arguments, message):
    monkeypatch.chdir(tmp_path)
    for name in ("other", "other.gz"):
        Path(name).write_bytes(b'{"daemon": "ocfs2_controld", "time": 5}\n{"ocfs2_controld\n\xff\0\n')
    assert main(["history", *arguments]) == 1
    assert message in capsys.readouterr().err


FIELDS = st.fixed_dictionaries(
    {
        "fs": st.sampled_from(["vm", "db"]),
        "life": st.sampled_from(["1/a", "3/a", "3/b", ""]),
        "quorate": st.sampled_from(["yes", "no"]),
        "left": st.sampled_from(["", "3"]),
        "seconds": st.sampled_from(["", "3.0", "nan"]),
    }
)
ENTRIES = st.builds(
    logs.Entry,
    st.integers(10**9, 10**9 + 30),
    st.sampled_from(["n1", "node 3"]),
    st.sampled_from(sorted(EVENTS)),
    FIELDS,
)


@settings(max_examples=100, deadline=None)
@given(st.lists(ENTRIES, max_size=25))
def test_a_log_with_any_lines_missing_is_shown_without_negative_durations(entries):
    found = incidents(sorted(entries, key=lambda entry: entry.time))
    assert all(phase.seconds >= 0 for incident in found for lane in incident.lanes for phase in lane.phases)
    assert svg.draw(found)
    assert len(json.loads(text.document(found))["incidents"]) == len(found) <= len(list(text.lines(found)))


def test_time_grows_in_proportion_to_the_log():
    def seconds(failures):
        lines = [human(it) for at in range(0, 20 * failures, 20) for it in (*loses_n3(at), *recovers(at + 6))]
        begun = time.process_time()
        assert len(incidents([logs.parse(line)[1] for line in lines])) == failures
        return time.process_time() - begun

    assert seconds(2000) < 40 * seconds(200)


@pytest.mark.parametrize(
    "prefix",
    [
        "Feb 03 15:26:12 n1 ocfs2_controld[700]: ",
        "févr. 03 15:26:12 n1 ocfs2_controld[700]: ",
        "2月 03 15:26:12.000123 n1 ocfs2_controld[700]: ",
        "Tue 2026-02-03 15:26:12 CET n1 ocfs2_controld.service[700]: ",
        "Feb 03 15:26:12 ocfs2_controld[700]: ",
        "2026-02-03T15:26:12+01:00 ocfs2_controld[700]: ",
        "1770128772.000123 n1 ocfs2_controld[700]: ",
        "[   12.345678] n1 ocfs2_controld[700]: ",
        "Feb 03 15:26:12 n1 ocfs2_controld[700]: \x1b[0;1;33m",
        "<30>1 2026-02-03T15:26:12Z n1 ocfs2_controld 700 - - ",
        "/var/log/syslog.1:Feb  3 15:26:12 n1 ocfs2_controld[700]: ",
        "    MESSAGE=",
    ],
)
@pytest.mark.parametrize("form", [lambda line: human(line).decode(), lambda line: f"{json.dumps(line)}\n"])
def test_our_lines_are_read_after_any_prefix(history, tmp_path, prefix, form):
    records = [*loses_n3(0), *recovers(2)]
    (tmp_path / "saved").write_text("".join(prefix + form(line) for line in records), "utf-8")
    assert history(tmp_path / "saved") == history(records=records) != []


def test_volumes_are_named_by_their_labels(history):
    stops = [
        record(0, "group_stopped", fs=c * 32, label=x) for c, x in zip("ABCD", ("db", "db", "web", ""), strict=True)
    ]
    [incident] = history(records=[*loses_n3(0), *stops])
    assert incident["volumes"] == ["db/AAAAAAAA", "db/BBBBBBBB", "web", "DDDDDDDD", "vm"]


@pytest.mark.parametrize(("asked", "state"), [([], "unreachable"), (["fence_requested"], "not fenced yet")])
def test_the_legend_explains_every_mark(asked, state):
    records = [record(0, "linked", number=3, name="n3"), *(record(0, it, life="3/a") for it in asked)]
    entries = [logs.parse(human(it))[1] for it in (*records, *loses_n3(0), *recovers(2))]
    [picture] = ET.fromstring(svg.draw(incidents(entries))).iter(f"{SVG}g")  # noqa: S314 (our own output)
    bars = {bar[0].text: bar.get("fill") for bar in picture.iter(f"{SVG}rect") if len(bar)}
    assert bars.keys() & {"unreachable", "not fenced yet"} == {state}
    assert set(bars.values()) == {key.get("fill") for key in picture.iter(f"{SVG}rect") if not len(key)}
    assert [it.tag.removeprefix(SVG) for it in picture[-2:]] == ["path", "text"]


def test_the_picture_in_the_readme_is_drawn_from_the_recording(tmp_path):
    command = [sys.executable, "-m", "libo2cb.ctl", "history", "--last", "1", "--svg", tmp_path / "out.svg"]
    journals = sorted((RECORDED / "power-loss").iterdir())
    subprocess.run([*command, *journals], check=True, capture_output=True, env={**os.environ, "TZ": "UTC"})
    assert all(phase in (tmp_path / "out.svg").read_text() for phase in ("detection", "fence", "journal replay"))
    expected.check(RECORDED.parents[2] / "docs" / "recovery.svg", (tmp_path / "out.svg").read_text())
