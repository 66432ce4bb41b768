"""One shared disk with all its paths, of either transport. Every call blocks.

Readings and tests go to every path. A reservation and a preemption go to one: sent to each, they would make gateways
that keep separate keys look alike.
"""

import os
import random
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from libo2cb.config import Fencing
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi import lio, nvme, outstanding, parallel, paths, tools, topology
from libo2cb.fence.scsi.keys import NOBODYS_KEY, Keys
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.sg import Scsi
from libo2cb.fence.scsi.tables import PLAIN_PREEMPT
from libo2cb.fence.scsi.tools import MAX_ATTEMPTS, NVME_CLI, SG_PERSIST, Answer, Outcome, Persistence, Tool
from libo2cb.fence.scsi.transport import Transport
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks import block
from protocol.frozen import EMPTY, FrozenMap, frozen

T = TypeVar("T")

_BLOCK_BYTES: Final = 4096
_SECTOR_BYTES: Final = 512
_FROM_THE_DISK: Final = frozenset({Outcome.DONE, Outcome.CONFLICT})


@frozen
class Connection:
    """What a disk has answered to the test of this node's connection.

    Attributes:
        refused: the key is not registered for this connection, or for one of its paths.
        complaint: the key is registered, but the disk answers with this error; empty if it does not.
        accepted: the paths on which the key is registered.
        failures: the errors of the other paths. They prove nothing: a path may be down.
        new_path: only this path refuses the key. The disk's name has moved to it, while the volumes use another.
        unused: the further paths that need no key, because neither the disk's name nor a volume leads to them.
    """

    refused: bool = False
    complaint: str = ""
    accepted: frozenset[str] = frozenset()
    failures: FrozenMap[str, str] = EMPTY
    new_path: str = ""
    unused: frozenset[str] = frozenset()

    def failure(self, reading: Reading) -> str:
        """The error of a path that fails the test although it can be read; empty if there is none."""
        return next((f"{it.disk}: {self.failures[it.disk]}" for it in reading.paths if it.disk in self.failures), "")

    def confirms(self, reading: Reading) -> bool:
        """Whether each path of this reading that needs the key has accepted it."""
        tested = (each.disk for each in reading.paths if each.disk not in self.unused)
        return not self.refused and not reading.error and all(path in self.accepted for path in tested)


