"""What needs no guest: plans, the arithmetic of the counters, and the ledger."""

import re
from dataclasses import replace

import pytest

from libo2cb.ctl.check.barriers import TURN_OFF
from libo2cb.daemon.cli import VERSION
from tests.failures import coverage, ledger, rounds, series, tables  # noqa: F401 (series loads all rounds)
from tests.failures.busy_workload import lost_commits
from tests.failures.checker import Finding, known_causes
from tests.failures.images import AS_ON_PROXMOX
from tests.failures.ledger import RoundRecord, SeriesRecord
from tests.failures.pauses import Pauses, longest_stop
from tests.failures.plan import METHODS, NODES, SITE, SITE_NODES, WAIVED, Plan, draw
from tests.failures.volumes import Volume, Volumes
from tests.failures.workload import lost_increments
from tests.real.vm.lab.safe_writes import FOLDER
from tests.support.proxmox import IMAGE, RAW, Host

ROUNDS = [
    RoundRecord("start", 0, "passed", []),
    RoundRecord("partition", 2, "passed", [], 60.0, victim_ran=True),
    RoundRecord("pause", 1, "failed", ["files lost: 3"], 44.0),
    RoundRecord("power-loss", 4, "spoiled", ["healthy node lost: n2"], 200.0),
]
DRAWN = ("nodes", "method", "filesystems")
SERIES = SeriesRecord(
    7, "2026-01-01", "abc", "sid", "7.2", 8, "sbd", ["gfs2"], False, 1000, 20, 3, 0, ROUNDS, VERSION, 6.6, 35
)


def test_any_28_seeds_cover_each_size_with_each_method():
    pairs = {(nodes, method) for nodes in NODES for method in METHODS if method != SITE or nodes <= SITE_NODES}
    assert {(plan.nodes, plan.method) for plan in (draw(seed, "") for seed in range(13, 41))} == pairs


def test_the_printed_command_repeats_a_series():
    for seed in range(40):
        plan = draw(seed, "")
        assert draw(seed, "", [plan.nodes], [plan.method]) == plan


def test_the_least_played_kinds_come_first():
    before = dict.fromkeys(rounds.ROUNDS, 9) | {"reboot": 0, "pause": 1}
    chosen = coverage.choose(draw(3, ""), 3, before)
    assert (chosen[0], set(chosen[1:])) == ("reboot", {"reboot", "pause"})


def test_consecutive_seeds_meet_the_quotas_without_many_further_rounds():
    records, running = [], {rounds.Family.NETWORK, rounds.Family.HANG, rounds.Family.IN_FLIGHT}
    for seed in range(32):
        plan = draw(seed, "", (2, 3, 5), [coverage.least_played_method(records, tuple(METHODS))])
        lacking = not coverage.quotas(records)[coverage.RUNNING].met
        names = coverage.choose(plan, 8, coverage.played(records), running_first=lacking)
        played = [RoundRecord(it, 1, "passed", [], victim_ran=rounds.ROUNDS[it].family in running) for it in names]
        records.append(replace(SERIES, suite="", rounds=played, **{name: getattr(plan, name) for name in DRAWN}))
    assert {name: quota for name, quota in coverage.quotas(records).items() if not quota.met} == {}
    assert coverage.played(records)["write-held-in-the-target"]


def test_a_pause_leaves_out_rests_victims_and_the_time_in_which_a_writer_should_not_run():
    pauses = Pauses(rest=1)
    for now, progress in ((0, {"a": 1, "b": 1}), (5, {"a": 1, "b": 1}), (8, {"a": 2, "b": 1}), (30, {"b": 1})):
        pauses.note(now, progress)
    pauses.note(50, {"a": 2})
    assert (pauses.take("a"), pauses.take("a")) == (7, None)


@pytest.mark.parametrize(
    ("filesystem", "output"),
    [
        ("gfs2", 'Journal #2 ("journal1") is dirty\nNot replaying it due to the -n option.\nStarting check_statfs'),
        ("ocfs2", "** Skipping journal replay because -n was given. **\nAll passes succeeded."),
    ],
)
def test_a_dirty_journal_is_damage_although_fsck_exits_with_0(filesystem, output):
    assert Volume(filesystem, "/dev/vda", "/mnt/0").damage(0, output) == "has a journal that was not replayed"


