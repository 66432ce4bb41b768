"""One shared disk: reading its reservation, and changing it through fence_scsi or fence_mpath. Every call blocks.

A registration belongs to one connection, and the list of keys does not say to which. So `Disk.test_connection` asks.

The agents do more than they are asked to. `on` also reserves the disk, and in fence-agents 4.16 `off` of
fence_scsi first registers the caller, which lets a fenced node back in. So an agent never gets the real sg_persist or
mpathpersist, but a guard that passes on only the commands that the step needs.
"""

import os
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from pathlib import Path
from typing import Final, Self

from libo2cb.config import Fencing
from libo2cb.fence.agent import OUTPUT_BYTES, FenceAgent
from libo2cb.fence.runner import TEXT_CHARACTERS, FenceResult, execute
from libo2cb.fence.scsi import topology
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.secret_file import DeviceError, NotInstalled
from libo2cb.kernel import block
from libo2cb.wording import one_line
from protocol.frozen import frozen

MAX_ATTEMPTS: Final = 4
"""Tries of one command. After a change by another node, a disk fails one command for each queued unit attention."""
_NOT_READY: Final = 2
"""The exit code of both tools for the sense key NOT READY."""
_CONFLICT: Final = 24
"""The exit code of sg_persist for RESERVATION CONFLICT."""
SAVE_KEYS: Final = "if the storage is Linux's own target (LIO), run there: mkdir /etc/rtslib-fb-target/pr"
"""Debian's packages do not create that directory. Without it LIO registers a key, and then answers NOT READY."""
_HOLDER: Final = re.compile(r"^\s+Key\s*=\s*0x([0-9a-f]+)\s*$", re.MULTILINE)


@frozen
class Tool:
    """The program through which an agent sends its commands.

    Attributes:
        option: the agent's option that names it.
        package: the Debian package that has it.
        read: its arguments for reading; -k or -r follows.
        register: its arguments for registering a key, whichever was registered before.
        reserve: its arguments for a reservation of type 5, "write exclusive, registrants only".
        registering: the arguments that mark the agent's commands for registering, which the guard never passes on.
        preempting: the argument that marks its command for removing a key.
    """

    option: str
    package: str
    read: str
    register: str
    reserve: str
    registering: tuple[str, ...]
    preempting: str


# -y opens the disk read-only: udev probes a disk again each time that it was open for writing.
SG_PERSIST: Final = Tool(
    "sg_persist_path",
    "sg3-utils",
    read="-n -i -y",
    register="-n -o -I -S {key:x}",
    reserve="-n -o -R -T 5 -K {key:x}",
    registering=("-I", "-P"),
    preempting="-A",
)
MPATHPERSIST: Final = Tool(
    "mpathpersist_path",
    "multipath-tools",
    read="-i",
    register="-o --register-ignore --param-sark={key:x}",
    reserve="-o --reserve --prout-type=5 --param-rk={key:x}",
    registering=("--register",),
    preempting="--preempt-abort",
)


def tool_of(agent: FenceAgent) -> Tool | None:
    """The agent's tool; None if it does not fence by reservations."""
    return next((tool for tool in (SG_PERSIST, MPATHPERSIST) if tool.option in agent.metadata.options), None)


def guard(program: str, allowed: Sequence[str], errors: str = os.devnull) -> str:
    """A command line that runs a program for reads and for commands with one of these arguments, and else fails.

    What the program prints as errors for those commands goes to the file `errors`, because the agents discard it.
    """
    run, file = f'exec {shlex.join(_words(program))} "$@"', shlex.quote(errors)
    writes = f"{'|'.join(allowed)}) [ -w {file} ] && exec 2>>{file}; {run};; " if allowed else ""
    script = f'for a; do case $a in -i|-V) {run};; {writes}esac; done; echo "refused: $*" >&2; exit 1'
    return shlex.join(("/bin/sh", "-c", script, "guard"))


def _words(program: str) -> list[str]:
    try:
        return shlex.split(program)  # as the agents do
    except ValueError as error:
        raise DeviceError(f"{program} is not a valid command line: {error}", "correct it in controld.toml") from None


def parse(disk: str, reservation: str, keys: str) -> Reading:
    """The reading in the answers to READ RESERVATION and READ KEYS, as either tool prints them."""
    holder = _HOLDER.search(reservation)
    found = [int(key, 16) for key in re.findall(r"^\s+0x([0-9a-f]+)\s*$", keys, re.MULTILINE)]
    count = re.search(r"(\d{1,9}) registered reservation key", keys)
    kind = re.search(r"scope.*type\s*[:=]\s*(.*\S)", reservation)
    unknown = any(
        text.strip() and not it and "PR generation" not in text for text, it in ((reservation, holder), (keys, found))
    )
    if unknown or (count and int(count[1]) != len(found)):
        return Reading(disk, error="the answer is incomplete or not understood")
    if kind and "registrants" not in kind[1].lower():
        return Reading(disk, error=f'another program has reserved it as "{kind[1]}"')
    # The types for "all registrants" show the holder 0.
    if holder and (not found or int(holder[1], 16) not in {0, *found}):
        return Reading(disk, error="the reservation keeps changing")
    return Reading(disk, frozenset(found), reserved=bool(holder))


