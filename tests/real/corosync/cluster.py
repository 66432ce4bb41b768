"""A cluster of real corosync processes, each on a machine of its own (namespaces.py). It knows nothing of any daemon.

    with Cluster.up(3) as cluster:                      machines 1, 2, 3 with corosync, which see each other
        cluster.run(1, ["corosync-quorumtool", "-s"])   a command on a machine
        cluster.cut([1, 2], [3])                        both sides keep running, but cannot reach each other
        cluster.until({1: [1, 2], 3: [3]})              wait for these rings
        cluster.heal()

`kill` is a crash, `stop` a clean exit (SIGTERM), and `pause` a hang. `power_off` ends everything on a machine, at one
instant for the others. `configure` writes corosync.conf on all machines, and `reload` makes corosync read it.

Time-outs are short: with a token of 300 ms a failure is detected within 0.6 to 0.7 s.
ring_state.py reads a corosync's ring.
"""

import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Final, Literal, Self

from libo2cb.kernel.tasks.processes import Process
from tests.real.corosync import namespaces
from tests.real.corosync.namespaces import Machine, Machines
from tests.real.corosync.ring_state import Ring, answered, logged
from tests.support.waiting import NotWithinError, until

Transport = Literal["udpu", "knet"]
_LAB_KEY = "0123456789abcdef" * 16
"""knet always gets a key, because corosync can be built to refuse unencrypted traffic."""

NETWORK: Final = "10.99.0"
DEADLINE: Final = 60.0
"""Seconds after which a wait fails."""
_STEP: Final = 0.01
_PATIENCE: Final = 20.0
_ANSWERS: Final = 2.0
"""Seconds for corosync-quorumtool; a corosync that is paused meanwhile never answers it."""


