"""Whether the nodes' clocks agree. Pure."""

import math
from collections.abc import Mapping
from typing import Final, NamedTuple

from libo2cb.ctl.history.incidents import CLOCK_SKEW
from libo2cb.status.check_line import CheckLine, failed, passed, skipped


class Offset(NamedTuple):
    """The bounds of the seconds by which a node's clock is ahead of the one that measures."""

    least: float
    most: float

    def narrowed(self, least: float, most: float) -> "Offset":
        """This offset or a new measurement, whichever has the narrower bounds.

        They are not intersected, because a clock may have been set in between.
        """
        return min(self, Offset(least, most), key=lambda each: each.most - each.least)


UNKNOWN: Final = Offset(-math.inf, math.inf)


def judge(offsets: Mapping[str, Offset]) -> CheckLine:
    """One line on whether these nodes' clocks agree. Only file times and the order of the logs depend on that."""
    ahead, behind = max(offsets, key=lambda it: offsets[it].least), min(offsets, key=lambda it: offsets[it].most)
    if (gap := offsets[ahead].least - offsets[behind].most) > CLOCK_SKEW:
        what = f"the clock of {ahead} is {gap:.1f} s ahead of that of {behind}, so file times and logs disagree"
        return failed("clocks", what, "synchronise all nodes with the same time servers, for example by chrony")
    spread = max(each.most for each in offsets.values()) - min(each.least for each in offsets.values())
    if spread > CLOCK_SKEW:
        what = f"the answers have taken too long to show whether the clocks agree within {CLOCK_SKEW:g} s"
        return skipped("clocks", what, "compare chronyc tracking or timedatectl timesync-status on all nodes")
    return passed("clocks", f"the clocks agree within {math.ceil(spread * 1000)} ms")