def read(path: str, program: str, tool: Tool, timeout: float) -> Reading:
    """Read a disk's reservation and then its keys, so that a holder who has gone in between is noticed."""
    reading = Reading(path)
    for _ in range(MAX_ATTEMPTS):
        try:
            answers = [send(path, program, tool, f"{tool.read} {what}", timeout) for what in ("-r", "-k")]
        except DeviceError as trouble:
            return Reading(path, error=str(trouble))
        if not (reading := parse(path, *answers)).error:
            break
    return reading


def send(path: str, program: str, tool: Tool, arguments: str, timeout: float) -> str:
    """Send a command that does no harm when it is repeated; returns the answer.

    Raises:
        DeviceError: it failed.
    """
    result = _run(path, program, arguments, timeout)
    if not result.ok:
        raise _failure(path, program, tool, result)
    return result.output


def _run(path: str, program: str, arguments: str, timeout: float) -> FenceResult:
    command = (*_words(program), *arguments.split(), "-d", path)
    result = FenceResult(None, "", 0.0)
    for _ in range(MAX_ATTEMPTS):
        result = execute(Path(command[0]).name, command, timeout, kept=OUTPUT_BYTES)
        if result.code in {0, None, _CONFLICT, 126, 127} or not Path(path).exists():
            break
    return result


def _failure(path: str, program: str, tool: Tool, result: FenceResult) -> DeviceError:
    if result.code in {126, 127}:
        why = f"{_words(program)[0]} is not installed (package {tool.package})"
        return NotInstalled(why, f"apt-get install {tool.package}")
    why = result.text if Path(path).exists() else "there is no such device"
    return DeviceError(why, "check this node's connection to the disk")


@frozen
class Persistence:
    """Whether a disk keeps its keys over a restart of the storage (APTPL).

    Attributes:
        capable: it could.
        active: it does. The last registration of any node decides that for all keys.
    """

    capable: bool
    active: bool

    @classmethod
    def of(cls, capabilities: str) -> Self:
        """From sg_persist's answer to REPORT CAPABILITIES."""
        return cls("(PTPL_C): 1" in capabilities, "(PTPL_A): 1" in capabilities)


@frozen
class Connection:
    """What a disk has answered to the test of this node's connection.

    Attributes:
        refused: the key is not registered for this connection, or for one of its paths.
        complaint: the key is registered, but the disk answers with this error; empty if it does not.
    """

    refused: bool = False
    complaint: str = ""