@dataclass(frozen=True, slots=True)
class Member:
    """A node of corosync's nodelist.

    Attributes:
        number: its nodeid.
        name: its name; the machine's hostname is the same.
        addresses: of its links, one for each.
        dlm_address: its dlm_addr, if it has one.
    """

    number: int
    name: str
    addresses: tuple[str, ...]
    dlm_address: str = ""

    @property
    def all_addresses(self) -> tuple[str, ...]:
        """All addresses of its machine."""
        return (*self.addresses, self.dlm_address) if self.dlm_address else self.addresses

    @classmethod
    def of(cls, number: int) -> Self:
        """Number 3 is n3 at 10.99.0.3."""
        return cls(number, f"n{number}", (f"{NETWORK}.{number}",))


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings in corosync.conf other than the nodelist.

    Attributes:
        cluster: its name.
        transport: udpu forms a ring within 0.3 s, knet needs a second more. A corosync without udpu gets knet.
        token: milliseconds until a lost token is noticed. A failure is detected after about twice that.
        two_node: two nodes, each a quorum alone once it has seen the other.
        why_no_wait: if given, they have `wait_for_all: 0`, and need not see each other first.
        quorum, system, totem: further lines of these sections.
        nodeids: whether they are written. If not, each member's number has to be the one that corosync derives.
    """

    cluster: str = "demo"
    transport: Transport = "udpu"
    token: int = 300
    two_node: bool = False
    quorum: tuple[str, ...] = ()
    system: tuple[str, ...] = ()
    totem: tuple[str, ...] = ()
    nodeids: bool = True
    why_no_wait: str = ""


@cache
def has_udpu() -> bool:
    """Whether the installed corosync has that transport. Newer versions are built without it by default."""
    program = shutil.which("corosync")
    return (
        program is None
        or b"without_udpu" not in subprocess.run((program, "-v"), capture_output=True, check=True).stdout
    )


def configuration(members: Iterable[Member], settings: Settings) -> str:
    """A corosync.conf.

    The token coefficient is 0, so that the token does not depend on the number of nodes. corosync runs with real-time
    priority where it may, as by default, so that other load on this machine does not cost it a token.
    """
    transport = settings.transport if has_udpu() else "knet"
    lines = ["totem {", "  version: 2", f"  cluster_name: {settings.cluster}", f"  transport: {transport}"]
    if transport == "knet":
        lines += ["  crypto_model: nss", "  crypto_cipher: aes256", "  crypto_hash: sha256", f"  key: {_LAB_KEY}"]
    lines += [f"  {line}" for line in settings.totem]
    lines += [f"  token: {settings.token}", "  token_coefficient: 0", "}", "nodelist {"]
    for it in members:
        links = [f"    ring{link}_addr: {address}" for link, address in enumerate(it.addresses)]
        links += [f"    dlm_addr: {it.dlm_address}"] if it.dlm_address else []
        nodeid = [f"    nodeid: {it.number}"] if settings.nodeids else []
        lines += ["  node {", f"    name: {it.name}", *nodeid, *links, "  }"]
    lines += ["}", "quorum {", "  provider: corosync_votequorum"]
    if settings.two_node:
        lines += ["  two_node: 1", *(["  wait_for_all: 0"] if settings.why_no_wait else [])]
    lines += [*(f"  {line}" for line in settings.quorum), "}"]
    lines += ["system {", "  move_to_root_cgroup: no", *(f"  {line}" for line in settings.system), "}"]
    lines += ["logging {", "  to_stderr: no", "  to_syslog: no", "  to_logfile: yes", "  timestamp: hires"]
    lines += ["  logfile: /var/log/corosync/corosync.log", "}"]
    return "".join(f"{line}\n" for line in lines)


@cache
def missing() -> str:
    """Why no cluster can be made here; "" when one can."""
    absent = [each for each in ("corosync", "corosync-cfgtool") if shutil.which(each) is None]
    return f"not installed: {', '.join(absent)}" if absent else namespaces.missing()


@dataclass(slots=True)
class CorosyncNode:
    """A machine with its corosync.

    Attributes:
        member: its nodelist entry.
        machine: the machine.
        directory: where its files are.
        corosync: the process, once it was started; it may have ended.
        seen: the bytes of the log that earlier processes wrote.
        paused: whether it is suspended.
        answer: its last reported ring, which is used after a reload, when its log may be incomplete.
    """

    member: Member
    machine: Machine
    directory: Path
    corosync: "subprocess.Popen[bytes] | None" = None
    seen: int = 0
    paused: bool = False
    answer: Ring | None = None

    @property
    def log(self) -> Path:
        """Corosync's log."""
        return self.directory / "varlog" / "corosync.log"

    def lives(self) -> bool:
        """Whether corosync runs, or is paused."""
        return self.corosync is not None and self.corosync.poll() is None


