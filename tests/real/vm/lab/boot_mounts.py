"""In a guest: mounts as a boot does, with the product deciding what is tried again. This stands in for systemd.

ours boot-mounts POINT COMMAND [POINT COMMAND ...]
"""

import subprocess
import sys
import time
from collections.abc import Collection, Mapping, Sequence

from libo2cb.volumes.boot import PAUSE, see_through, wait_for_recovery
from libo2cb.volumes.retry import Attempt


class CommandMounts:
    """Each mount is a shell command, which runs once each time that it is queued."""

    def __init__(self, commands: Mapping[str, str]) -> None:
        self._commands = commands
        self._results: dict[str, Attempt] = {}

    def attempts(self, points: Collection[str]) -> Mapping[str, Attempt]:
        if Attempt.FAILED in (self._results.get(point) for point in points):
            time.sleep(PAUSE)
        for point in (point for point in points if point not in self._results):
            code = subprocess.run(("sh", "-c", self._commands[point]), check=False).returncode
            self._results[point] = Attempt.FAILED if code else Attempt.ENDED
        return self._results

    def repeat(self, points: Collection[str], pause: float = 0.0) -> None:
        time.sleep(PAUSE + pause)
        wait_for_recovery()
        for point in points:
            del self._results[point]


def main(argv: Sequence[str] | None = None) -> int:
    words = sys.argv[1:] if argv is None else argv
    commands = dict(zip(words[::2], words[1::2], strict=True))
    return 1 if see_through(CommandMounts(commands), commands, pause=0) else 0


if __name__ == "__main__":
    sys.exit(main())
