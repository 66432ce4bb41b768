"""The one site for scenes with systemd: whole machines with the package, the modules, and writers with a ledger.

Only the commands of docs/install.md have been typed on them. n2 has Debian 13, and the others Debian 12. The lab does
what hardware would: it switches machines on and off, and pulls cables. It repairs nothing on a node.
"""

import shlex
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from tests.real.vm.lab import bare, cache, headers, mirror
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.machine import SOURCE
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.system import PATIENCE, System
from tests.real.vm.scsi.lab import Storage
from tests.support.manual import typed
from tests.support.systemd_guests import OCFS2, POINT, stays_mounted
from tests.support.waiting import until

SUITES: Final = ("bookworm", "trixie", "bookworm")
_MORE: Final = ("dkms", "gfs2-utils")
_IN_THE_ARCHIVE: Final = (
    "--no-install-recommends install --reinstall corosync lvm2-lockd dlm-controld corosync-qdevice corosync-qnetd"
)
_REST_MILLISECONDS: Final = 1000
_LOCK: Final = """import fcntl, signal, sys
file = open(sys.argv[1], "r+")
try:
    fcntl.lockf(file, fcntl.LOCK_EX | (fcntl.LOCK_NB if sys.argv[3] == "try" else 0), 1, int(sys.argv[2]))
except BlockingIOError:
    sys.exit(print("held"))
if sys.argv[3] == "hold":
    open("/run/locked", "w").close()
    signal.pause()
"""


def _lock(node: System, how: str) -> str:
    """The command that holds or tries the POSIX lock of this node's writer."""
    return shlex.join(("python3", "-ISc", _LOCK, f"{POINT}/locks", node.name[1:], how))


def logged(node: System, event: str) -> list[float]:
    """When ocfs2_controld has logged this event in the present boot, in seconds since that began."""
    lines = run(node, f"journalctl --sync; journalctl -qb -o short-monotonic -u {OCFS2}").splitlines()
    return [float(line[1:].partition("]")[0]) for line in lines if event in line.split()]


