"""What the three writes on each path say about a disk."""

import pytest

from ocfs2_controld.plugins.validation.findings import NO_COMMAND, STANDBY, DiskTest, lines, verdict
from protocol.validation import Removed, Verdict

BOTH, NEITHER = {"sda": True, "sdb": True}, {"sda": False, "sdb": False}
PASSIVE = {"sdb": STANDBY}


@pytest.mark.parametrize(
    ("stages", "grade", "text"),
    [
        ((BOTH, NEITHER, BOTH), "fine", "removed the key of n1 by PREEMPT AND ABORT, on sda sdb"),
        ((BOTH, {"sda": False, "sdb": True}), "wrong", "accepts writes of n1 on sdb after n2 has removed the key"),
        (({"sda": True, "sdb": False},), "wrong", "refuses writes of n1 on sdb although it has registered"),
        ((BOTH, NEITHER, {"sda": False, "sdb": True}), "wrong", "refuses writes of n1 on sda although"),
        ((BOTH, {"sda": False, "sdb": "timed out"}, BOTH), "skipped", "could not be tried on sdb: timed out"),
        (({"sda": "Invalid opcode"},), "skipped", "could not be tried on sda: Invalid opcode"),
        ((BOTH, {"sda": False}, BOTH), "skipped", "its paths have changed"),
        ((BOTH | PASSIVE, NEITHER | PASSIVE, BOTH | PASSIVE), "fine", "on sda; on standby, and so not tested: sdb"),
        ((BOTH | PASSIVE, {"sda": False, "sdb": True}), "wrong", "accepts writes of n1 on sdb"),
        ((BOTH, NEITHER | PASSIVE, BOTH), "skipped", "its paths have changed"),
        ((PASSIVE,), "skipped", "all its paths are on standby"),
        (({"sda": NO_COMMAND, "sdb": "timed out"},), "skipped", "could not be tried on"),
        ((BOTH,), "skipped", "the turn has ended early"),
        (({},), "skipped", "was not tested"),
    ],
)
def test_a_disk_passes_only_if_every_path_accepts_refuses_and_accepts(stages, grade, text):
    test = DiskTest("naa.1", "/dev/mapper/a", False, *stages)
    (line,) = lines("n1", "n2", [test], Removed(1, 1, ("naa.1",)))
    assert (line.grade, text in line.what, bool(line.do)) == (grade, True, grade != "fine")
    assert verdict([test]) == Verdict(("naa.1",) if grade == "fine" else (), ("naa.1",) if "accepts" in text else ())


def test_a_namespace_does_not_claim_paths_that_could_not_be_chosen():
    test = DiskTest("uuid.1", "/dev/nvme0n1", True, {"a": True}, {"a": False}, {"a": True})
    assert next(lines("n1", "n2", [test], None)).what.endswith("on the path that the kernel has chosen")


def test_a_disk_without_the_command_is_left_to_the_drill():
    test = DiskTest("naa.1", "/dev/mapper/a", False, {"sda": NO_COMMAND} | PASSIVE)
    (line,) = lines("n1", "n2", [test], None)
    assert (line.grade, "--crash" in line.do, verdict([test])) == ("skipped", True, Verdict((), (), ("naa.1",)))
