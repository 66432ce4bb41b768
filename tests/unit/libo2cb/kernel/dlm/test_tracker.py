"""fs/dlm reports each event twice, by uevent and in its log. It is recognized once, in any order of reading."""

import random
import re

import pytest

from libo2cb.kernel.dlm import real
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.kernel.dlm.port import Waits
from libo2cb.kernel.dlm.tracker import LockspaceTracker

Notice = tuple[str, str]


def life(name: str, refused: bool = False) -> list[Notice]:
    """A lockspace's reports from join to leave, as ("event", action) and ("log", text)."""
    join = [("event", f"online {name}"), ("log", f"dlm: {name}: joining the lockspace group...")]
    if refused:
        return [*join, ("log", f"dlm: {name}: group event done -13")]
    return [
        *join,
        ("log", f"dlm: {name}: dlm_recover 1"),
        ("log", f"dlm: {name}: dlm_recover_members 1 nodes"),
        ("log", f"dlm: {name}: dlm_recover 1 generation 1 done: 4 ms"),
        ("log", f"dlm: {name}: group event done 0"),
        ("log", f"dlm: {name}: join complete"),
        ("event", f"offline {name}"),
        ("log", f"dlm: {name}: leaving the lockspace group..."),
        ("log", f"dlm: {name}: group event done 0"),
    ]


def truth(output: list[Notice], events: int, log: int) -> tuple[str, Waits] | None:
    """The pending event for a reader that is at these positions in the uevents and the log."""
    waits = None
    for at, (kind, text) in enumerate(output[:log]):
        if found := re.search("(online|joining|offline|leaving)", text):
            name = text.split()[1].strip(":")
            if at < events or kind == "log":
                waits = (name, Waits.JOIN if found[0] in {"online", "joining"} else Waits.LEAVE)
        elif re.search("group event done", text):
            waits = None
    return waits


def read(reported: LockspaceTracker, events: list[str], log: list[str]) -> list[str]:
    """Feed the tracker the uevents and then the log lines; return what was new."""
    new = [reported.note_uevent(*text.split()) for text in events]
    reported.end_uevents()
    new += [reported.logged(text) for text in log]
    return [event[0] for event in new if event]


@pytest.mark.parametrize("seed", range(200))
def test_pending_event_is_right_after_every_read(seed: int) -> None:
    chance = random.Random(seed)  # noqa: S311 (reproducible from the seed)
    messages = [line for _ in range(6) for line in life(chance.choice("FG"), refused=chance.random() < 0.5)]
    reported, events, log, new = LockspaceTracker(), 0, 0, []
    while events < len(messages) or log < len(messages):
        # Each read gets everything so far, and the kernel continues between the two reads.
        upto = chance.randint(max(events, log), len(messages))
        received = [text for kind, text in messages[events:upto] if kind == "event"]
        events, upto = upto, chance.randint(upto, len(messages))
        logged = [text for kind, text in messages[log:upto] if kind == "log"]
        log = upto
        new += read(reported, received, logged)
        assert reported.waits == truth(messages, events, log)
    assert new == [text.split()[1] for kind, text in messages if kind == "event"], (
        "each event should be new exactly once"
    )
    assert reported.waits is None


def test_late_starter_learns_the_pending_event_from_the_log() -> None:
    reported = LockspaceTracker()
    messages = [*life("F"), *life("G")[:2]]
    assert read(reported, [], [text for kind, text in messages if kind == "log"])[-1] == "G"
    assert reported.waits == ("G", Waits.JOIN)
    assert not reported.ending("F"), "the kernel allows no join until F is gone"


def test_uevent_suffices_when_the_log_was_overwritten() -> None:
    reported = LockspaceTracker()
    assert read(reported, ["online F"], []) == ["F"]
    reported.lost({"F"})
    assert reported.waits == ("F", Waits.JOIN)
    reported.answered(0)
    assert reported.waits is None
    assert read(reported, ["offline F"], []) == ["F"]
    assert reported.waits == ("F", Waits.LEAVE)


def test_answer_counts_before_the_log_confirms_it() -> None:
    reported = LockspaceTracker()
    read(reported, ["online F"], ["dlm: F: joining the lockspace group..."])
    reported.answered(-13)
    assert reported.waits is None
    assert reported.ending("F")
    read(reported, ["online F"], ["dlm: F: group event done -13"])
    assert reported.waits == ("F", Waits.JOIN), "the same program tries again"
    assert not reported.ending("F")