class Maintained:
    """The cluster. Each wait fails as soon as a node is off that has not been given up.

    Attributes:
        spare_lun: a blank LUN that no command has named yet.
    """

    def __init__(self, machines: bare.Machines, spare_lun: str) -> None:
        self.machines = machines
        self.nodes = machines.nodes
        self.target = machines.target
        self.spare_lun = spare_lun
        self.healthy: list[System] = []
        self._synced: set[str] = set()

    # What the administrator does.

    def type(self, node: System, *lines: str) -> str:
        """The output of commands of the manual, which have to succeed."""
        # The lab's array reports a write cache, but passes each write on to a disk that outlasts its crash.
        answered = [f"{line} --cache-survives" if "fence setup" in line else line for line in lines]
        return self.machines.type(node, *answered).check()

    def everywhere(self, *lines: str) -> list[str]:
        """The same on all nodes at once."""
        return both(self.nodes, lambda node: self.type(node, *lines))

    def follow_the_guide(self) -> None:
        first, *others = self.nodes
        for node in self.nodes:
            self._offer_packages(node)
        self.everywhere("apt-get update", *typed("corosync"))
        self.everywhere(*typed("install"))
        self.everywhere(*typed("fencing"))
        self.type(first, *typed("validate"))
        outputs = [self.type(first, *typed("format")), *(self.type(other, *typed("volume")) for other in others)]
        assert "manual mount" not in "".join(outputs)
        run(first, f"touch {POINT}/locks")
        for node in self.nodes:
            run(node, "sync")  # as it has, by the time of a failure
        self.start_writers(*self.nodes)

    def _offer_packages(self, node: System) -> None:
        """Give apt, for this boot, the kernel's headers and the packages that rows install."""
        suite = SUITES[self.nodes.index(node)]
        debians = mirror.mirror(suite, bare.packages(suite) + _MORE, _IN_THE_ARCHIVE)
        mirror.use(node, mirror.of_files(headers.package(SOURCE), *sorted(debians.glob("*.deb"))))

    def shut_down(self, node: System, how: str = "poweroff") -> str:
        """Return what its console has shown meanwhile. After a "reboot" it stays off too."""
        self.give_up(node)
        return node.shut_down(how=how)

    def reboot(self, node: System) -> str:
        """Return what its console has shown of the shutdown."""
        output = self.shut_down(node, "reboot")
        self.switch_on(node)
        return output

    # The writers.

    def start_writers(self, *nodes: System) -> None:
        """Once the volume is mounted there. Each also holds a POSIX lock, and ends before an unmount."""
        for node in nodes:
            node.until(f"sleep 2; mountpoint {POINT}")
            node.run("systemctl stop writer locker")  # systemd restarts them along with their mount
            (node.out / "writer").write_bytes(cache.program(Path(__file__).with_name("writer.c")).read_bytes())
            (node.out / "ledger").write_text("")
            start = f"systemd-run --collect -p RequiresMountsFor={POINT}"
            writer = f"/root/writer {POINT} '${{INVOCATION_ID}}' {_REST_MILLISECONDS}"
            run(node, f"install /out/writer /root; {start} -u writer -p StandardOutput=append:/out/ledger {writer}")
            run(node, f"rm -f /run/locked; {start} -u locker {_lock(node, 'hold')}")
            self.healthy.append(node)

    @contextmanager
    def unmounting(self, *nodes: System) -> Iterator[None]:
        """The block has to unmount the volume on these nodes, and to mount it again. No write may fail for that."""
        for node in nodes:
            self.give_up(node)
        yield
        for node in nodes:
            self._files_of(node)
            others = {line for line in self._ledger(node) if not line.startswith("F ")}
            assert others == {"END"}, f"the writer of {node.name} was not stopped in time: {others}"
        self.start_writers(*nodes)

    def _ledger(self, node: System) -> list[str]:
        return (node.out / "ledger").read_text().split("\n")[:-1]

    def _files_of(self, node: System) -> list[str]:
        lines = self._ledger(node)
        files = [line.split()[1] for line in lines if line.startswith("F ")]
        self._synced.update(files)
        if node in self.healthy:
            assert node.lives, f"{node.name} has reset"
            assert len(files) == len(lines), f"the writer of {node.name} has ended: {lines[-1]}"
        return files

    def until(self, what: str, found, seconds: float = PATIENCE) -> None:
        def look() -> bool:
            for node in self.healthy:
                self._files_of(node)
            return found()

        began = time.monotonic()
        until(what, look, seconds, 1)
        print(f"{time.strftime('%T')} after {time.monotonic() - began:.0f} s: {what}", flush=True)

    def endure(self, seconds: float) -> None:
        """Let the present fault last this long."""
        end = time.monotonic() + seconds
        self.until("the fault has lasted", lambda: time.monotonic() >= end, seconds + PATIENCE)

    def await_writes(self) -> None:
        wanted = {node: len(self._files_of(node)) + 3 for node in self.healthy}
        self.until("the healthy nodes write", lambda: all(len(self._files_of(it)) >= wanted[it] for it in wanted))

    @contextmanager
    def undisturbed(self, *nodes: System, event: str = "fence_begun") -> Iterator[None]:
        """Within the block these nodes, or else all, keep their mounts, and do not log this event."""
        nodes = nodes or tuple(self.nodes)
        before = [logged(node, event) for node in nodes]
        with ExitStack() as mounts:
            for node in nodes:
                mounts.enter_context(stays_mounted(node))
            yield
            self.await_writes()
        assert [logged(node, event) for node in nodes] == before, f"a node has logged {event}"

    def unnoticed(self, *nodes: System) -> AbstractContextManager[None]:
        """The same, and they do not even miss another node."""
        return self.undisturbed(*nodes, event="life_lost")

    # What the hardware does.

    def cut_storage(self, nodes: Iterable[System]) -> None:
        self.target.cut([node.place for node in nodes])

    def restore_storage(self, nodes: Iterable[System]) -> None:
        self.target.repair([node.place for node in nodes])

    def unplug(self, node: System) -> None:
        """It reaches neither the array nor any node."""
        self.cut_storage([node])
        self.machines.lab.network.move([node.place], node.place)

    def plug_in(self, node: System) -> None:
        self.restore_storage([node])
        self.machines.lab.network.move([node.place], 0)

    def give_up(self, node: System) -> None:
        """From now on it may reset, and its writer may fail."""
        self._files_of(node)
        self.healthy.remove(node)

    def switch_off(self, node: System) -> None:
        """Cut the power of a node that was given up, if it still has any."""
        self._files_of(node)
        node.crash()
        print(f"The last words of {node.name}:\n{node.console[-2500:]}", flush=True)
        node.forget_console()  # OCFS2 may panic when it loses its disk

    def await_reset(self, node: System) -> None:
        """Of a node that was given up. It then stays off."""
        self.until(f"{node.name} resets", lambda: not node.lives)
        self.switch_off(node)

    def boot(self, node: System, files: Mapping[str, str] | None = None) -> None:
        """Without waiting for its mount. These files are written to its disk first."""
        node.boot(files)
        self._offer_packages(node)

    def switch_on(self, node: System) -> None:
        self.boot(node)
        self.start_writers(node)

    # The checks.

    def verify(self) -> None:
        """All nodes write, hold their locks and need no operator. Each file that a writer has ever synced is whole."""
        assert set(self.healthy) == set(self.nodes)
        self.await_writes()
        for node, other in zip(self.nodes, (*self.nodes[1:], self.nodes[0]), strict=True):
            node.until("test -e /run/locked && ocfs2_ctl status --strict || ! sleep 5", 300)
            assert run(other, _lock(node, "try")) == "held\n", f"{node.name} has lost its POSIX lock"
        (self.nodes[0].out / "synced").write_text("\n".join(sorted(self._synced)))
        run(self.nodes[0], f"/root/writer {POINT} </out/synced")
        print(f"All {len(self._synced)} synced files are whole", flush=True)

    def show(self) -> None:
        """Print what explains a failure."""
        for node in self.nodes:
            print(f"The console of {node.name}:\n{node.console[-4000:]}", flush=True)
            with suppress(AssertionError):
                print(node.run("ocfs2_ctl status; journalctl -b | grep -v iscsid | tail -n 120", 60).out, flush=True)


@contextmanager
def maintained(nodes: int = 2, paths: int = 1, *, is_nas: bool = False) -> Iterator[Maintained]:
    """On LIO, or on a NAS that hides it, for which neither multipath nor the fence has special rules.

    It has a second LUN, because LIO then answers the first command after its boot with a unit attention, as arrays do.
    """
    storage = Storage(paths=paths, disguised=is_nas)
    with bare.with_the_package(*SUITES[:nodes], storage=storage, luns=2, more=_MORE) as machines:
        if machines.lab.kind != "uml":
            raise Unavailable("only in User-Mode Linux can a whole machine keep its ledger on the host")
        cluster = Maintained(machines, storage.device(1))
        cluster.follow_the_guide()
        yield cluster