@pytest.mark.parametrize(
    ("fsynced", "on_disk", "lost"),
    [
        ([1, 2, 3], 3, 0),
        ([1, 3], 4, 0),  # two writers died before they could say so
        ([1, 2, 2, 3], 3, 1),
        ([1, 2, 3], 1, 2),
        ([1, 2, 2], 1, 2),
    ],
)
def test_lost_increments_are_counted_from_duplicates_and_the_disk_value(fsynced, on_disk, lost):
    assert lost_increments(fsynced, on_disk) == lost


def test_a_commit_is_lost_if_a_later_server_does_not_list_it(tmp_path):
    texts = ("BEGUN 30,HAS a,HAS c,LISTED,SAVED d,", "", "BEGUN 9,LISTED,SAVED a,SAVED b,", "BEGUN 20,HAS a,")
    for index, text in enumerate(texts):
        (tmp_path / str(index)).write_text(text.replace(",", "\n"))
    assert lost_commits(list(tmp_path.iterdir())) == {"b"}


def test_a_second_replay_of_a_gfs2_journal_is_named():
    line = "6,gfs2: fsid=demo:v0.{}: jid=2: Replaying journal...{}"
    log, damage = [line.format(0, "0x9b to 0x207"), line.format(0, "0x20b to 0x334")], [Finding("files lost", "20")]
    assert known_causes(damage, log) == []
    assert "twice" in known_causes(damage, [*log, line.format(2, "0x9b to 0x209")])[0]


def test_a_skipped_gfs2_journal_is_named_only_beside_damaged_data():
    log = ["3,gfs2: fsid=demo:v0.2: recover_slot jid -2 gen 15 short size 16"]
    damage = [Finding("fsck", "/mnt/0 (gfs2) is damaged")]
    assert "skipped a journal" in known_causes(damage, log)[0]
    assert known_causes(damage, ["6,gfs2: fsid=demo:v0.2: recover generation 16 jid 0"]) == []
    assert known_causes([Finding("healthy node lost", "n2")], log) == []


@pytest.mark.parametrize(
    ("complaints", "damage"),
    [
        ("", ""),
        ("Found invalid inode at block 18553 (0x4879)", "has leaked the blocks of interrupted creates"),
        ("Found invalid inode at block 18553 (0x4879)\nFound unlinked inode at 18554 (0x487a)", "is damaged"),
        ("Block 9 (0x9) bitmap says 2 (other) but FSCK saw 0 (free)", "has leaked the blocks of interrupted deletes"),
        ("Block 9 (0x9) bitmap says 2 (other) but FSCK saw 3 (inode)", "is damaged"),
        ("RG #16473 (0x4059) free count inconsistent: is 5764 should be 5765", "is damaged"),
    ],
)
def test_a_leaked_gfs2_block_is_told_from_other_damage(complaints, damage):
    output = f"Starting pass1\n{complaints}\nStarting check_statfs\nThe statfs file is wrong:\n"
    assert Volume("gfs2", "/dev/vda", "/mnt/0").damage(4, output) == damage


def test_the_gate_forgives_that_leak_and_nothing_beside_it():
    leak, damage = "fsck: /mnt/0 (gfs2) has leaked the blocks of interrupted creates", "fsck: /mnt/1 (gfs2) is damaged"
    forgiven = [RoundRecord("fsck", 0, "failed", found).has_only_leaked for found in ([leak], [leak, damage], [])]
    assert forgiven == [True, False, False]


@pytest.mark.parametrize("barriers", [False, True])
def test_gfs2_is_mounted_with_what_the_setup_has_written(barriers):
    volumes = Volumes(Plan(0, "", 2, "scsi", ("gfs2",), panics=True, barriers=barriers), ["/dev/sda"])
    volumes.follow_the_setup(f"/dev/sda /mnt/0 gfs2 _netdev,nofail,errors=panic,{TURN_OFF} 0 0\n")
    assert (TURN_OFF not in volumes.mount()) == volumes.gfs2_has_barriers == barriers
    assert "errors=panic" in volumes.mount()


