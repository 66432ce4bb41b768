"""What the writes of a victim show about each disk, as lines of `ocfs2_ctl validate`. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from libo2cb.fence.scsi.abort import command_name
from libo2cb.status.check_line import CheckLine, failed, note, passed, skipped
from protocol.frozen import EMPTY, frozen
from protocol.validation import Removed, Verdict

TOPIC: Final = "storage"
AGAIN: Final = "run ocfs2_ctl validate again"
_OTHER_METHOD: Final = (
    "do not rely on reservations with this storage: ask its vendor, or fence by a power device or sbd"
)
_DRILL: Final = "the drill tests the fence instead: ocfs2_ctl validate --crash MOUNTPOINT"

Write: TypeAlias = bool | str
"""Whether a path has accepted a write, or why that is not known."""
STANDBY: Final = "the path is on standby"
NO_COMMAND: Final = "the storage lacks the command for a write that changes no data"


@frozen
class DiskTest:
    """What became of the victim's test writes to one disk, on each path.

    Attributes:
        name: by which all nodes know it.
        path: as it is configured here.
        chosen_by_kernel: it has several paths, and no way to choose one.
        before: with the victim's key.
        fenced: without it; empty if the key was not removed.
        after: after its new registration; empty if there was none.
        trusts_abort: a real fence sends it PREEMPT AND ABORT.
    """

    name: str
    path: str
    chosen_by_kernel: bool
    before: Mapping[str, Write]
    fenced: Mapping[str, Write] = EMPTY
    after: Mapping[str, Write] = EMPTY
    trusts_abort: bool = True

    @property
    def is_testable(self) -> bool:
        """Whether the disk accepted the writes while the victim had its key. Otherwise a refusal proves nothing."""
        return True in self.before.values() and False not in self.before.values()

    @property
    def is_unsafe(self) -> bool:
        """Whether the victim could write without its key."""
        return True in self.fenced.values()

    @property
    def lacks_command(self) -> bool:
        """Whether every active path has rejected the test's command as unknown."""
        return set(self.before.values()) - {STANDBY} == {NO_COMMAND}

    @property
    def standby(self) -> list[str]:
        """The paths that have answered every write with "standby". They take no writes, so they prove nothing."""
        stages = [stage for stage in (self.before, self.fenced, self.after) if stage]
        return [path for path in self.before if all(stage.get(path) == STANDBY for stage in stages)]

    @property
    def has_passed(self) -> bool:
        """Whether there is an active path, and each has accepted a write, refused one, and accepted one again."""
        stages = (self.before, self.fenced, self.after)
        paths = {path for stage in stages for path in stage}.difference(self.standby)
        return bool(paths) and all([stage.get(path) for stage in stages] == [True, False, True] for path in paths)


def verdict(tests: Sequence[DiskTest]) -> Verdict:
    """Which disks have refused the victim's writes and which have not, as the message that all nodes store."""
    return Verdict(
        passed=tuple(it.name for it in tests if it.has_passed),
        failed=tuple(it.name for it in tests if it.is_unsafe),
        untestable=tuple(it.name for it in tests if it.lacks_command),
    )


def lines(victim: str, peer: str, tests: Sequence[DiskTest], removed: Removed | None) -> Iterator[CheckLine]:
    """A line for each disk, one for a problem of the peer, and a note if the abort of a real fence was left out."""
    if removed and removed.problem:
        what = f"{peer} could not fence {victim}: {removed.problem}"
        yield failed(TOPIC, what, removed.do) if removed.do else skipped(TOPIC, what, AGAIN)
    plain = removed.no_abort if removed else ()
    yield from (_line(victim, peer, test, command_name(aborts=test.name not in plain)) for test in tests)
    if any(test.fenced and test.trusts_abort and test.name in plain for test in tests):
        what = f"the abort was not tested where {peer} has sent a plain PREEMPT, because another node uses the storage"
        yield note(TOPIC, what, "to test PREEMPT AND ABORT too, validate while no node uses the shared disks")


def _line(victim: str, peer: str, test: DiskTest, command: str) -> CheckLine:
    def on(stage: Mapping[str, Write], result: bool) -> str:
        return " ".join(path for path, write in stage.items() if write is result)

    if paths := on(test.fenced, True):
        what = f"{test.path} accepts writes of {victim} on {paths} after {peer} has removed the key of {victim}"
        return failed(TOPIC, f"{what}, so a fence fails", _OTHER_METHOD)
    if paths := on(test.before, False) or on(test.after, False):
        what = f"{test.path} refuses writes of {victim} on {paths} although it has registered its key"
        return failed(TOPIC, what, f"on {victim}: ocfs2_ctl fence unfence; ocfs2_ctl check")
    if test.has_passed:
        paths = "the path that the kernel has chosen" if test.chosen_by_kernel else on(test.fenced, False)
        what = f"{test.path} refuses writes of {victim} after {peer} has removed the key of {victim} by {command}"
        left_out = f"; on standby, and so not tested: {' '.join(test.standby)}" if test.standby else ""
        return passed(TOPIC, f"{what}, on {paths}{left_out}")
    return _why_untested(victim, test)


def _why_untested(victim: str, test: DiskTest) -> CheckLine:
    what = f"a write of {victim} to {test.path} could not be tried"
    if test.lacks_command:
        return skipped(TOPIC, f"{what}: {NO_COMMAND}", _DRILL)
    if set(test.before.values()) == {STANDBY}:
        return skipped(TOPIC, f"{what}: all its paths are on standby", f"connect {victim} to the active controller")
    for path, write in (each for stage in (test.before, test.fenced, test.after) for each in stage.items()):
        if isinstance(write, str) and write != STANDBY:
            return skipped(TOPIC, f"{what} on {path}: {write}", f"repair that path, and {AGAIN}")
    why = "its paths have changed meanwhile" if test.after else "the turn has ended early"
    return skipped(TOPIC, f"{test.path} was not tested with {victim} as the victim: {why}", AGAIN)
