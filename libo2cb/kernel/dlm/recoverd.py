"""Whether fs/dlm's recovery threads are at work. That is the only sign of a recovery's last step besides the log."""

from pathlib import Path
from typing import Final

from libo2cb.files import read_or_empty
from libo2cb.kernel import procfs

_NAME: Final = b"dlm_recoverd"
_KTHREADD: Final = 2


def is_computing(proc: Path = Path("/proc")) -> bool:
    """Return whether the recovery thread of any lockspace is running or runnable. Nothing shows of which lockspace.

    A thread that waits for another node does not count, because that can last for ever.
    """
    return "R" in states(proc).values()


def states(proc: Path = Path("/proc")) -> dict[int, str]:
    """Return the letter of each recovery thread's state, by its pid."""
    found = {}
    for pid in _kernel_threads(proc):
        try:
            stat = (proc / pid / "stat").read_bytes()
        except OSError:  # it has exited
            continue
        head, _, tail = stat.rpartition(b") ")
        # Any program can take that name, but none has kthreadd as its parent.
        if head.partition(b" (")[2] == _NAME and int(tail.split()[1]) == _KTHREADD:
            found[int(pid)] = chr(tail[0])
    return found


def _kernel_threads(proc: Path) -> list[str]:
    """Return the pids of kthreadd's children. If the kernel does not list them, return all of that name."""
    try:
        return (proc / f"{_KTHREADD}/task/{_KTHREADD}/children").read_text().split()
    except OSError:
        # The file `stat` of a program can wait for a frozen volume, and `comm` cannot.
        return [str(pid) for pid in procfs.pids(proc) if read_or_empty(proc / f"{pid}/comm") == _NAME.decode()]
