"""Tells a daemon that starts during the last step of a lock recovery for how long that has run. Pure."""

import re
from collections.abc import Iterable
from typing import Final

from libo2cb.kernel.dlm.calls import StampedLine
from libo2cb.kernel.log_prefixes import DLM

_LINE: Final = re.compile(rf"{DLM}(?:(?P<locks>dlm_recover_locks \d+ in)|dlm_recover \d+(?: generation .*)?)")
"""The last line before that step, or the beginning or the end of a recovery."""


class DlmLog:
    """Follows fs/dlm's lines in the kernel's log.

    The log's clock drifts away from the daemon's over the months. So only a step that has begun before the first read
    is timed by it.

    Attributes:
        last_step_before: by lockspace, the seconds that such a step had taken at that read.
    """

    def __init__(self) -> None:
        self.last_step_before: dict[str, float] = {}
        self._is_first_read = True

    def read(self, lines: Iterable[str], now: float) -> None:
        """Take in all new lines. `now` is the time since the boot."""
        for line in lines:
            if found := _LINE.fullmatch(line):
                name = found["name"].replace("/", "!")  # the name in sysfs
                self.last_step_before.pop(name, None)
                if found["locks"] and self._is_first_read and isinstance(line, StampedLine):
                    self.last_step_before[name] = max(0.0, now - line.seconds)
        self._is_first_read = False
