"""fence_sbd. A message in a node's slot says nothing of the node itself.

So "off" counts only once the node's watchdog must have fired, and only if the node runs sbd with a watchdog. The node
announces which disks its sbd watches, and mounts nothing until `check_ready` passes. It keeps running as long as it
reads a majority of those disks, so the message has to be on a majority.

The agent only supplies the options; we call sbd for each disk ourselves. sbd takes a failed write for a delivery, and
the agent reports the slot of the last disk alone, or fails if one disk is missing.
"""

import os
import threading
import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import cached_property, partial
from queue import SimpleQueue
from typing import Final

from libo2cb.fence import sbd
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices.base import Caveat
from libo2cb.fence.devices.power import PowerDevice
from libo2cb.fence.evidence import Trust
from libo2cb.fence.proof import STOPS, FenceEffect, Proof
from libo2cb.fence.secret_file import DeviceError
from libo2cb.status.reason import RebootHere

_SET_UP: Final = "systemctl start sbd; if that does not help: ocfs2_ctl fence setup sbd DEVICE"
_FENCED: Final = frozenset({"off", "reset", "crashdump"})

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
        return list({os.path.realpath(disk): disk for disk in disks}.values())  # a disk has one vote

    def _read(self, disk: str) -> sbd.Slot:
        """Every reading goes through here. A disk for which this raises does not count towards the majority."""
        return self._sbd.slot(disk, self.agent.option("plug"))

    def _on_majority(
        self, call: Callable[[str], sbd.Slot], *, enough: Callable[[list[sbd.Slot]], bool] = lambda _: True
    ) -> tuple[list[sbd.Slot], list[DeviceError]]:
        """The results and the failures of a call for each disk. They run at once, so a hung disk delays nothing.

        It returns once the results are a majority and `enough`, or all calls have ended.

        Raises:
            DeviceError: the call has not succeeded on a majority.
        """
        answers: SimpleQueue[sbd.Slot | DeviceError] = SimpleQueue()

        def ask(disk: str) -> None:
            try:
                answers.put(call(disk))
            except Exception as error:  # noqa: BLE001 (the caller waits for an answer)
                answers.put(error if isinstance(error, DeviceError) else DeviceError(f"{disk}: {error}", "try again"))

        for disk in self._disks:
            threading.Thread(target=ask, args=(disk,), name="sbd", daemon=True).start()
        slots: list[sbd.Slot] = []
        troubles: list[DeviceError] = []
        count, needed = len(self._disks), len(self._disks) // 2 + 1
        while len(slots) + len(troubles) < count and (len(slots) < needed or not enough(slots)):
            if isinstance(answer := answers.get(), DeviceError):
                troubles.append(answer)
            else:
                slots.append(answer)
        if len(slots) < needed:
            lead = f"sbd needs {needed} of its {count} disks: " if count > 1 else ""
            raise DeviceError(lead + "; ".join(sorted(map(str, troubles))), troubles[0].do)
        return slots, troubles

    @property
    def effect(self) -> FenceEffect:
        """The node is reset, although it has to clear its slot after each boot as it would open a port."""
        return STOPS

    def fence(self) -> Proof:
        """Write "off" to each disk, read it back from a majority, and wait until the watchdog must have fired."""
        name, watches = self.agent.node, self.context.target_watches
        before, _ = self._on_majority(self._read)
        if watches is not None and not watches:
            raise _unwatched(f"{name} has not said that it runs sbd", name)
        if any(slot.message not in _FENCED for slot in before):
            self.evidence.saw_on(forgive=True)
        elif self.evidence.read() is not Trust.SEEN_ON:
            raise self._unproven()
        time.sleep(self.agent.timing.delay)
        # Even if the slots say off already: an earlier call may have been cut short.
        slots, troubles = self._on_majority(self._deliver, enough=partial(self._stops, watches))
        if not self._stops(watches, slots):
            raise _unwatched(f"the sbd of {name} watches other disks", name)
        for line in (*(f"{slot.disk} says off" for slot in slots), *map(str, troubles)):
            self.agent.note("off", line)
        beyond_msgwait = max(slot.safe_seconds - slot.header.msgwait for slot in slots)
        time.sleep(beyond_msgwait + self.agent.timing.power_wait)
        return Proof.OFF

    @staticmethod
    def _stops(watches: Collection[str] | None, slots: Iterable[sbd.Slot]) -> bool:
        return sbd.message_counts(watches, {slot.identity for slot in slots})

    def _deliver(self, disk: str) -> sbd.Slot:
        """Returns msgwait after the message was written."""
        msgwait, begun = self._read(disk).header.msgwait, time.monotonic()
        self._sbd.run([disk], "message", self.agent.option("plug"), "off", waits=msgwait)
        time.sleep(max(0.0, begun + msgwait - time.monotonic()))
        if (slot := self._read(disk)).message != "off":
            why = f"the slot of {self.agent.node} on {disk} says {slot.message}, although sbd has written off"
            raise DeviceError(why, "check that this node can write to the disk")
        return slot

    def test(self, *, runs: bool) -> str:
        """Read the node's slot and the time-outs on every disk."""
        name, node = self.agent.name, self.agent.node
        slots, troubles = self._on_majority(self._read, enough=lambda _: False)
        off = 2 * sum(slot.message in _FENCED for slot in slots) > len(self._disks)
        if off and runs:
            self.evidence.saw_off_while_running()
            why = f"{name} reports that {node} is off, but it is running: a fence would not stop it"
            raise DeviceError(why, self.off_while_running())
        error = "" if off else self.evidence.saw_on(forgive=True)
        if troubles:
            why = f"{troubles[0]}; a fence still works with the other disks, but not if one more fails"
            raise DeviceError(why, troubles[0].do)
        msgwait, safe = max(slot.header.msgwait for slot in slots), max(slot.safe_seconds for slot in slots)
        longer = f" is too short for the watchdog, so a fence waits {safe} s" if safe > msgwait else ""
        answer = f"{name} answers: {node} is {'off' if off else 'on'} (msgwait {msgwait} s{longer})"
        if error:
            return Caveat(
                f"{answer}; that cannot be recorded ({error}), so an interrupted fence of {node} needs fence ack"
            )
        return answer

    def off_while_running(self) -> str:
        """Starting sbd clears the slot."""
        return f"on {self.agent.node}: systemctl start sbd"

    def fence_seconds(self) -> float:
        """A fence lasts msgwait, or longer if that is too short."""
        slots, _ = self._on_majority(self._read)
        return max(slot.safe_seconds for slot in slots) + self.agent.timing.power_wait

    def watched_disks(self, before: Collection[str]) -> Collection[str]:
        """A disk that has failed stays in the list: sbd resets the node if it cannot read a majority."""
        if not self.context.simulated:
            return {*before, *sbd.watched_identities()} if sbd.feeds_watchdog() else ()
        with suppress(DeviceError):
            return before or [slot.identity for slot in self._on_majority(self._read, enough=lambda _: False)[0]]
        return ()

    def check_ready(self) -> None:
        """Verify that sbd feeds a watchdog, and reads the slot that the other nodes would write to."""
        name = self.agent.option("plug")
        unfenceable = "so the other nodes could not fence this one"
        if self.context.simulated:  # no watchdog and no processes of its own; the slot is all there is to see
            if any(slot.message in _FENCED for slot in self._on_majority(self._read)[0]):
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
                    do = RebootHere(f'set SBD_OPTS="-n {name}" in /etc/default/sbd, and reboot this node')
                    raise DeviceError(f"sbd reads the slot of {owner}, not of {name}, {unfenceable}", do)
                _verified.add((watcher, name))


def _unwatched(why: str, node: str) -> DeviceError:
    do = f"make sure that {node} is off, then: ocfs2_ctl fence ack {node}"
    return DeviceError(f"{why}, so a message proves nothing", do, urgent=True)
