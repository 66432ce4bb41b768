"""What needs no guest: plans, the arithmetic of the counters, and the ledger."""

from dataclasses import replace

import pytest

from tests.failures import ledger, rounds
from tests.failures.checker import Finding, known_causes
from tests.failures.ledger import RoundRecord, SeriesRecord
from tests.failures.plan import METHODS, NODES, draw
from tests.failures.volumes import Volume
from tests.failures.workload import lost_increments

ROUNDS = [
    RoundRecord("start", 0, "passed", []),
    RoundRecord("partition", 2, "passed", []),
    RoundRecord("pause", 1, "failed", ["files lost: 3"]),
    RoundRecord("power-loss", 4, "spoiled", ["healthy node lost: n2"]),
]
SERIES = SeriesRecord(7, "2026-01-01", "abc", "sid", "7.2", 8, "sbd", ["gfs2"], False, 1000, 20, 3, 0, ROUNDS)


def test_any_twenty_seeds_cover_each_size_with_each_method():
    plans = [draw(seed, "") for seed in range(13, 33)]
    assert {(plan.nodes, plan.method) for plan in plans} == {(nodes, method) for nodes in NODES for method in METHODS}


def test_the_printed_command_repeats_a_series():
    for seed in range(40):
        plan = draw(seed, "")
        assert draw(seed, "", [plan.nodes], [plan.method]) == plan


def test_every_kind_of_round_is_drawn():
    drawn = {name for seed in range(200) for name in rounds.choose(draw(seed, ""), 8)}
    assert rounds.ROUNDS.keys() - drawn == {"write-held-in-the-target"}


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
        ("RG #16473 (0x4059) free count inconsistent: is 5764 should be 5765", "is damaged"),
    ],
)
def test_a_leaked_gfs2_block_is_told_from_other_damage(complaints, damage):
    output = f"Starting pass1\n{complaints}\nStarting check_statfs\nThe statfs file is wrong:\n"
    assert Volume("gfs2", "/dev/vda", "/mnt/0").damage(4, output) == damage


def test_leaked_ocfs2_clusters_are_told_from_other_damage():
    def damage(*lines):
        return Volume("ocfs2", "/dev/vda", "/mnt/0").damage(0, "\n".join((*lines, "All passes succeeded.")))

    leaked = "[CLUSTER_ALLOC_BIT] Cluster 65557 is marked in the global cluster bitmap but it isn't in use."
    unmarked = "[CLUSTER_ALLOC_BIT] Cluster 7 is in use but isn't set in the global cluster bitmap."
    assert (damage(), damage(leaked), damage(leaked, unmarked)) == ("", "has leaked free clusters", "is damaged")


def test_totals_accumulate_without_spoiled_rounds_and_doubled_lines(tmp_path):
    file, page = tmp_path / "results.jsonl", tmp_path / "page.md"
    for record in (SERIES, SERIES, replace(SERIES, seed=8, suite="trixie", commit="def")):
        ledger.append(file, record)
    page.write_text(ledger.PAGE.read_text())
    readme = tmp_path / "README.md"
    readme.write_text(ledger.README.read_text())
    ledger.publish(ledger.read(file), page, readme)
    assert "[6 node deaths" in readme.read_text()
    assert "| sbd, one disk | 6 | 2 | 2 | 2 | 6 of 2,000 | 0 of 40 |" in page.read_text()
    assert "| On a stable Debian's kernel | 3 |" in page.read_text()
    assert "| At the latest commit, def | 3 |" in page.read_text()


def test_the_committed_ledger_can_be_read():
    assert all(record.method in METHODS for record in ledger.read(ledger.LEDGER))