@frozen
class Disk:
    """A shared disk, with the reservation commands for all its paths.

    Attributes:
        path: as it is configured.
        identity: the same on every node; empty if the kernel knows none.
        agent: this node's own table for it.
        tool: the program that registers keys with it.
        timeout: seconds for each command.
        further: its paths that `path` does not lead to (further_paths.py).
        mounted: those of them that a volume uses.
    """

    path: str
    identity: str
    agent: FenceAgent
    tool: Tool
    timeout: float
    further: tuple[str, ...] = ()
    mounted: tuple[str, ...] = ()

    @property
    def all_paths(self) -> list[str]:
        """The device files of all its paths."""
        return [*block.paths(self.path), *self.further]

    @property
    def transport(self) -> Transport:
        """The commands for a single path."""
        return (nvme.Nvme if self.tool is NVME_CLI else Scsi)(self.agent, self.timeout)

    @property
    def name(self) -> str:
        """The name by which other nodes know this disk."""
        return self.identity or self.path

    @property
    def hides_paths(self) -> bool:
        """Whether the disk has several paths, of which the kernel chooses one for each command."""
        return self.tool is NVME_CLI and nvme.hides_paths(self.path)

    def why_no_abort(self) -> str:
        """Why a fence sends this disk a plain PREEMPT and then waits; empty if its PREEMPT AND ABORT is trusted."""
        if self.agent.option(PLAIN_PREEMPT):
            return f"the option {PLAIN_PREEMPT} is set"
        is_lio = self.tool is not NVME_CLI and lio.serves(self.path)
        if is_lio is None and _has_driver(self.path):
            return "the disk is missing or does not name its vendor, so its abort is not trusted"
        return "the storage is Linux's own target (LIO), on which PREEMPT AND ABORT is unsafe" if is_lio else ""

    def live_paths(self) -> list[str]:
        """The disk's paths that are up. If none is, all: the kernel holds a command back while it reconnects."""
        if self.tool is NVME_CLI:  # the states of a controller are not those of a SCSI device
            return self.all_paths
        return [path for each in (self.path, *self.further) for path in block.live_paths(each)] or self.all_paths

    def read(self) -> Reading:
        """Read the keys and the reservation on every live path. `doubts.read` adds what earlier readings showed."""
        reading, earlier = Reading(self.path), list[Reading]()
        for _ in range(MAX_ATTEMPTS):
            answers = list(parallel.on_each(self.live_paths(), self.transport.read, lambda it: not it.error).values())
            reading, earlier = paths.combine(self.path, answers, earlier), answers
            if reading.split or paths.agree(answers):
                break
        return reading

    def persistence(self) -> Persistence | None:
        """Whether the disk keeps its keys over a restart of the storage; None if it does not answer."""
        return self.transport.persistence(self.live_paths())

    def test_connection(self, key: int) -> Connection:
        """Find out on which paths our key is registered."""
        renew = self.transport.renewal(key)
        answers = parallel.on_each(self.live_paths(), renew, lambda it: it.outcome in _FROM_THE_DISK)
        unused = frozenset(self.further).difference(self.mounted)
        has_further_key = any(answers[path].ok for path in answers.keys() & self.further)
        answers = {path: answer for path, answer in answers.items() if path not in unused}
        outcomes = {answer.outcome for answer in answers.values()}
        if refusing := [path for path, answer in answers.items() if answer.outcome is Outcome.CONFLICT]:
            is_only_new = has_further_key and set(refusing).isdisjoint(self.further)
            return Connection(refused=True, new_path=os.path.realpath(refusing[0]) if is_only_new else "")
        if outcomes == {Outcome.NOT_READY}:
            return Connection(complaint=next(iter(answers.values())).text, accepted=frozenset(answers), unused=unused)
        failures = FrozenMap({path: answer.text for path, answer in answers.items() if not answer.ok})
        return Connection(accepted=frozenset(answers.keys() - failures.keys()), failures=failures, unused=unused)

    def register(self, key: int, *, present: bool) -> str:
        """Register a key for this connection, without reserving the disk.

        Args:
            key: this node's.
            present: the disk lists it already, perhaps for an earlier connection.

        Returns:
            The error with which the disk has answered although it has registered the key; empty if there was none.

        Raises:
            DeviceError: it failed.
        """
        if (reading := self.read()).error:
            raise DeviceError(reading.error, reading.remedy or "check this node's connection to the disk")
        failed = self.transport.register(self.path, key, reading)
        for answer in failed:
            if (present and answer.outcome is not Outcome.NOT_READY) or key not in self.read().keys:
                raise tools.failure(answer, self.tool)
        return next((answer.text for answer in failed), "")

    def reserve(self, key: int) -> None:
        """Reserve the disk, unless another node has been faster.

        Raises:
            DeviceError: it failed.
        """
        answer = self._on_one_path(lambda path: self.transport.reserve(path, key), lambda it: not it.reserved)
        if answer is not None and not answer.ok:
            raise tools.failure(answer, self.transport.tool)

    def preempt(self, key: int, agent: FenceAgent | None = None, *, own: int = 0) -> DeviceError | None:  # noqa: ARG002 (released)
        """Remove a key, with an abort if this disk's is trusted. Only a reading tells whether the key is gone.

        Args:
            key: the victim's.
            agent: not used.
            own: this node's key; by default that of its table.

        Returns:
            None if the disk has confirmed the command.
        """
        own = own or Keys(self.agent, "", self.timeout).of([self.agent])
        answer = self.send_preempt(key, own, abort=not self.why_no_abort())
        return None if answer.ok else tools.failure(answer, self.transport.tool)

    def send_preempt(self, key: int, own: int, *, abort: bool, reading: Reading | None = None) -> Answer:
        """Remove `key` by PREEMPT AND ABORT or by a plain PREEMPT, and return the disk's answer.

        Args:
            reading: a recent one, from which the path is chosen. Without it the disk is read first.
        """
        send = partial(self.transport.preempt, key=own, victim=key, abort=abort)
        answer = self._on_one_path(send, lambda it: key in it.keys, reading)
        return answer or Answer(Outcome.FAILED, text="it has gone meanwhile")

    def _on_one_path(
        self, send: Callable[[str], Answer], is_needed: Callable[[Reading], bool], reading: Reading | None = None
    ) -> Answer | None:
        """Send a command on one working path, and return the answer; None if the command was not needed.

        After a failure the next path is tried, but only if all paths still show that the command has had no effect.
        """
        if len(all_paths := self.all_paths) == 1:
            return send(all_paths[0])
        answer, tried = None, set[str]()
        while answer is None or answer.outcome not in {Outcome.DONE, Outcome.UNANSWERED}:
            try:
                if (reading := reading or self.read()).error:
                    return answer or Answer(Outcome.FAILED, text=reading.error)
                path = next((each.disk for each in reading.paths if each.disk not in tried), None)
                if path is None or not is_needed(reading):
                    break
                tried.add(path)
                answer, reading = send(path), None
            except parallel.NotStarted:
                if answer is None:
                    raise
                break  # the caller would begin again, although the failed command may have had an effect
        return answer

    def try_preempt(self, own: int, reading: Reading, *, abort: bool = True) -> Answer:
        """Test whether the disk has the command, by preempting a key that is not there.

        A disk that has it answers with a conflict, and changes nothing.
        """
        answer = Answer(Outcome.FAILED, text=f"somebody has registered the key {NOBODYS_KEY:#x}")
        for each in reading.paths if NOBODYS_KEY not in reading.keys else ():
            answer = self.transport.preempt(each.disk, own or NOBODYS_KEY, NOBODYS_KEY, abort=abort)
            if answer.outcome in {*_FROM_THE_DISK, Outcome.UNSUPPORTED}:
                break
        return answer

    def lacks_only_abort(self, own: int, reading: Reading) -> bool:
        """Whether a fence would send an abort that the disk does not know, as on tgt, although it has PREEMPT."""
        if self.why_no_abort() or self.try_preempt(own, reading).outcome is not Outcome.UNSUPPORTED:
            return False
        return self.try_preempt(own, reading, abort=False).outcome in _FROM_THE_DISK

    def drain(self, reading: Reading) -> None:
        """Read one block past our cache, so that it queues behind the writes that the storage still holds.

        It goes over one of the paths of this reading, to a place that the storage is unlikely to have cached.

        Raises:
            DeviceError: no path has delivered it.
        """
        if not _has_driver(self.path):
            return
        why = ""
        for path in (each.disk for each in reading.paths):
            device = block.in_sysfs(path)
            blocks = int((device and block.attribute(device, "size")) or 0) * _SECTOR_BYTES // _BLOCK_BYTES
            where = f"skip={random.randrange(max(1, blocks))}"  # noqa: S311 (no secret)
            # A process, because a read cannot be given a time-out.
            command = ("dd", f"if={path}", "of=/dev/null", "iflag=direct", f"bs={_BLOCK_BYTES}", where, "count=1")
            if (result := outstanding.execute(path, "a read", (*command, "status=none"), self.timeout)).ok:
                return
            if not result.started:
                raise parallel.NotStarted(result.problem)
            why = result.text
        raise DeviceError(f"{self.path} cannot be read, so it may still hold writes: {why}", "see the storage's log")


