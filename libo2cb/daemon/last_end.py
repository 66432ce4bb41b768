"""Why a daemon's last run ended though nobody had asked it to: a small file in the run directory, for status.

A daemon whose cluster has no usable name ends as soon as it has heard of that, and systemd starts it again a second
later. Whoever asks it meanwhile finds nobody, and would be told to start it. So it leaves its reason behind. A run that
becomes ready, or ends as it should, removes it.

A run that is killed leaves nothing here, but its pid in its pid file, which else is emptied.
"""

import contextlib
import json
import os
import time
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from libo2cb.daemon import pidfile
from libo2cb.errors import O2cbError
from libo2cb.events import Event, Log
from libo2cb.status.schema import utc_text
from protocol.frozen import frozen

_MOST_BYTES: Final = 16 << 10
_MODE: Final = 0o644


@frozen
class End:
    """How a run ended.

    Attributes:
        cause: why, with what to do; empty when it was killed, or crashed.
        at: UTC text of when; empty when nobody knows.
    """

    cause: str = ""
    at: str = ""


class LastEnd:
    """What a run leaves behind. Nothing here fails: without its file a daemon ends as well.

    Leaving the context by an error records that.

    Args:
        run: the run directory. The daemon's pid file in it is ours.
        daemon: its name.
    """

    def __init__(self, run: Path, daemon: str) -> None:
        self._path = _path(run, daemon)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _t: type[BaseException] | None, error: BaseException | None, _b: TracebackType | None) -> None:
        if isinstance(error, O2cbError | OSError):
            self.record(str(error))
        elif isinstance(error, Exception):
            self.record(f"it has a bug, which its log shows: {error!r}")

    def hear(self, entry: Log) -> None:
        """Take in what the daemon logs: it says when it is ready, and why it ends."""
        if entry.event is Event.READY:
            self.forget()
        elif entry.event is Event.EXITING:
            if entry.level == "error":
                self.record(str(dict(entry.fields).get("cause")))
            else:
                self.forget()

    def record(self, cause: str) -> None:
        """This run ends, for this cause."""
        content = json.dumps({"pid": os.getpid(), "at": utc_text(time.time()), "cause": cause})
        fresh = self._path.with_suffix(".new")
        with contextlib.suppress(OSError):
            flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW
            with os.fdopen(os.open(fresh, flags, _MODE), "w", encoding="ascii") as file:
                file.write(f"{content}\n")
            fresh.rename(self._path)

    def forget(self) -> None:
        """All is well with this run."""
        with contextlib.suppress(OSError):
            self._path.unlink()


def read(run: Path, daemon: str) -> End | None:
    """How the last run of a daemon ended that does not answer; None when it ended as it should, or nobody knows.

    While another run is starting, that is how the one before it ended.
    """
    left = pidfile.content(run / f"{daemon}.pid")
    killed = left is not None and not left.alive()
    try:
        with _path(run, daemon).open("rb") as file:
            said = json.loads(file.read(_MOST_BYTES))
        end, pid = End(str(said["cause"]), str(said["at"])), said["pid"]
    except (OSError, ValueError, KeyError, TypeError, RecursionError):
        return End() if killed else None
    return End() if killed and left is not None and left.pid != pid else end


def _path(run: Path, daemon: str) -> Path:
    return run / f"{daemon}.ended"