@frozen
class Disk:
    """A shared disk.

    Attributes:
        path: as it is configured.
        identity: the same on every node; empty if the kernel knows none.
        agent: this node's own agent for it.
        tool: the agent's.
        timeout: seconds for each command.
    """

    path: str
    identity: str
    agent: FenceAgent
    tool: Tool
    timeout: float

    @property
    def _program(self) -> str:
        return self.agent.option(self.tool.option)

    def read(self) -> Reading:
        """Read it now."""
        return read(self.path, self._program, self.tool, self.timeout)

    def _direct(self) -> tuple[str, list[str]]:
        """The program sg_persist, and the paths on which it reaches the disk now.

        mpathpersist will not do. After a conflict on one path it removes the key from all the others, and version
        0.9.4 misreads the capabilities.
        """
        paths = block.live_paths(self.path)
        if self.tool is SG_PERSIST:
            return self._program, paths
        return "sg_persist", [path for path in paths if path != self.path]

    def persistence(self) -> Persistence | None:
        """Ask the disk; None if it does not answer."""
        program, paths = self._direct()
        for path in paths:
            with suppress(DeviceError):
                return Persistence.of(send(path, program, SG_PERSIST, f"{SG_PERSIST.read} -c", self.timeout))
        return None

    def wants_aptpl(self) -> bool:
        """Whether a registration needs that flag. One without it makes the storage forget the keys of all nodes."""
        if self.agent.option("aptpl"):
            return True
        found = self.persistence()
        # fence_mpath has no option with which an administrator could ask for it.
        return found is not None and (found.active or (found.capable and self.tool is MPATHPERSIST))

    def _aptpl(self) -> str:
        return " -Z" if self.wants_aptpl() else ""

    def test_connection(self, key: int) -> Connection:
        """Send a plain REGISTER with our key as both old and new key, which can never add a registration."""
        program, paths = self._direct()
        arguments = f"-n -y -o -G -K {key:x} -S {key:x}{self._aptpl()}"
        results = [_run(path, program, arguments, self.timeout) for path in paths]
        if any(result.code == _CONFLICT for result in results):
            return Connection(refused=True)
        # Any other error proves nothing: a path may be down, and the readings show whether the disk is.
        unsaved = results and all(result.code == _NOT_READY for result in results)
        return Connection(complaint=results[0].text if unsaved else "")

    def register(self, key: int, *, present: bool, adopted: bool = False) -> str:
        """Register a key for this connection, without reserving the disk.

        The command is our own. The agents take a listed key for success, and fence_mpath cannot replace the key that
        multipathd has stored, for instance from before this node was renamed.

        Args:
            key: this node's.
            present: the disk lists it already, perhaps for an earlier connection.
            adopted: the agent has noted it in this boot. A mount may be waiting, and agents are slow to start.

        Returns:
            The error with which the disk has answered although it has registered the key; empty if there was none.

        Raises:
            DeviceError: it failed.
        """
        paths = block.paths(self.path) if self.tool is SG_PERSIST else [self.path]
        moved = present and self.tool is SG_PERSIST and len(paths) == 1 and self.test_connection(key).refused
        arguments = self.tool.register.format(key=key) + self._aptpl()
        results = {path: _run(path, self._program, arguments, self.timeout) for path in paths}
        failed = {path: result for path, result in results.items() if not result.ok}
        for path, result in failed.items():
            if (present and result.code != _NOT_READY) or key not in self.read().keys:
                raise _failure(path, self._program, self.tool, result)
        if moved:
            self._take_over(key)
        if not adopted:
            self.adopt(key)
        return next((result.text for result in failed.values()), "")

    def _take_over(self, key: int) -> None:
        """Move the reservation here if an earlier connection of this node holds it: LIO lets no other one write.

        The disk refuses this from a node that has been fenced meanwhile.
        """
        holder = _HOLDER.search(send(self.path, self._program, self.tool, f"{self.tool.read} -r", self.timeout))
        if holder and int(holder[1], 16) == key:
            send(self.path, self._program, self.tool, f"-n -o -P -T 5 -K {key:x} -S {key:x}", self.timeout)

    def adopt(self, key: int) -> None:
        """Have the agent note the key in its own files, which its `off` needs. Nothing is written to the disk."""
        self._call(self.agent, "on", key, ())

    def reserve(self, key: int) -> None:
        """Reserve it.

        Raises:
            DeviceError: it failed, perhaps because another node was faster.
        """
        send(self.path, self._program, self.tool, self.tool.reserve.format(key=key), self.timeout)

    def preempt(self, key: int, agent: FenceAgent) -> DeviceError | None:
        """Remove a key, with the victim's agent if that is for the same tool. Only a reading tells if it has worked."""
        return self._call(agent if tool_of(agent) is self.tool else self.agent, "off", key, (self.tool.preempting,))

    def _call(self, agent: FenceAgent, action: str, key: int, allowed: Sequence[str]) -> DeviceError | None:
        """Call an agent for this disk alone: with several it would go on after losing the first."""
        guarded = copy(agent)
        kept = {k: v for k, v in agent.options.items() if k not in {"plug", "port", "nodename", "delay"}}
        # In memory: a fence has to work with every filesystem full.
        with os.fdopen(os.memfd_create("errors"), errors="replace") as errors:
            program = guard(agent.option(self.tool.option), allowed, f"/proc/{os.getpid()}/fd/{errors.fileno()}")
            guarded.options = kept | {"devices": self.path, "key": f"{key:x}", self.tool.option: program}
            try:
                guarded.call(action)
            except DeviceError as trouble:
                cause = one_line(errors.read(TEXT_CHARACTERS))
                return DeviceError(f"{trouble}; {cause}", trouble.do) if cause else trouble
        return None


def named_disks(options: Mapping[str, str]) -> list[str]:
    """The paths in the option `devices`."""
    return options.get("devices", "").replace(",", " ").split()


def agents_of(fencing: Fencing, node: str) -> list[FenceAgent]:
    """Those of a node's agents that fence by reservations.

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
            found += [agent] if tool_of(agent) else []
    return found


def disks_of(agents: Iterable[FenceAgent], timeout: float) -> list[Disk]:
    """The disks of this node's agents, in an order that is the same on all nodes.

    Raises:
        DeviceError: they cannot be listed.
    """
    disks: dict[Path, Disk] = {}
    for agent in agents:
        tool = tool_of(agent) or SG_PERSIST
        paths = named_disks(agent.options)
        if not paths and tool is SG_PERSIST:  # fence_scsi then takes the disks of the shared volume groups
            paths = list(topology.shared_volumes(_words(agent.option("vgs_path")), timeout))
        for path in paths:
            disks.setdefault(Path(path).resolve(), Disk(path, block.identity(path), agent, tool, timeout))
    return sorted(disks.values(), key=lambda disk: (disk.identity, disk.path))
