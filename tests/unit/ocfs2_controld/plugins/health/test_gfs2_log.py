"""A skipped GFS2 journal in the kernel's log."""

import pytest

from ocfs2_controld.plugins.health.gfs2_log import Gfs2Log

ADDED = "dlm: web.1: add member 2"
ASSIGNED = "dlm: web.1: generation 3 slots 2 1:1 2:2"
REMOVED = "dlm: web.1: remove member 2 (release_recover)"
NO_SLOT = "gfs2: fsid=demo:web.1.0: recover_slot jid -2 gen 3 short size 16"


@pytest.mark.parametrize(
    ("lines", "skipped"),
    [
        ([NO_SLOT], True),
        ([NO_SLOT.replace(".0:", ".s:")], True),
        ([ADDED, ASSIGNED, REMOVED, NO_SLOT, ASSIGNED], True),
        ([ASSIGNED, ADDED, REMOVED, NO_SLOT], False),
        ([ASSIGNED, ADDED, REMOVED, NO_SLOT, NO_SLOT], True),
        ([NO_SLOT.replace(".0:", ":")], False),
        ([NO_SLOT, "dlm: web.1: leaving the lockspace group..."], False),
    ],
)
def test_the_line_counts_until_the_unmount_unless_it_is_known_to_be_harmless(lines, skipped):
    log = Gfs2Log()
    for line in lines:
        log.read(line)
    assert ("web.1" in log.skipped) is skipped