@pytest.mark.parametrize(
    ("end", "recovering"),
    [
        ("dlm_recover 3 generation 2 done: 16 ms", False),
        ("do_ls_recovery 3 interrupted and should be queued to run again", False),
        ("do_ls_recovery 3 error -22", False),
        ("dlm_recover 3 error -4", False),
        ("dlm_recover_members error -4", True),
        ("receive_unlock_reply 10003 error -22", True),
        ("receive_cancel_reply 2 error -22", True),
        ("dlm_recover_members 2 nodes", True),
    ],
)
def test_recovery_is_tracked_from_start_to_end(end: str, recovering: bool) -> None:
    reported = LockspaceTracker()
    read(reported, [], ["dlm: F: dlm_recover 3", f"dlm: F: {end}"])
    assert (reported.taken("F"), reported.recovering("F")) == (1, recovering)


def test_unused_recovery_is_counted() -> None:
    reported = LockspaceTracker()
    read(reported, [], ["dlm: F: unused recovery 1a 2"])
    assert (reported.unused("F"), reported.taken("F")) == (1, 0)


def test_only_log_lines_from_the_kernel_are_trusted() -> None:
    assert real._text(b"6,1,5,-;dlm: F: joining the lockspace group...\n SUBSYSTEM=x") == (
        "dlm: F: joining the lockspace group..."
    )
    assert real._text(b"14,1,5,-;dlm: F: group event done 0") is None, "a program wrote it"
    assert real._text(rb"6,1,5,-;dlm: a\x5cb\xff: dlm_recover 1") == "dlm: a\\b\udcff: dlm_recover 1"


def test_unrelated_uevents_are_ignored() -> None:
    assert real._event(b"online@/kernel/dlm/lvm_global\0ACTION=online\0LOCKSPACE=lvm_global\0") == (
        "online",
        "lvm_global",
    )
    assert real._event(b"add@/module/dlm\0ACTION=add\0") is None


def test_lockspace_id_matches_that_of_dlm_controld() -> None:
    assert lockspace_id("lvm_global") == 0x12AABD2D


@pytest.mark.parametrize(
    ("variable", "clean"), [(b"", True), (b"RELEASE_RECOVER=0\0", True), (b"RELEASE_RECOVER=1\0", False)]
)
def test_only_the_uevent_tells_an_unmount_from_a_withdraw(variable, clean):
    reported = LockspaceTracker()
    reported.logged("dlm: shop: leaving the lockspace group...")
    assert not reported.leaves_cleanly("shop")
    reported.note_uevent(*real._event(b"offline@/kernel/dlm/shop\0ACTION=offline\0" + variable + b"LOCKSPACE=shop\0"))
    assert reported.waits == ("shop", Waits.LEAVE)
    assert reported.leaves_cleanly("shop") == clean


def test_a_member_is_being_removed_until_a_recovery_runs_to_its_end():
    tracker = LockspaceTracker()
    tracker.unlinked("web", 2)
    for line, members in (
        ("dlm_recover 7", {("web", 2)}),
        ("do_ls_recovery 7 interrupted and should be queued to run again", set()),
        ("dlm_recover 9", {("web", 2)}),
        ("dlm_recover 9 generation 4 done: 90 ms", set()),
        ("dlm_recover 11", set()),
    ):
        tracker.logged(f"dlm: web: {line}")
        assert tracker.removing() == members, line


@pytest.mark.parametrize("line", ["remove member 2", "remove member 2 comm_seq 3 5", "prev removed member 2"])
def test_a_successor_reads_from_the_log_which_member_is_being_removed(line):
    tracker = LockspaceTracker()
    tracker.doubt(["web"])
    for text in ("dlm_recover 7", line):
        tracker.logged(f"dlm: web: {text}")
    assert tracker.removing() == {("web", 2)}
    tracker.logged("dlm: web: dlm_recover 7 generation 4 done: 900000 ms")
    assert not tracker.removing()


def test_a_removal_whose_lines_are_lost_counts_until_it_is_known_to_be_over():
    tracker = LockspaceTracker()
    tracker.unlinked("web", 2)
    tracker.logged("dlm: web: dlm_recover 7")
    tracker.lost({"web", "mail"})
    assert tracker.removing() == {("web", 0)}
    tracker.at_rest("web")
    assert not tracker.removing()