@dataclass(slots=True)
class Cluster:
    """The cluster. Made by `up`.

    Attributes:
        directory: for the files of all machines.
        settings: of corosync.conf.
        machines: the machines.
        seats: by number.
    """

    directory: Path
    settings: Settings
    machines: Machines
    seats: dict[int, CorosyncNode] = field(default_factory=dict)

    @classmethod
    @contextmanager
    def up(
        cls,
        count: int,
        settings: Settings | None = None,
        *,
        start: bool = True,
        directory: Path | None = None,
    ) -> Iterator[Self]:
        """A cluster that is ended, with everything on its machines, when the context is left.

        Args:
            count: machines, numbered from 1.
            settings: of corosync.
            start: start corosync on each, and wait until all see each other.
            directory: for its files; by default a temporary one. It is removed if this process is killed.
        """
        here = directory or Path(tempfile.mkdtemp(prefix="corosync"))
        try:
            cluster = cls(here, settings or Settings(), Machines(here))
            try:
                for number in range(1, count + 1):
                    cluster.add(Member.of(number))
                cluster.configure()
                if start:
                    cluster.start_all()
                yield cluster
            finally:
                cluster.machines.close()
                for seat in cluster.seats.values():
                    if seat.corosync is not None:
                        seat.corosync.wait(_PATIENCE)
        finally:
            if directory is None:
                shutil.rmtree(here, ignore_errors=True)

    # Machines, and what is configured.

    def add(self, member: Member) -> CorosyncNode:
        """Add a machine. It is in no configuration, not even its own, until `configure`."""
        directory = self.directory / "corosync" / member.name
        (directory / "etc" / "uidgid.d").mkdir(parents=True)
        machine = self.machines.add(member.number, member.name, member.all_addresses, directory)
        self.seats[member.number] = CorosyncNode(member, machine, directory)
        return self.seats[member.number]

    def forget(self, number: int) -> None:
        """Leave a machine out from the next `configure` on. Its corosync must not be running."""
        assert not self.seats[number].lives()
        del self.seats[number]

    @property
    def members(self) -> tuple[Member, ...]:
        """All machines, as they are to be configured."""
        return tuple(seat.member for _, seat in sorted(self.seats.items()))

    def configure(self, members: Iterable[Member] | None = None) -> None:
        """Write corosync.conf on every machine; running corosyncs read it by `reload` only. Default: all machines."""
        text = configuration(self.members if members is None else members, self.settings)
        for seat in self.seats.values():
            (seat.directory / "etc" / "corosync.conf").write_text(text)

    def reload(self, number: int) -> "subprocess.CompletedProcess[str]":
        """Have all corosyncs that are in this one's ring read their files again. Exit code 0: done."""
        for seat in self.seats.values():
            seat.answer = seat.answer or logged(self._log(seat))
        return self.run(number, ("corosync-cfgtool", "-R"))

    def readdress(self, number: int, *addresses: str) -> None:
        """Give a machine other addresses, and reload all running corosyncs.

        Its own corosync must not run. corosync refuses to change the address of a node that it knows ("it must be
        deleted and recreated"), so two reloads are needed.

        Raises:
            AssertionError: corosync refused to reload.
        """
        seat = self.seats[number]
        assert not seat.lives(), "stop the machine's corosync before changing its address"
        self._reload_with(it for it in self.members if it.number != number)
        seat.member = replace(seat.member, addresses=addresses)
        self.machines.address(number, addresses)
        self._reload_with(self.members)

    def _reload_with(self, members: Iterable[Member]) -> None:
        """Reload on every running corosync.

        One for each ring is not enough, because the network may just have split.
        """
        self.configure(members)
        for number, seat in self.seats.items():
            end = time.monotonic() + _PATIENCE
            while seat.lives() and (done := self.reload(number)).returncode:  # another reload may be under way
                assert time.monotonic() < end, f"no reload on {seat.member.name}: {done.stdout} {done.stderr}"
                time.sleep(_STEP)

    # Commands.

    def prefix(self, number: int) -> tuple[str, ...]:
        """The command prefix for running on a machine. The command keeps the pid."""
        return self.machines.prefix(number)

    def run(self, number: int, command: Sequence[str], timeout: float = DEADLINE) -> "subprocess.CompletedProcess[str]":
        """Run a command on a machine to its end, without checking its exit code."""
        whole = (*self.prefix(number), *command)
        return subprocess.run(
            whole, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=timeout, check=False
        )

    # Starting and stopping corosync.

    def start(self, number: int) -> Process:
        """Start corosync, and return at once: it has its ring some 0.2 s later. An unplugged machine is plugged in."""
        seat = self.seats[number]
        assert not seat.lives(), f"corosync is already running on {seat.member.name}"
        if self.machines.side(number) is None:
            self.machines.move({number: 0})
        with suppress(FileNotFoundError):
            seat.seen = seat.log.stat().st_size
        seat.paused, seat.answer = False, None
        with (seat.directory / "stdout").open("ab") as output:
            seat.corosync = subprocess.Popen(
                (*self.prefix(number), "corosync", "-f"),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        return self.process(number)

    def start_all(self) -> None:
        """Start every corosync that does not run, and wait until all see each other, with quorum."""
        for number, seat in self.seats.items():
            if not seat.lives():
                self.start(number)
        self.until({number: list(self.seats) for number in self.seats})

    def process(self, number: int) -> Process:
        """The running corosync process."""
        corosync = self.seats[number].corosync
        process = Process.of(corosync.pid) if corosync is not None else None
        assert process is not None, f"no corosync on {self.seats[number].member.name}"
        return process

    def kill(self, number: int) -> None:
        """A crash of corosync alone: SIGKILL, and wait for its end."""
        self._end(number, signal.SIGKILL)

    def stop(self, number: int) -> int:
        """Stop it cleanly by SIGTERM, which cannot be vetoed, and return its exit code."""
        return self._end(number, signal.SIGTERM)

    def _end(self, number: int, signal_: signal.Signals) -> int:
        corosync = self.seats[number].corosync
        assert corosync is not None
        corosync.send_signal(signal_)
        return corosync.wait(_PATIENCE)

    def restart(self, number: int) -> None:
        """Kill and start it faster than the token, so that it leaves and joins the ring in one step."""
        self.kill(number)
        self.start(number)

    def pause(self, number: int) -> None:
        """Hang it by SIGSTOP. After the token time-out, the others take it for failed."""
        self.seats[number].paused = True
        self._signal(number, signal.SIGSTOP)

    def resume(self, number: int) -> None:
        """Resume it."""
        self._signal(number, signal.SIGCONT)
        self.seats[number].paused = False

    def _signal(self, number: int, signal_: signal.Signals) -> None:
        """Send a signal; a corosync that has just ended gets none."""
        corosync = self.seats[number].corosync
        assert corosync is not None
        corosync.send_signal(signal_)

    def power_off(self, number: int) -> None:
        """Unplug a machine, and kill everything on it. It stays unplugged until `start`."""
        self.machines.move({number: None})
        seat = self.seats[number]
        seat.machine.end()
        if seat.corosync is not None:
            seat.corosync.wait(_PATIENCE)

    # The network.

    def cut(self, *sides: Iterable[int]) -> None:
        """Partition the network. All packets between sides are lost. Unnamed machines form one more side."""
        to = {number: side for side, numbers in enumerate(sides) for number in numbers}
        plugged = [number for number in self.seats if self.machines.side(number) is not None]
        self.machines.move({number: to.get(number, len(sides)) for number in plugged})

    def mute(self, number: int) -> None:
        """Drop all packets that a machine sends to the others. It still receives theirs."""
        self.machines.mute(number, self._peers(number))

    def unmute(self, number: int) -> None:
        """Undo `mute`."""
        self.machines.unmute(number, self._peers(number))

    def _peers(self, number: int) -> list[str]:
        return [address for it in self.members if it.number != number for address in it.addresses]

    def heal(self) -> None:
        """End the partition. A machine that is off stays off."""
        self.machines.move({number: 0 for number in self.seats if self.machines.side(number) is not None})

    # Reading corosync's state.

    def ring(self, number: int) -> Ring:
        """The ring that a corosync last reported; an empty one before its first report."""
        seat = self.seats[number]
        if seat.answer is None:
            return logged(self._log(seat))
        if seat.lives() and not seat.paused:
            with suppress(subprocess.TimeoutExpired):
                seat.answer = answered(self.run(number, ("corosync-quorumtool", "-s"), _ANSWERS).stdout) or seat.answer
        return seat.answer

    def _log(self, seat: CorosyncNode) -> str:
        """What a corosync has logged since it was started."""
        try:
            with seat.log.open("rb") as file:
                file.seek(seat.seen)
                return file.read().decode(errors="replace")
        except FileNotFoundError:
            return ""

    def until(self, rings: Mapping[int, Iterable[int]], *, deadline: float = DEADLINE) -> None:
        """Wait until each of these corosyncs reports a ring with exactly these members.

        Raises:
            NotWithinError: the deadline has passed.
        """
        wanted = {number: sorted(members) for number, members in rings.items()}

        def found() -> dict[int, list[int]]:
            return {number: list(self.ring(number).members) for number in wanted}

        try:
            until(f"rings {wanted}", lambda: found() == wanted, deadline)
        except NotWithinError as late:
            raise NotWithinError(f"{late}; they are {found()}") from late
