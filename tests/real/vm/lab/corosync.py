"""A cluster of guests: real corosync and our daemons in each, on its own kernel, configured as on real machines.

    with Cluster.up(lab, (1, 2), LINKS) as cluster:     n1, n2 have formed, and their daemons are ready
        cluster.power_off(2)                            SIGKILL for its QEMU
        cluster.until("n2 is gone", lambda: list(cluster.tree(1)) == ["n1"])
        cluster.readdress(2, "10.9.0.22")
        cluster.power_on(2)

Guest n is the node nN. The output of daemons, strace and corosync is in a directory that the host shares, so reading it
costs the guest nothing, and works after the guest has died.

The fence device is the host. On a node's request it kills the other guest, and confirms only after that process is
gone.
"""

import json
import re
import shlex
import subprocess
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final, Self, TypeVar

from tests.real.corosync.cluster import Member, Settings, configuration
from tests.real.corosync.ring_state import Ring, answered, logged
from tests.real.vm.lab import station, trace
from tests.real.vm.lab.guest import Done, Guest
from tests.real.vm.lab.pool import Regions, VmLab
from tests.support.waiting import until

T = TypeVar("T")

NAME: Final = "demo"
O2CB: Final = "o2cb_controld"
OCFS2: Final = "ocfs2_controld"
DEADLINE: Final = 300.0
"""Seconds after which a wait fails."""
TOKEN: Final = 6000
"""In milliseconds. A guest on a busy host may get no processor for seconds. A failure is detected after about 13 s."""
TREE: Final = "/sys/kernel/config/cluster"
_STEP: Final = 0.05
_MOST_NODES: Final = 32
_SHOWN_LINES: Final = 30
FENCE: Final = """#!/bin/sh
# The device is on the host, which sees files of this directory.
ask=/out/fence/$OCFS2_FENCE_NODE.$$
printf '%s' "$OCFS2_FENCE_LIFE" >"$ask.part"
mv "$ask.part" "$ask.ask"
until [ -e "$ask.off" ]; do sleep 0.1; done
cat "$ask.off"
"""


@dataclass(frozen=True, slots=True)
class Driver:
    """A kernel driver of the daemons, and what it needs.

    Attributes:
        name: of the driver, in the configuration.
        regions: which ocfs2_nodemanager it needs.
        modules: what is loaded beside it.
        daemons: which run.
    """

    name: str
    regions: Regions
    modules: tuple[str, ...]
    daemons: tuple[str, ...]


LINKS: Final = Driver("links", Regions.LINKING, ("ocfs2", "loop"), (O2CB, OCFS2))
CLASSIC: Final = Driver("classic", Regions.STOCK, ("ocfs2_stack_o2cb", "ocfs2_dlmfs", "ocfs2"), (O2CB,))


def controld(driver: Driver) -> str:
    """A controld.toml."""
    text = f'[cluster]\nname = "{NAME}"\n[engine]\nkind = "corosync"\n[kernel]\ndriver = "{driver.name}"\n'
    text += "safe_writes = false\n"
    fencing = '[fencing]\nkind = "command"\ncommand = ["/bin/sh", "/out/fence.sh"]\ntimeout = 240.0\n'
    log = '[log]\nformat = "json"\n'
    return text + (fencing if OCFS2 in driver.daemons else "") + log


@dataclass(frozen=True, slots=True)
class SharedDisk:
    """A disk of all guests.

    Attributes:
        image: its file on the host.
        device: in a guest.
        point: where it is mounted there.
        uuid: of its volume, and the name of its lockspace.
    """

    image: Path
    device: str
    point: str
    uuid: str


