"""How long a fence agent takes by its own options: its delay, its waits and its time-outs. Pure."""

import math
from collections.abc import Mapping
from typing import Final, Self

from protocol.frozen import frozen

MAX_SECONDS: Final = 86400.0
MARGIN_SECONDS: Final = 10.0
"""Added to an agent's own time-outs, so that it ends first and says why."""


@frozen
class Timing:
    """An agent's timing options, in seconds.

    Attributes:
        delay: it sleeps this long before an `off`.
        power_wait: a node may go on running for this long after the order to switch it off.
        waits: all that it sleeps during a successful `off`, except the delay.
        timeouts: the sum of its time-outs.
    """

    delay: float = 0.0
    power_wait: float = 0.0
    waits: float = 0.0
    timeouts: float = 0.0

    @classmethod
    def of(cls, options: Mapping[str, str], plugs: int = 1) -> Self:
        """Read the options, which include the agent's defaults. The agent waits and polls for each of its plugs."""
        seconds = {name: _seconds(value) for name, value in options.items() if name != "disable_timeout"}
        delay, power_wait = seconds.pop("delay", 0.0), seconds.pop("power_wait", 0.0)
        # power_timeout counts polls of the status, with stonith_status_sleep between them.
        polling = seconds.pop("power_timeout", 0.0) * max(1.0, seconds.pop("stonith_status_sleep", 1.0))
        sleeps = sum(value for name, value in seconds.items() if "wait" in name or "sleep" in name or "delay" in name)
        timeouts = sum(value for name, value in seconds.items() if "timeout" in name and "wait" not in name)
        return cls(delay, power_wait, plugs * power_wait + sleeps, plugs * polling + timeouts)

    def limit(self, action: str, timeout: float) -> float:
        """After how many seconds a call is given up: never before the agent would give up itself.

        Args:
            timeout: fencing.timeout.
        """
        working = max(timeout, self.timeouts + MARGIN_SECONDS if self.timeouts else 0.0)
        sleeping = {"off": self.delay + self.waits, "on": self.waits}.get(action, 0.0)
        return min(working + sleeping, MAX_SECONDS)


def _seconds(value: str) -> float:
    try:
        number = float(value.removesuffix("s"))
    except ValueError:
        return 0.0
    return min(number, MAX_SECONDS) if math.isfinite(number) and number > 0 else 0.0