def test_only_one_kind_of_cluster_waives_the_modules_and_none_sets_a_time_out():
    plans = [draw(seed, "") for seed in range(100)]
    assert {plan.method for plan in plans if plan.waives_modules} == {WAIVED}
    assert not any(plan.timeouts or plan.fencing for plan in plans)
    assert {plan.resets_in_an_outage for plan in plans if plan.reservations} == {False, True}


def test_a_setup_that_keeps_the_barriers_of_a_disk_without_a_cache_is_noticed():
    volumes = Volumes(Plan(0, "", 2, "scsi", ("gfs2",)), ["/dev/sda"])
    with pytest.raises(AssertionError, match="/mnt/0 has barriers"):
        volumes.follow_the_setup("/dev/sda /mnt/0 gfs2 _netdev 0 0\n")


def test_leaked_ocfs2_clusters_are_told_from_other_damage():
    def damage(*lines):
        return Volume("ocfs2", "/dev/vda", "/mnt/0").damage(0, "\n".join((*lines, "All passes succeeded.")))

    leaked = "[CLUSTER_ALLOC_BIT] Cluster 65557 is marked in the global cluster bitmap but it isn't in use."
    unmarked = "[CLUSTER_ALLOC_BIT] Cluster 7 is in use but isn't set in the global cluster bitmap."
    assert (damage(), damage(leaked), damage(leaked, unmarked)) == ("", "has leaked free clusters", "is damaged")


def test_an_empty_gfs2_file_without_a_name_is_a_leak_and_one_with_data_is_damage():
    def damage(*lines):
        output = "\n".join(
            ("Starting pass4", "Found unlinked inode at 26062 (0x65ce)", *lines, "Starting check_statfs")
        )
        return Volume("gfs2", "/dev/vda", "/mnt/0").damage(4, output)

    left = "Unlinked inode left unlinked"
    assert damage("Unlinked inode has zero size", left) == "has leaked the blocks of interrupted creates"
    assert damage(left) == "is damaged"


def test_results_are_published_without_spoiled_rounds_doubled_lines_and_other_releases(tmp_path):
    file, page, readme = (tmp_path / name for name in ("results.jsonl", "page.md", "README.md"))
    for record in (SERIES, SERIES, replace(SERIES, seed=8, suite="trixie"), replace(SERIES, release="")):
        ledger.append(file, record)
    page.write_text(tables.PAGE.read_text())
    readme.write_text(tables.README.read_text())
    tables.publish(ledger.present(file), page, readme)
    said = " ".join(readme.read_text().split())
    assert f"In 4 rounds with release {VERSION}, **acknowledged writes were lost:** 6 of 2,000 fsynced files" in said
    assert "The cluster handled 2 rounds wrongly. <!-- end -->" in said
    stopped = replace(SERIES, rounds=[ROUNDS[1]._replace(held=True)])
    assert "In 1 round with GFS2, an operator had to reset the nodes." in tables.summary([stopped])
    assert set(page.read_text().splitlines()) >= {
        "| Partitions | 2 | 0 | 0 | 4 | 0 | 0 |",
        "| **All** | 2 | 2 | 2 | 6 | 0 | 2 |",
        "| on a stable Debian's kernel | 2 |",
        "| with a victim that was still running | 2 |",
        "| sbd, one disk | 4 | 6.6 s | 35 s |  |  | 52 s | 60 s |",
    }
    assert "| Loss of one of two links |" not in page.read_text()
    assert "Over 10 s" not in page.read_text()
    printed = tables.tables(ledger.present(file))
    assert f"| `partition` | 2 | 18 s (seed 8) | {tables.UNEXPLAINED} |" in printed
    assert "| `pause` |" not in printed


@pytest.mark.parametrize(("agent", "why"), [(50.0, tables.SLOW_AGENT), (36.0, tables.UNEXPLAINED)])
def test_an_agent_explains_a_pause_only_by_its_time_beyond_msgwait(agent, why):
    assert why in tables.tables([replace(SERIES, rounds=[ROUNDS[1]._replace(agent=agent)])])