def on_disks(work: Callable[[Disk], T], disks: Iterable[Disk]) -> list[T]:
    """Call `work` for these disks together, within the bounds of `parallel.on_all`. Returns the results in order."""
    listed = list(disks)
    widest = max((len(disk.all_paths) for disk in listed), default=1)
    return parallel.on_all(work, listed, paths=widest)


def _has_driver(path: str) -> bool:
    """Whether a path is a device with a driver.

    A file that only a program in sg_persist_path can make sense of has none, and no queue to read through.
    """
    try:
        return bool(os.major(Path(path).stat().st_rdev))
    except OSError:
        return True  # the read reports that it is gone


def named_disks(options: Mapping[str, str]) -> list[str]:
    """The paths in the option `devices`."""
    return options.get("devices", "").replace(",", " ").split()


def agents_of(fencing: Fencing, node: str) -> list[FenceAgent]:
    """Those of a node's fence devices in controld.toml that fence by reservations.

    Raises:
        DeviceError: one of them cannot be used.
    """
    found = []
    for table in fencing.devices_of(node):
        try:
            agent = FenceAgent(table, fencing.timeout)
        except DeviceError:
            if topology.names_reservations(table):
                raise
        else:
            found += [agent] if tools.tool_of(agent) else []
    # The option describes the storage, so it also holds if only another node's table for the same disks has it.
    plain = [set(named_disks(dict(it.options))) for it in fencing.device if dict(it.options).get(PLAIN_PREEMPT)]
    for agent in found:
        if any(disks == (ours := set(named_disks(agent.options))) or disks & ours for disks in plain):
            agent.options[PLAIN_PREEMPT] = "1"
    return found


def disks_of(agents: Iterable[FenceAgent], timeout: float) -> list[Disk]:
    """The disks of these fence devices, in an order that is the same on all nodes.

    Raises:
        DeviceError: they cannot be listed.
    """
    disks: dict[Path, Disk] = {}
    for agent in agents:
        tool = tools.tool_of(agent) or SG_PERSIST
        names = named_disks(agent.options)
        if not names and tool is SG_PERSIST:  # as with fence_scsi, that means the disks of the shared volume groups
            names = list(topology.shared_volumes(tools.words(agent.option("vgs_path")), timeout))
        identity = nvme.identity if tool is NVME_CLI else block.identity
        for path in names:
            disks.setdefault(Path(path).resolve(), Disk(path, identity(path), agent, tool, timeout))
    return sorted(disks.values(), key=lambda disk: (disk.identity, disk.path))
