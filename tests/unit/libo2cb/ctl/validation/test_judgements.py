"""The lines for clocks, network, latency and the check, from given measurements."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from libo2cb.config import parse
from libo2cb.ctl.validation import clocks, inspection, latency, network, output, suite
from libo2cb.ctl.validation.clocks import UNKNOWN, Offset
from libo2cb.engine.port import ConfiguredNode
from libo2cb.status.check_line import Grade, failed, note, passed, skipped

N1, N2, N3 = (ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2, 3))


@pytest.mark.parametrize(
    ("other", "grade", "text"),
    [
        (Offset(0.010, 0.0115), "fine", "within 13 ms"),
        (Offset(-7.1, -7.0), "wrong", "the clock of n1 is 7.0 s ahead of that of n2"),
        (Offset(0.2, 1.9), "skipped", "taken too long"),
        (UNKNOWN, "skipped", "taken too long"),
    ],
)
def test_clocks_pass_or_fail_only_beyond_the_error_of_the_measurement(other, grade, text):
    line = clocks.judge({"n1": Offset(-0.001, 0.001), "n2": other})
    assert (line.grade, text in line.what) == (grade, True)


@pytest.mark.parametrize(
    ("passing", "grade", "text"),
    [
        ({1500, 1280, 100, 0}, "wrong", "9000 bytes, the MTU, are lost from n1 to n2 at 10.0.0.2; those of 1500"),
        (set(), "wrong", "no packet gets from n1 to n2"),
        ({0}, "skipped", "a firewall drops the test packets"),
    ],
)
def test_the_smaller_packets_tell_why_the_full_one_is_lost(passing, grade, text):
    paths = {N2: network.Path(9000, frozenset(passing)), N3: network.Path(9000, frozenset({9000}))}
    bad, good = network.judge(N1, paths, 7777)
    assert (bad.grade, text in bad.what, bool(bad.do)) == (grade, True, True)
    assert good == passed("network", "n1 reaches n3 with full-sized packets of 9000 bytes")


@pytest.mark.parametrize(("longest", "grade"), [(0.004, "fine"), (2.0, "note"), (15.0, "wrong")])
def test_the_slowest_read_is_compared_with_the_shortest_time_out(longest, grade):
    line = latency.judge("n1", {"a": [0.001] * 3, "b": [0.001, longest]}, {"fencing.timeout": 60, "the watchdog": 15})
    assert line.grade == grade
    assert "in 1.0 ms" in line.what
    assert "fencing.timeout 60 s and the watchdog 15 s" in line.what
    assert line.do == ("" if grade == "fine" else "find out why b is slow, or raise the watchdog")


def summarized(kind, *checked):
    config = parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\nfencing.kind = "{kind}"')
    return [(it.grade, it.topic, it.what) for it in inspection.summarize("n2", checked, config)]


def test_a_check_is_summed_up_without_its_note_that_nothing_was_validated():
    checked = passed("fencing", "it answers"), note("volumes", "no slots"), failed("validate", "last time", "again")
    assert summarized("pacemaker", *checked) == [
        ("fine", "devices", "the fence devices of all other nodes answer n2"),
        ("fine", "check", "ocfs2_ctl check passes on n2, with 1 note"),
    ]


def test_the_notes_about_fencing_are_shown():
    assert ("note", "devices", "on n2: keys get lost") in summarized("pacemaker", note("fencing", "keys get lost"))


@pytest.mark.parametrize(("line", "code"), [(note("a", "b"), 0), (skipped("a", "b"), 3), (failed("a", "b", "c"), 2)])
def test_strict_exits_with_0_only_for_passed_and_does_not_keep_the_drill_from_running(tmp_path, capsys, line, code):
    assert output.Output(as_json=True, strict=True).show([line], tmp_path / "last") == code
    assert f'"exit": {code}' in capsys.readouterr().out
    assert output.has_failed(tmp_path / "last") == (code == 2)


def test_what_a_check_has_failed_or_skipped_never_counts_as_passed():
    assert summarized("pacemaker", failed("fencing", "no route", "repair it")) == [
        ("wrong", "devices", "on n2: no route")
    ]
    assert [it[:2] for it in summarized("manual", skipped("ports", "no socket"))] == [
        ("skipped", "devices"),
        ("skipped", "check"),
    ]


def test_a_skipped_test_makes_the_result_incomplete_and_the_result_is_kept(tmp_path, capsys):
    def show(*lines):
        return output.Output(as_json=False).show(lines, tmp_path / "last"), capsys.readouterr().out.splitlines()[-1]

    assert show(passed("a", "b"), note("a", "b")) == (0, "PASSED: 1 test passed")
    assert show(passed("a", "b"), skipped("a", "b")) == (0, "INCOMPLETE: 1 test passed, 1 could not be made")
    assert '"passed": false' in (tmp_path / "last").read_text()
    assert not output.has_failed(tmp_path / "last")
    assert show(failed("a", "b", "c")) == (2, "FAILED: 0 tests passed, 1 failed")
    assert output.has_failed(tmp_path / "last")


def test_a_node_that_does_not_answer_its_inspection_fails(monkeypatch):
    monkeypatch.setattr(suite, "_offsets", lambda *_: {"n1": SimpleNamespace(least=0, most=0)})
    monkeypatch.setattr(suite, "_turns", lambda *_: ())
    daemons = SimpleNamespace(
        present={1}, names={1: "n1"}, members=SimpleNamespace(members={1}), name={1: "n1"}.get, ask_one=lambda *_: None
    )
    *_, line = suite.run(daemons, SimpleNamespace(progress=print))
    assert (line.grade, line.what) == (Grade.WRONG, "n1 has not answered")


@pytest.mark.parametrize("transport", ["host2/session1/target2:0:0", "host2/rport-2:0-1/target2:0:0"])
@pytest.mark.parametrize(
    ("small", "large", "what"),
    [
        (True, {"/dev/sdb": None}, "n1 can read 4 KiB from /dev/mapper/vm through /dev/sdb, but not 128 KiB"),
        (True, {"/dev/sdb": False}, "n1 can read 4 KiB from /dev/mapper/vm through /dev/sdb, but not 128 KiB"),
        (None, {}, "n1 cannot read /dev/mapper/vm through /dev/sdb: no answer within 20 s"),
        (False, {}, None),
        (True, {"/dev/sdb": True}, None),
    ],
    ids=["hangs", "is given up", "frames of 1500 bytes only", "standby", "works"],
)
def test_each_path_must_pass_large_frames(monkeypatch, transport, small, large, what):
    monkeypatch.setattr(latency.block, "in_sysfs", lambda _: Path("/sys/devices", transport, "block/sdb"))
    paths = dict.fromkeys(("/dev/sda", "/dev/sdb"), "/dev/mapper/vm")
    lines = list(latency.judge_paths("n1", paths, {"/dev/sda": True, "/dev/sdb": small}, {"/dev/sda": True, **large}))
    expected = [(Grade.WRONG, what, "session" in transport)] if what else []
    assert [(line.grade, line.what, "MTU" in line.do) for line in lines] == expected