def test_a_stop_lasts_until_the_same_volume_starts_again():
    events = "group_stopped a, group_started a, group_stopped b, left b, group_stopped a, group_stopped a"
    events += ", group_started b, group_started a, group_stopped a"
    log = [dict(zip(("event", "fs"), each.split(), strict=True)) for each in events.split(", ")]
    for line, seconds in zip(log, (0, 30, 31, 32, 100, 105, 110, 112, 120), strict=True):
        line["mono"] = seconds * 10**9
    assert [longest_stop(log, since) for since in (0, 2, 8)] == [30, 12, None]


@pytest.mark.parametrize(("stopped", "why"), [(36.0, tables.SLOW_FILE), (53.0, tables.UNEXPLAINED)])
def test_on_the_busy_site_a_short_stop_explains_a_long_pause(stopped, why):
    text = tables.tables([replace(SERIES, method=SITE, rounds=[ROUNDS[1]._replace(stopped=stopped)])])
    assert (why in text, f"| {stopped:.0f} s | {stopped:.0f} s | 60 s | 60 s |" in text) == (True, True)


def test_a_round_that_provokes_a_stop_of_gfs2_counts_as_that():
    provoked = ROUNDS[1]._replace(name="failure-during-lock-recovery", held=True)
    text = tables.summary([replace(SERIES, rounds=[provoked])])
    assert ("kept stopped as intended" in text, "operator" in text) == (True, False)


def test_the_images_are_opened_as_the_plugin_has_it(tmp_path):
    source = (FOLDER / "ocfs2_safe_writes.c").read_text()
    (tmp_path / "version").write_text(re.search(r'MODULE_VERSION\("(.*)"', source)[1])
    (tmp_path / "working").write_text("Y")
    for image in (IMAGE, RAW):
        mode, _ = Host(tmp_path).call("cache_mode", qemu_server="9", disk={"file": f"vm:{image}"})
        assert mode == f"cache={AS_ON_PROXMOX.cache}"


def test_an_explanation_from_the_logs_holds_only_for_its_series(monkeypatch):
    monkeypatch.setitem(tables.FROM_THE_LOGS, (7, "partition"), "A slow replay.")
    text = tables.tables([SERIES, replace(SERIES, seed=8)])
    assert "(seed 7) | A slow replay." in text
    assert f"(seed 8) | {tables.UNEXPLAINED}" in text


def test_the_pause_of_a_failed_round_is_not_excused_by_its_kind():
    failed = ROUNDS[1]._replace(name="power-loss-of-most", outcome="failed")
    assert tables.FAILED in tables.tables([replace(SERIES, rounds=[failed])])


def test_a_failed_fsck_is_not_counted_as_a_failed_round():
    rounds = [ROUNDS[1], ROUNDS[1]._replace(name="fsck", outcome="failed")]
    text = tables.summary([replace(SERIES, rounds=rounds)])
    assert "wrongly" not in text
    assert text.endswith("fsck found errors on 1 of 1 cluster.")


@pytest.mark.parametrize(
    "found", ["(gfs2) has leaked the blocks of interrupted creates", "(ocfs2) has leaked free clusters"]
)
def test_the_summary_says_plainly_that_nothing_was_lost_and_tells_a_leak_from_damage(found):
    leak = RoundRecord("fsck", 0, "failed", [f"fsck: /mnt/0 {found}"])
    sound = replace(SERIES, rounds=[ROUNDS[1]], lost_files=0)
    assert tables.summary([sound, replace(sound, rounds=[ROUNDS[1], leak])]) == (
        f"In 2 rounds with release {VERSION}, no acknowledged write was lost: 2,000 fsynced files and 40 updates of a"
        " shared counter. No round needed an operator. The kernel leaked some free space on 1 of 2 clusters."
    )


def test_the_summary_counts_writes_to_images_once_there_are_any():
    assert "image" not in tables.summary([SERIES])
    assert "2 of 5,000 flushed writes" in tables.summary([replace(SERIES, image_writes=5000, lost_image_writes=2)])


def test_the_committed_ledger_can_be_read():
    assert all(record.method in METHODS for record in ledger.read(ledger.LEDGER))
