"""Whole machines with writers, on which only the commands of docs/install.md and docs/storage.md have been typed.

The lab does what hardware would: it switches machines on and off, and pulls cables. It repairs nothing on a node.
"""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Final

from tests.real.vm.lab import bare, cache
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.system import PATIENCE, System
from tests.real.vm.scsi.lab import Storage
from tests.support.manual import typed
from tests.support.systemd_guests import POINT
from tests.support.waiting import until

_SUITES: Final = ("bookworm", "trixie", "bookworm")
_REST_MILLISECONDS: Final = 1000


class Maintained:
    """The cluster. Each wait fails as soon as a node is off that has not been given up."""

    def __init__(self, machines: bare.Machines) -> None:
        self.machines = machines
        self.nodes = machines.nodes
        self.target = machines.target
        self.healthy: list[System] = []
        self._synced: set[str] = set()
        self._tags = count()

    def follow_the_guide(self) -> None:
        first, *others = self.nodes
        # The lab's array reports a write cache, but passes each write on to a disk that outlasts its crash.
        fencing = [f"{line} --cache-survives" for line in typed("fencing")]
        for lines in (typed("corosync"), typed("install"), fencing):
            both(self.nodes, lambda node, lines=lines: self.machines.type(node, *lines).check())
        for node, block in ((first, "validate"), (first, "format"), *((other, "volume") for other in others)):
            self.machines.type(node, *typed(block)).check()
        for node in self.nodes:
            run(node, "sync")  # as it has, by the time of a failure
            self._start_writer(node)

    def _start_writer(self, node: System) -> None:
        (node.out / "writer").write_bytes(cache.program(Path(__file__).with_name("writer.c")).read_bytes())
        (node.out / "ledger").touch()
        unit = f"-u writer -p RequiresMountsFor={POINT} -p StandardOutput=append:/out/ledger"
        command = f"/root/writer {POINT} writer{next(self._tags)} {_REST_MILLISECONDS}"
        run(node, f"install /out/writer /root; systemd-run {unit} {command}")
        self.healthy.append(node)

    def _files_of(self, node: System) -> list[str]:
        lines = (node.out / "ledger").read_text().split("\n")[:-1]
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
        self.healthy.remove(node)

    def switch_off(self, node: System) -> None:
        """Cut the power of a node that was given up, if it still has any."""
        self._files_of(node)
        node.crash()
        print(f"The last words of {node.name}:\n{node.console[-2500:]}", flush=True)
        node.forget_console()  # OCFS2 may panic when it loses its disk

    def reboot(self, node: System) -> None:
        """As an administrator does it."""
        self.give_up(node)
        node.shut_down(how="reboot")
        self.switch_on(node)

    def switch_on(self, node: System) -> None:
        node.boot()
        node.until(f"sleep 2; mountpoint {POINT}")
        self._start_writer(node)

    def verify(self) -> None:
        """All nodes write, need no operator, and find each file that any writer has ever synced."""
        assert set(self.healthy) == set(self.nodes)
        self.await_writes()
        for node in self.nodes:
            node.until("sleep 5; ocfs2_ctl status --strict", 300)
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
def maintained(nodes: int, paths: int) -> Iterator[Maintained]:
    """On a NAS that multipath has no defaults for.

    It has a second LUN, because LIO then answers the first command after its boot with a unit attention, as arrays do.
    """
    with bare.with_the_package(*_SUITES[:nodes], storage=Storage(paths=paths, disguised=True), luns=2) as machines:
        if machines.lab.kind != "uml":
            raise Unavailable("only in User-Mode Linux can a whole machine keep its ledger on the host")
        cluster = Maintained(machines)
        cluster.follow_the_guide()
        yield cluster
