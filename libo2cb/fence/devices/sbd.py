"""fence_sbd. Its status reads back the message in the node's slot, and says nothing of the node itself.

So "off" counts only once msgwait has passed, and only if the node runs sbd with a watchdog. The node sees to the
second part itself: it mounts nothing until `check_ready` passes.
"""

import os
import time
from functools import cached_property
from typing import Final

from libo2cb.fence import sbd
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices.power import PowerDevice
from libo2cb.fence.proof import Proof
from libo2cb.fence.secret_file import DeviceError
from libo2cb.fence.timing import MARGIN_SECONDS

_SET_UP: Final = "systemctl start sbd; if that does not help: ocfs2_ctl fence setup sbd DEVICE"
_NOT_DELIVERED: Final = "sending message to sbd device(s)"
"""How fence_sbd's complaint begins. It goes on to report success if the first disk has the message."""

_verified: set[tuple[sbd.Watcher, str]] = set()
"""Watchers that were seen to read the slot of this name. A watcher never changes its slot."""


class SbdDevice(PowerDevice):
    """One to three sbd disks."""

    @classmethod
    def handles(cls, agent: FenceAgent) -> bool:
        """The agent fence_sbd."""
        return agent.kind == "fence_sbd"

    @property
    def off_at_boot(self) -> bool:
        """A fenced node finds "off" in its slot until its sbd starts."""
        return True

    @cached_property
    def _sbd(self) -> sbd.Sbd:
        return sbd.Sbd(self.agent.option("sbd_path") or sbd.PROGRAM, self.fencing.timeout)

    @cached_property
    def _disks(self) -> list[str]:
        disks = [disk.strip() for disk in self.agent.option("devices").split(",") if disk.strip()]
        if not disks:
            raise DeviceError(f"{self.agent.name} has no disk", "set devices in its options in controld.toml")
        return disks

    @cached_property
    def _msgwait(self) -> int:
        """The longest on the disks that can be read; sbd itself insists on a majority."""
        headers, troubles = [], []
        for disk in self._disks:
            try:
                headers.append(self._sbd.header(disk))
            except DeviceError as trouble:
                troubles.append(trouble)
        if not headers:
            raise troubles[0]
        msgwait, watchdog = max(each.msgwait for each in headers), max(each.watchdog for each in headers)
        if msgwait <= watchdog:
            why = f"sbd's msgwait, {msgwait} s, ends before its watchdog of {watchdog} s has reset a hung node"
            raise DeviceError(why, "create the sbd disk again, with a msgwait of twice the watchdog's time-out")
        return msgwait

    def _raise_power_timeout(self) -> None:
        """The agent kills sbd after power_timeout, 30 s by default. Each call warns if that is within msgwait."""
        needed = self._msgwait + MARGIN_SECONDS
        given = self.agent.option("power_timeout")
        self.agent.options["power_timeout"] = str(max(int(needed), int(given) if given.isdecimal() else 0))

    def fence(self) -> Proof:
        """Give sbd the time to wait for msgwait."""
        self._raise_power_timeout()
        return super().fence()

    def wait_until_down(self, *, ordered: bool, output: str, seconds: float) -> None:
        """Send the message again unless this call has delivered it: an earlier one may have missed some disks."""
        if ordered and _NOT_DELIVERED not in output and seconds - self.agent.timing.delay >= self._msgwait:
            return
        begun = time.monotonic()
        self._sbd.run(self._disks, "message", self.agent.option("plug"), "off", waits=self._msgwait)
        time.sleep(max(0.0, begun + self._msgwait - time.monotonic()))

    def test(self, *, runs: bool) -> str:
        """Also reads the time-outs on the disks."""
        self._raise_power_timeout()
        return f"{super().test(runs=runs)} (msgwait {self._msgwait} s)"

    def off_while_running(self) -> str:
        """Starting sbd clears the slot."""
        return f"on {self.agent.node}: systemctl start sbd"

    def fence_seconds(self) -> float:
        """A fence lasts msgwait."""
        return self._msgwait + self.agent.timing.waits

    def check_ready(self) -> None:
        """Verify that sbd feeds a watchdog, and reads the slot that the other nodes would write to."""
        name = self.agent.option("plug")
        unfenceable = "so the other nodes could not fence this one"
        if self.context.simulated:  # no watchdog and no processes of its own; the slot is all there is to see
            if self.agent.status() != "on":
                raise DeviceError(f"sbd has not cleared the slot of {name}, {unfenceable}", _SET_UP)
            return
        watchers = {watcher.disk: watcher for watcher in sbd.watchers()}
        ours = [watchers[path] for disk in self._disks if (path := os.path.realpath(disk)) in watchers]
        if 2 * len(ours) <= len(self._disks):
            raise DeviceError(f"sbd is not watching {' and '.join(self._disks)}, {unfenceable}", _SET_UP)
        if not sbd.feeds_watchdog():
            raise DeviceError(f"sbd runs without a watchdog, {unfenceable} if it hangs", _SET_UP)
        for watcher in ours:
            if (watcher, name) not in _verified:
                if (owner := self._sbd.slots(watcher.disk).get(watcher.slot, "")).casefold() != name.casefold():
                    do = f'set SBD_OPTS="-n {name}" in /etc/default/sbd, and reboot this node'
                    raise DeviceError(f"sbd reads the slot of {owner}, not of {name}, {unfenceable}", do)
                _verified.add((watcher, name))