class Cluster:
    """The cluster. Made by `up`.

    Attributes:
        lab: whose guests these are.
        driver: of all nodes.
        members: corosync's nodelist, by number; a node may be in it that is no guest yet.
        guests: those that are on.
        fenced: the fence device's actions, each as a node and a reply.
        fences: set while the fence device works; otherwise requests to it wait.
        disks: those with a shared volume.
    """

    def __init__(self, lab: VmLab, driver: Driver, scenarios: ExitStack, title: str) -> None:
        self.lab = lab
        self.driver = driver
        self.members: dict[int, Member] = {}
        self.guests: dict[int, Guest] = {}
        self.fenced: list[tuple[int, str]] = []
        self.fences = threading.Event()
        self.fences.set()
        self.disks: list[SharedDisk] = []
        self._lives: dict[int, str] = {}
        self._reloaded: set[int] = set()
        self._scenarios = scenarios
        self._title = title
        self._ends = threading.Event()
        self._device = threading.Thread(target=self._serve, name="fence device", daemon=True)

    @classmethod
    @contextmanager
    def up(cls, lab: VmLab, numbers: Iterable[int], driver: Driver, title: str) -> Iterator[Self]:
        """A cluster that has formed; ended when the context is left. After a failure its guests are not used again.

        Args:
            lab: where the guests come from.
            numbers: of the nodes.
            driver: of all.
            title: of the scenario, under which its costs are reported.
        """
        numbers = tuple(numbers)
        with ExitStack() as scenarios:
            cluster = cls(lab, driver, scenarios, title)
            cluster._device.start()
            try:
                cluster.members = {number: cls.member(number) for number in numbers}
                cluster.power_on(*numbers)
                yield cluster
            except BaseException:
                cluster.print_logs()
                for number in list(cluster.guests):
                    cluster._end(number)
                raise
            finally:
                cluster._ends.set()
                cluster._device.join()
            for number, guest in cluster.guests.items():
                if not guest.machine.lives():
                    continue
                # Remove what the last test has left, including a changed address.
                guest.sweep()
                guest.run("ip addr flush dev eth0; rm -rf /run/ocfs2").check()
                if cluster.members.get(number) != cls.member(number):
                    guest.power_off()

    @staticmethod
    def member(number: int) -> Member:
        """As it is configured at first."""
        return Member(number, f"n{number}", (VmLab.address(number),))

    @property
    def on(self) -> list[int]:
        """The nodes that have power."""
        return sorted(number for number, guest in self.guests.items() if guest.machine.lives())

    # Power.

    def power_on(self, *numbers: int) -> None:
        """Boot nodes, with corosync and daemons, and wait until all that are on have formed and are ready."""
        new = self.lab.guests(*numbers)
        for number, guest in zip(numbers, new, strict=True):
            self._scenarios.enter_context(guest.scenario(self._title))
            self.guests[number] = guest
        self.each(self._prepare, numbers)
        self.each(self._start, numbers)
        on = sorted(self.guests)
        self.until(f"{on} see each other", lambda: all(self.ring(number) == on for number in on))
        for number in numbers:
            for daemon in self.driver.daemons:
                self.event(number, daemon, "ready")

    def power_off(self, number: int) -> None:
        """Cut its power without any warning to the guest."""
        self.guests[number].power_off()

    def _end(self, number: int) -> None:
        self.guests.pop(number).power_off()
        self._lives.pop(number, None)
        self._reloaded.discard(number)
        self.lab.end(number)

    def forget(self, number: int) -> None:
        """Discard a node whose QEMU has died, with its files. The next `power_on` creates a new one."""
        assert not self.guests[number].machine.lives()
        self._end(number)

    def _prepare(self, number: int) -> None:
        guest = self.guests[number]
        self.lab.load(guest, self.driver.regions, *self.driver.modules)
        out = guest.out
        (out / "fence").mkdir(exist_ok=True)
        (out / "fence.sh").write_text(FENCE)
        (address,) = self.members[number].addresses
        script = f"""
            set -e
            hostname n{number}
            ip addr flush dev eth0
            ip addr add {address}/24 dev eth0
            rm -rf /run/ocfs2 /dev/shm/qb-* /var/log/corosync /etc/ocfs2/cluster.conf /out/log
            rm -f /out/*.jsonl /out/strace.* /out/*.output
            mkdir -p /etc/corosync/uidgid.d /etc/ocfs2 /var/lib/corosync /out/log
            ln -s /out/log /var/log/corosync
            printf %s {shlex.quote(controld(self.driver))} >/etc/ocfs2/controld.toml
        """
        guest.run(script).check()
        self._configure(number)
        self._lives[number] = guest.run("cat /proc/sys/kernel/random/boot_id").check().strip()

    def _start(self, number: int) -> None:
        guest = self.guests[number]
        guest.run("setsid corosync -f >/out/corosync.output 2>&1 </dev/null &").check()
        for daemon in self.driver.daemons:
            guest.call(station.__name__, "begin", daemon, seconds=DEADLINE).check()

    # What is configured.

    def _configure(self, number: int) -> None:
        text = configuration(self.members.values(), Settings(NAME, token=TOKEN, two_node=len(self.members) == 2))
        self.guests[number].run(f"printf %s {shlex.quote(text)} >/etc/corosync/corosync.conf").check()

    def reload(self, members: Mapping[int, Member], via: int | None = None) -> None:
        """Write a new nodelist on all nodes that are on, and have this one, or the first, tell them to read it.

        Raises:
            AssertionError: corosync refuses.
        """
        self.members = dict(members)
        on = [number for number, guest in self.guests.items() if guest.machine.lives()]
        self.each(self._configure, on)
        self._reloaded.update(on)
        self.guests[via or on[0]].run(["corosync-cfgtool", "-R"]).check()

    def add(self, number: int) -> None:
        """One more node in everybody's nodelist."""
        self.reload({**self.members, number: self.member(number)})

    def drop(self, number: int) -> None:
        """Take a node out of everybody's nodelist."""
        self.reload({key: member for key, member in self.members.items() if key != number})

    def readdress(self, number: int, address: str) -> None:
        """Give a node that is off another address: out in one reload, in again in the next."""
        member = replace(self.members[number], addresses=(address,))
        self.drop(number)
        self.reload(dict(sorted({**self.members, number: member}.items())))

    # Observations.

    def ring(self, number: int) -> list[int]:
        """The members that a node's corosync has logged last. After a reload it may lack some (ring_state.py)."""
        log = self.guests[number].out / "log" / "corosync.log"
        if number in self._reloaded:
            ring = answered(self.guests[number].run("corosync-quorumtool -s").out) or Ring()
        else:
            ring = logged(log.read_text(errors="replace")) if log.exists() else Ring()
        return list(ring.members)

    def tree(self, number: int) -> dict[str, str]:
        """The nodes in a node's kernel, each with its address."""
        each = 'echo "$(basename "$node") $(cat "$node"ipv4_address 2>/dev/null)"'
        script = f"shopt -s nullglob; for node in {TREE}/{NAME}/node/*/; do {each}; done"
        output = self.guests[number].run(script).check()
        lines = [line.split() for line in output.splitlines()]
        # A node that is just being removed has no address any more.
        return {line[0]: line[1] for line in lines if len(line) == 2}

    def links(self, number: int, region: str) -> list[str]:
        """The nodes that a region of a node's kernel links."""
        output = self.guests[number].run(f"find {TREE}/{NAME}/heartbeat/{region} -type l -printf '%f\\n'")
        return sorted(output.out.splitlines()) if output.code == 0 else []

    def lines(self, node: int, daemon: str, event: str = "", /, **fields: object) -> list[dict[str, Any]]:
        """What a daemon has logged, in order."""
        log = self.guests[node].out / f"{daemon}.jsonl"
        reported = log.read_text(errors="surrogateescape") if log.exists() else ""
        # The last line may not be whole yet.
        lines = [
            json.loads(line) for line in reported.splitlines(keepends=True) if line[:1] == "{" and line[-1:] == "\n"
        ]
        wanted = {"event": event, **fields} if event else fields
        return [line for line in lines if all(line.get(key) == value for key, value in wanted.items())]

    def event(self, node: int, daemon: str, event: str, /, **fields: object) -> dict[str, Any]:
        """Wait until a daemon has logged it; the first such line."""
        what = f"{daemon} of n{node} says {event} {fields or ''}"
        return self.until(what, lambda: self.lines(node, daemon, event, **fields))[0]

    def traced(self, number: int) -> list[trace.Call]:
        """All calls of a node's daemons in its kernel's tree, according to strace."""
        found = []
        for file in self.guests[number].out.glob("strace.*"):
            calls = trace.read(file.read_text(errors="surrogateescape"))
            found += [replace(call, pid=int(file.suffix[1:])) for call in calls]
        return sorted(found, key=lambda call: call.entry)

    def done(self, number: int, *paths: str) -> list[str]:
        """The calls of a node's daemons that have made, linked or removed one of these, in order."""
        below = [f"{NAME}/{path}" for path in paths]
        names = ("mkdir", "rmdir", "symlink", "unlink")
        calls = [call for call in self.traced(number) if call.succeeded and call.name in names]
        return [f"{call.name} {call.path.removeprefix(NAME + '/')}" for call in calls if call.path in below]

    def until(self, what: str, found: Callable[[], T], deadline: float = DEADLINE) -> T:
        """Poll until the result is true, and return it.

        Raises:
            AssertionError: the deadline has passed.
        """
        return until(what, lambda: found() or None, deadline, _STEP)

    def each(self, run: Callable[[int], T], numbers: Iterable[int]) -> list[T]:
        """Run it for several nodes at the same time."""
        with ThreadPoolExecutor(_MOST_NODES) as pool:
            return list(pool.map(run, numbers))

    def run(self, number: int, command: str, seconds: float = DEADLINE) -> Done:
        """Run a command on a node."""
        return self.guests[number].run(command, seconds=seconds)

    def begin(self, number: int, command: str, name: str) -> Path:
        """Start a program in the background, and return the host's file with its output."""
        self.run(number, f"setsid {command} >>/out/{name}.output 2>&1 </dev/null &").check()
        return self.guests[number].out / f"{name}.output"

    def fsck(self, volume: int = 0) -> None:
        """Fail unless `fsck.ocfs2 -fn` finds nothing on a volume that nobody has mounted."""
        command = ("fsck.ocfs2", "-fn", self.disks[volume].image)
        done = subprocess.run(command, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        # It exits with 0 even after it has offered a repair.
        clean = (
            done.returncode == 0
            and "All passes succeeded" in done.stdout
            and not re.search(r"\[[A-Z_]+\]|Skipping journal replay", done.stdout)
        )
        assert clean, f"fsck.ocfs2: {done.returncode}\n{done.stdout[:3000]}{done.stderr[:1000]}"

    def print_logs(self) -> None:
        """Print the ends of the logs."""
        for number, guest in self.guests.items():
            for file in sorted(guest.out.rglob("*")):
                if file.suffix in (".jsonl", ".log", ".output") or file.name.startswith("strace."):
                    lines = file.read_text(errors="replace").splitlines()
                    print(f"--- n{number} {file.relative_to(guest.out)}", *lines[-_SHOWN_LINES:], sep="\n")

    # The fence device.

    def _serve(self) -> None:
        while not self._ends.wait(_STEP):
            for guest in list(self.guests.values()):
                # A guest that is ended meanwhile takes its requests with it.
                with suppress(FileNotFoundError):
                    for ask in (guest.out / "fence").glob("*.ask"):
                        self._fence(ask)

    def _fence(self, ask: Path) -> None:
        if not self.fences.is_set():
            return
        number, life = int(ask.name.partition(".")[0].removeprefix("n")), ask.read_text()
        output = self._off(number, life)
        ask.unlink()
        self.fenced.append((number, output))
        part = ask.with_suffix(".output")
        part.write_text(output + "\n")
        part.rename(ask.with_suffix(".off"))

    def _off(self, number: int, life: str) -> str:
        guest = self.guests.get(number)
        if guest is None:
            return f"n{number} is off: it has no machine"
        if life and self._lives.get(number) not in (None, life):
            return f"that life of n{number} is over: its machine was seen dead before this one was started"
        was = "was dead already" if not guest.machine.lives() else "was killed"
        guest.power_off()
        assert not guest.machine.lives()
        return f"n{number} is off: its process {guest.machine.process.pid} {was}, and is gone"
