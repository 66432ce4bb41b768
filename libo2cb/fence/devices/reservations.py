"""fence_scsi and fence_mpath. What they answer proves nothing: only a reading of the disks does (scsi/rules.py)."""

import time
from functools import cached_property
from pathlib import Path

from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices.base import Device
from libo2cb.fence.proof import ASKABLE, FenceEffect, Proof
from libo2cb.fence.scsi import record, rules
from libo2cb.fence.scsi.disk import Disk, agents_of, disks_of, named_disks, tool_of
from libo2cb.fence.scsi.keys import Keys
from libo2cb.fence.scsi.request import ask_to_register
from libo2cb.fence.secret_file import DeviceError


class ReservationDevice(Device):
    """Removes a node's key from all of this node's shared disks, whichever of its tables is asked."""

    @classmethod
    def handles(cls, agent: FenceAgent) -> bool:
        """The agents that drive sg_persist or mpathpersist."""
        return tool_of(agent) is not None

    @cached_property
    def _disks(self) -> dict[str, Disk]:
        local = self.context.local
        disks = disks_of(agents_of(self.fencing, local) if local else [self.agent], self.fencing.timeout)
        ours = {Path(disk.path).resolve() for disk in disks}
        for path in named_disks(self.agent.options):
            if Path(path).resolve() not in ours:
                why = f"{path} is a disk of {self.agent.node} but not of {local}, which therefore has no key there"
                raise DeviceError(why, "give all nodes the same devices in controld.toml")
        return {disk.path: disk for disk in disks}

    def _target(self, cluster: rules.Cluster) -> rules.Node | None:
        return next((node for node in cluster.nodes if node.name.casefold() == self.agent.node.casefold()), None)

    def _record(self) -> record.Record:
        if (found := record.load(self.context.run_dir)) is None:
            raise DeviceError("this node has not registered with the shared disks", "see ocfs2_ctl status")
        return found

    @property
    def effect(self) -> FenceEffect:
        """The node keeps running, and can read the keys."""
        return ASKABLE

    def is_cut_off(self) -> bool:
        """Read the disks afresh."""
        own = self._record().own
        readings = [disk.read() for disk in self._disks.values()]
        answer = rules.is_cut_off(rules.observe(own, readings), readings)
        if isinstance(answer, rules.Blocked):
            raise DeviceError(answer.why, answer.do)
        return answer

    def fence(self) -> Proof:
        """Remove keys, one at a time, until a reading of all disks proves the fence."""
        own, delay = self._record().own, self.agent.timing.delay
        readings: dict[str, rules.Reading] = {}
        due = list(self._disks)
        tried: dict[rules.Preempt, DeviceError | None] = {}
        while True:
            readings |= {path: self._disks[path].read() for path in due}
            own = rules.observe(own, list(readings.values()))
            cluster = self._record().cluster  # anew each time: a node that has joined since must keep its key
            target = self._target(cluster)
            match step := rules.fence_step(target.number if target else 0, own, list(readings.values()), cluster):
                case rules.Done() if len(due) == len(readings):
                    return Proof.STORAGE_LOST
                case rules.Done():
                    due = list(self._disks)
                case rules.Fenced():
                    return Proof.SELF_FENCED
                case rules.Blocked():
                    raise DeviceError(step.why, step.do or "see ocfs2_ctl status", urgent=bool(step.do))
                case rules.Preempt() if step in tried:
                    why = f"key {step.key:#x} is still on {step.disk}: {tried[step] or 'it was registered again'}"
                    raise DeviceError(why, "check that the storage supports PREEMPT AND ABORT")
                case rules.Preempt() if delay:
                    time.sleep(delay)  # once, and not in each call of the agent; then everything is decided anew
                    delay, due = 0, list(self._disks)
                case rules.Preempt(disk, key):
                    tried[step] = self._disks[disk].preempt(key, self.agent)
                    due = [disk]

    def test(self, *, runs: bool) -> str:
        """Read the disks. A node without a mount may not have registered yet; its own status then says why."""
        known = record.load(self.context.run_dir)
        target = self._target(known.cluster) if known else None
        key = target.key if target and target.key else self._derived_key()
        name, node = self.agent.name, self.agent.node
        missing = [each.disk for each in self._read() if key not in each.keys]
        if not missing:
            return f"{name} answers: {node} is on, with key {key:#x}"
        if runs and target and target.mounted and not target.announced:  # a daemon of 0.1, which would not notice
            raise DeviceError(
                f"{node} is running, but its key {key:#x} is not on {missing[0]}", f"update or reboot {node}"
            )
        return f"{name} answers: {node} is off, and registers key {key:#x} before it mounts"

    def _read(self) -> list[rules.Reading]:
        readings = [disk.read() for disk in self._disks.values()]
        if trouble := rules.unreadable(readings):
            raise DeviceError(trouble.why, trouble.do)
        return readings

    def _derived_key(self) -> int:
        return Keys(self.agent, "", self.fencing.timeout).of([self.agent])

    def unfence(self) -> None:
        """Ask the daemon. Without one, register, and leave the reservation to it: it knows who has a mount."""
        run_dir = self.context.run_dir
        if run_dir and ask_to_register(run_dir, self.fencing.timeout * (len(self._disks) + 1)):
            return
        known = record.load(run_dir)
        own = known.own if known and known.own.disks else rules.Registration(self._derived_key())
        readings = self._read()
        if rules.observe(own, readings).fenced:
            raise DeviceError("this node has been fenced", "reboot it")
        for each in readings:
            self._disks[each.disk].register(own.key, present=own.key in each.keys)

    def fence_seconds(self) -> None:
        """The disk lets only one of two nodes win, so neither needs a head start."""
