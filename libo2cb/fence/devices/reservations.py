"""Fencing by reservations. No agent runs: the commands are our own, and only a reading of the disks proves anything."""

import time
from functools import cached_property
from pathlib import Path

from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices.base import Caveat, Device
from libo2cb.fence.proof import ASKABLE, FenceEffect, Proof
from libo2cb.fence.scsi import abort, doubts, record, rules
from libo2cb.fence.scsi.disk import Disk, agents_of, disks_of, named_disks
from libo2cb.fence.scsi.keys import Keys
from libo2cb.fence.scsi.request import ask_to_register
from libo2cb.fence.scsi.tools import Outcome, tool_of
from libo2cb.fence.secret_file import DeviceError


class ReservationDevice(Device):
    """Removes a node's key from all of this node's shared disks, whichever of its tables is asked."""

    @classmethod
    def handles(cls, agent: FenceAgent) -> bool:
        """The tables of scsi/tables.py, and a wrapper of another name that gives the metadata of one."""
        return tool_of(agent) is not None

    @cached_property
    def _tables(self) -> list[FenceAgent]:
        return agents_of(self.fencing, self.agent.node) or [self.agent]

    @cached_property
    def _disks(self) -> dict[str, Disk]:
        local = self.context.local
        disks = disks_of(agents_of(self.fencing, local) if local else self._tables, self.fencing.timeout)
        ours = {Path(disk.path).resolve() for disk in disks}
        for path in (path for table in self._tables for path in named_disks(table.options)):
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
        readings = list(map(self._read_disk, self._disks))
        answer = rules.is_cut_off(rules.observe(own, readings), readings)
        if isinstance(answer, rules.Blocked):
            raise DeviceError(answer.why, answer.do)
        return answer

    def fence(self) -> Proof:
        """Remove keys, one at a time, until a reading of all disks proves the fence."""
        own, delay, progress = self._record().own, self.agent.timing.delay, abort.Progress()
        readings: dict[str, rules.Reading] = {}
        due = list(self._disks)
        tried: dict[rules.Preempt, str] = {}
        while True:
            readings |= {path: self._read_disk(path) for path in due}
            due = list(self._disks)
            own = rules.observe(own, list(readings.values()))
            cluster = self._record().cluster  # anew each time: a node that has joined since must keep its key
            target = self._target(cluster)
            step = abort.next_step(target.number if target else 0, own, list(readings.values()), cluster, progress)
            match step:
                case rules.Done():
                    return Proof.STORAGE_LOST
                case rules.Fenced():
                    return Proof.SELF_FENCED
                case rules.Blocked():
                    raise DeviceError(step.why, step.do or "see ocfs2_ctl status", urgent=bool(step.do))
                case rules.Preempt() if step in tried:
                    cause = tried[step] or "the disk has ignored the command, or it was registered again"
                    why = f"key {step.key:#x} is still on {step.disk}: {cause}"
                    command = abort.command_name(aborts=not self._disks[step.disk].why_no_abort())
                    raise DeviceError(why, f"check that the storage supports {command}")
                case rules.Preempt() if delay:
                    time.sleep(delay)  # then everything is decided anew
                    delay = 0
                case rules.Preempt(disk, key):
                    aborts = not self._disks[disk].why_no_abort()
                    answer = self._disks[disk].send_preempt(key, own.key, abort=aborts)
                    tried[step] = "" if answer.ok else answer.text
                    done = "preempted and aborted" if aborts else "preempted without an abort"
                    self.agent.note("off", f"key {key:#x} on {disk}: {tried[step] or done}")
                    progress, due = abort.after(progress, step, ok=answer.ok and aborts), [disk]
                case _:
                    self._let_writes_end(step, readings)
                    progress = abort.after(progress, step)

    def _let_writes_end(self, step: abort.Drain | abort.Wait, readings: dict[str, rules.Reading]) -> None:
        if isinstance(step, abort.Drain):
            for path, disk in self._disks.items():
                disk.drain(readings[path])
            time.sleep(self.agent.timing.power_wait)
            return
        self.agent.note("off", f"waiting {step.seconds:g} s, because no abort was seen to succeed on {step.disk}")
        end = time.monotonic() + step.seconds
        while (left := end - time.monotonic()) > 0:
            # A new boot of the node cannot mount until this call is over.
            if not self.context.is_wanted():
                raise DeviceError(f"{self.agent.node} is back or fenced, or quorum is lost", "see ocfs2_ctl status")
            time.sleep(min(left, 1.0))

    def test(self, *, runs: bool) -> str:
        """Read the disks. A node without a mount may not have registered yet; its own status then says why."""
        known = record.load(self.context.run_dir)
        target = self._target(known.cluster) if known else None
        key = target.key if target and target.key else self._derived_key()
        name, node, readings = self.agent.name, self.agent.node, self._read()
        missing = [each.disk for each in readings if key not in each.keys]
        # A daemon of 0.1 would not notice.
        if missing and runs and target and target.mounted and not target.announced:
            raise DeviceError(
                f"{node} is running, but its key {key:#x} is not on {missing[0]}", f"update or reboot {node}"
            )
        state = f"off, and registers key {key:#x} before it mounts" if missing else f"on, with key {key:#x}"
        text = f"{name} answers: {node} is {state}"
        unknown = [why for each in readings if (why := self._test_abort(each, known.own.key if known else 0))]
        return Caveat(f"{text}; {unknown[0]}") if unknown else text

    def _test_abort(self, reading: rules.Reading, own: int) -> str:
        """Fail if the disk lacks the command that a fence sends. Returns why that is not known; empty if it has it."""
        disk, command = self._disks[reading.disk], abort.command_name(aborts=True)
        answer = disk.try_preempt(own, reading)
        if answer.outcome is Outcome.UNSUPPORTED and disk.why_no_abort():
            answer, command = disk.try_preempt(own, reading, abort=False), abort.command_name(aborts=False)
        if answer.outcome is Outcome.UNSUPPORTED:
            why = f"{reading.disk} does not support {command}, so no node can be fenced: {answer.text}"
            raise DeviceError(why, "use other storage, or another method such as: ocfs2_ctl fence setup sbd DEVICE")
        if answer.outcome in {Outcome.DONE, Outcome.CONFLICT}:
            return ""
        return f"only a real fence can show whether {reading.disk} supports {command}: {answer.text}"

    def _read_disk(self, path: str) -> rules.Reading:
        return doubts.read(self._disks[path], self.context.run_dir)

    def _read(self) -> list[rules.Reading]:
        readings = list(map(self._read_disk, self._disks))
        if trouble := rules.unreadable(readings):
            raise DeviceError(trouble.why, trouble.do)
        return readings

    def _derived_key(self) -> int:
        return Keys(self.agent, "", self.fencing.timeout).of(self._tables)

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
            if each.host_key not in {None, own.key}:  # only the daemon knows whether that is another node's
                why = f"this node's NVMe host id has the key {each.host_key:#x} on {each.disk}"
                raise DeviceError(why, "start ocfs2_controld")
            self._disks[each.disk].register(own.key, present=own.key in each.keys)

    def longest_wait(self) -> float:
        """The wait that follows an abort which was not sent or not confirmed."""
        return abort.UNSEEN_ABORT_SECONDS

    def fence_seconds(self) -> None:
        """The disk lets only one of two nodes win, so neither needs a head start."""
