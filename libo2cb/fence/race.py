"""Whether exactly one of two nodes survives a network partition, when each can fence the other by its devices."""

import math
from itertools import groupby
from typing import Final, NamedTuple

from libo2cb.config import Fencing
from libo2cb.fence.devices import device_for
from libo2cb.fence.devices.base import Device
from libo2cb.fence.method import FenceContext
from libo2cb.fence.secret_file import DeviceError
from libo2cb.fence.timing import Timing
from libo2cb.status.check_line import CheckLine, failed, note, passed, skipped

SWITCHING_SECONDS: Final = 5.0
"""What we allow a working device for logging in and acting, besides its configured waits."""


class _Fence(NamedTuple):
    """Seconds from the start of a fence of one node.

    Attributes:
        earliest: until its first device may act.
        usual: until it is done, if its first level works.
        slowest: until it is done, if only its last level works and uses up the time-outs in its options.
    """

    earliest: float
    usual: float
    slowest: float


def check_fence_race(fencing: Fencing, context: FenceContext, survivor: str, other: str) -> CheckLine:
    """Compare the survivor's fence of the other node with the earliest moment at which it can be hit itself."""
    try:
        devices = [[device_for(t, fencing, context) for t in fencing.devices_of(node)] for node in (other, survivor)]
        if not all(devices):
            return skipped("fencing", "two nodes: who survives a partition is known only when both have a device")
        if all(device.fence_seconds() is None for device in (*devices[0], *devices[1])):
            return passed("fencing", "two nodes: the shared disk decides who survives a partition")
        ours, theirs = map(_durations, devices)
    except DeviceError as trouble:
        return skipped("fencing", f"two nodes: who survives a partition is unknown: {trouble}")
    lead = fencing.survivor_delay + theirs.earliest
    do = f"set fencing.delay = {math.ceil(ours.slowest - theirs.earliest + SWITCHING_SECONDS)} in controld.toml on both"
    if not fencing.survivor_delay and not fencing.survivor and theirs.usual < ours.earliest:
        return check_fence_race(fencing.model_copy(update={"survivor": other, "delay": 0.0}), context, other, survivor)
    if not lead and not ours.earliest:
        return failed("fencing", "two nodes: after a partition each powers the other off, as neither has a delay", do)
    waits = f"{other} waits {lead:g} s to fence it"
    if lead <= ours.usual:
        takes = f"{survivor} needs about {ours.usual:g} s to fence {other}"
        if ours.earliest:
            takes += f", with the delay of {ours.earliest:g} s in the options of that device"
            do = f"remove delay from the options of {other}'s device and choose by fencing.survivor, or {do}"
        return failed("fencing", f"two nodes: the delay is too short for {survivor} to survive: {takes}; {waits}", do)
    if lead <= ours.slowest:
        takes = f"with all its levels and time-outs, {survivor} can need {ours.slowest:g} s to fence {other}"
        return note("fencing", f"two nodes: the delay may be too short for {survivor} to survive: {takes}; {waits}", do)
    return passed("fencing", f"two nodes: {survivor} survives a partition, the other waits {lead:g} s to fence it")


def _durations(devices: list[Device]) -> _Fence:
    levels = [list(level) for _, level in groupby(devices, lambda device: device.agent.configured.level)]
    failing = sum(_working(device) + device.agent.timing.timeouts for level in levels[:-1] for device in level)
    last = sum(_working(device) + Timing.of(dict(device.agent.configured.options)).timeouts for device in levels[-1])
    return _Fence(min(level[0].agent.timing.delay for level in levels), sum(map(_working, levels[0])), failing + last)


def _working(device: Device) -> float:
    return device.agent.timing.delay + (device.fence_seconds() or 0.0) + SWITCHING_SECONDS
