"""Runs fsck.ocfs2 or fsck.gfs2 once, and judges the result.

Their exit codes are not enough. fsck.ocfs2 exits with 0 whatever it has found, and both do after they have skipped or
replayed a journal. So only a pass that repairs nothing can show that a volume is clean, and its output is read too.
"""

import os
import re
import signal
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from enum import Enum, auto
from typing import Final

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.human import clean
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.programs import find_program

_PACKAGES: Final = {"ocfs2": "ocfs2-tools", "gfs2": "gfs2-utils"}
_BEGUN: Final = re.compile(r"Checking OCFS2 filesystem in |Initializing fsck")
_COMPLETE: Final = re.compile(r"All passes succeeded|(fsck\.gfs2|gfs2_fsck) complete")
_FAULT: Final = re.compile(
    r"\[[A-Z0-9_]+\] |\*\* Skipping journal replay|.* wasn't cleanly unmounted|[\w. ]+: .* while "
    r"|Journal #\d+ .* is (dirty|corrupt)|jid=\d+: Failed|\w+ interrupted"
)
"""A question of fsck.ocfs2, an error that it has passed over, a journal that is not clean, or a skipped part."""
_DIRTY_JOURNAL: Final = re.compile(r"\*\* Skipping journal replay|Journal #\d+ .* is dirty")
_WITHOUT_LOCK: Final = re.compile(r"WARNING!!! You have disabled the cluster|are absolutely sure|.*accessing it\. If")
_QUESTION: Final = "Do you really want to continue (y/N): "


class Result(Enum):
    """What a pass has shown."""

    CLEAN = auto()
    FAULTS = auto()
    """It has found some, or has not reached its end."""
    NOT_BEGUN = auto()
    DIRTY_JOURNAL = auto()
    """A pass that only reads was ended there. It would have reported all that the journal holds as faults."""


def judge(lines: Iterable[str], *, replays: bool = True) -> Result:
    """The result of a pass by its output. All of it is read, unless there is a journal that it cannot replay. Pure."""
    seen: set[re.Pattern[str]] = set()
    for line in lines:
        if not replays and _DIRTY_JOURNAL.match(line):
            return Result.DIRTY_JOURNAL
        seen.update(pattern for pattern in (_BEGUN, _COMPLETE, _FAULT) if pattern.match(line))
    if _BEGUN not in seen:
        return Result.NOT_BEGUN
    return Result.CLEAN if _COMPLETE in seen and _FAULT not in seen else Result.FAULTS


def say(text: str) -> None:
    """Print a line. A terminal that has gone must not end a repair."""
    with suppress(BrokenPipeError, Failure):
        common.print_result(clean(text))


class Checker:
    """The fsck of one device.

    Attributes:
        was_killed: a signal has ended its last pass, whose output may then not show how far it has come.

    Raises:
        Failure: it is not installed.
    """

    def __init__(self, device: str, fstype: str) -> None:
        if (program := find_program(f"fsck.{fstype}")) is None:
            raise Failure(f"fsck.{fstype} is not installed: install {_PACKAGES[fstype]}")
        self._program, self._device = program, device
        self._interrupted = self.was_killed = False

    def run(self, flags: str, descriptors: Sequence[int] = ()) -> Result:
        """Make one forced pass, and show its output.

        Args:
            flags: n, p or y, as both programs take them, and F to leave out the cluster lock of fsck.ocfs2.
            descriptors: those that it inherits.

        Raises:
            KeyboardInterrupt: a signal has come. A pass that writes is finished first.
        """
        self._drop_cache()
        say(f"# {self._program} -f{flags} {self._device}")
        child = subprocess.Popen(  # noqa: S603 (no shell)
            (self._program, f"-f{flags}", self._device),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            bufsize=1,
            errors="backslashreplace",
            env={**os.environ, "LC_ALL": "C"},
            pass_fds=descriptors,
            start_new_session=True,
            restore_signals=False,
        )
        with self._deferring_signals(child, writes="n" not in flags), child:
            assert child.stdin is not None and child.stdout is not None  # noqa: S101, PT018 (they are pipes)
            with suppress(BrokenPipeError), child.stdin:
                child.stdin.write("y\n" if "F" in flags else "")
            result = judge(_shown(child.stdout), replays="n" not in flags)
            if result is Result.DIRTY_JOURNAL:
                child.kill()
        self.was_killed = child.returncode < 0
        if self._interrupted:
            raise KeyboardInterrupt
        gfs2 = read_gfs2_superblock(self._device)
        return Result.FAULTS if result is Result.CLEAN and (child.returncode or (gfs2 and gfs2.in_fsck)) else result

    def _drop_cache(self) -> None:
        """Drop this node's page cache of the device.

        fsck.gfs2 reads through this node's cache of the device, which knows nothing of the other nodes' writes.
        """
        with os.fdopen(os.open(self._device, os.O_RDONLY), "rb") as device:
            os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    @contextmanager
    def _deferring_signals(self, child: "subprocess.Popen[str]", *, writes: bool) -> Iterator[None]:
        def interrupt(*_: object) -> None:
            self._interrupted = True
            if writes:
                with suppress(OSError):
                    os.write(2, b"this pass writes to the volume, so it is finished first\n")
            else:
                child.kill()

        with handling_signals(interrupt):
            yield


@contextmanager
def handling_signals(handler: "signal._HANDLER") -> Iterator[None]:
    """Handle the signals that would end this process. One that is ignored, as under nohup, stays so."""
    with ExitStack() as stack:
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
            if signal.getsignal(number) != signal.SIG_IGN:
                stack.callback(signal.signal, number, signal.signal(number, handler))
        yield


def _shown(output: Iterable[str]) -> Iterator[str]:
    """Print and yield fsck's lines, except its warning about -F: this command holds the lockspace itself."""
    for line in (each.rstrip("\n").removeprefix(_QUESTION) for each in output):
        if not _WITHOUT_LOCK.match(line):
            say(line.expandtabs())
            yield line
