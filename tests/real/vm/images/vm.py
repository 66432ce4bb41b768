"""A virtual machine on a node of the lab, which runs guest.c and can migrate to another node."""

import itertools
import json
import shlex
from pathlib import Path
from typing import Final

from tests.real.vm.images.image import SECONDS, Image, whole_lines
from tests.real.vm.lab import cache
from tests.real.vm.lab.stock import StockCluster

_FREESTANDING: Final = (
    *("-m32", "-march=i586", "-ffreestanding", "-nostdlib", "-static", "-fno-pie", "-no-pie", "-fno-stack-protector"),
    *("-Wl,-N,-Ttext=0x100000,--build-id=none,--no-warn-rwx-segments", "-fno-toplevel-reorder"),
)
_NUMBERS: Final = itertools.count(4000)


def kernel() -> Path:
    """guest.c, compiled."""
    return cache.program(Path(__file__).with_name("guest.c"), *_FREESTANDING)


def command(suite: str) -> str:
    """QEMU of a release of Debian, with all arguments but the disk's file."""
    tree = cache.with_dependencies(suite, "qemu-system-x86")
    words = (
        *("-kernel", str(kernel())),
        *("-accel", "tcg,tb-size=8", "-m", "4", "-nodefaults", "-display", "none", "-qmp", "stdio"),
        *("-device", "virtio-blk-pci,drive=disk,addr=4,disable-modern=on,queue-size=1024"),
    )
    return f"{cache.qemu_in(tree)} {shlex.join(words)}"


class Vm:
    """One QEMU process.

    Attributes:
        ledger: its part of the machine's output, which may begin and end within a line.
    """

    def __init__(self, cluster: StockCluster, node: int, image: Image, *, incoming: bool = False) -> None:
        self._cluster, self._node, self._image, self._port = cluster, node, image, next(_NUMBERS)
        name, qemu = f"vm{self._port}", image.qemu
        self._pipe, self._asked = f"/run/{name}", 0
        self.ledger = cluster.guests[node].out / f"{name}.ledger"
        drive = f"file={image.path},format={image.form},if=none,id=disk,cache={qemu.cache},aio={qemu.aio}"
        # The guest polls for its requests. With a lower priority that leaves the processor to QEMU's own threads.
        words = f"nice {command(qemu.suite)} -drive {drive} -debugcon file:/out/{self.ledger.name}"
        words += f" -incoming tcp:0:{self._port}" if incoming else ""
        cluster.run(node, f"mkfifo {self._pipe}").check()
        self._output = cluster.begin(node, shlex.join(("sh", "-c", f"{words} <>{self._pipe}; echo ended")), name)
        self._ask("qmp_capabilities")

    def _ask(self, execute: str, **arguments: str) -> dict:
        request = json.dumps({"execute": execute, "arguments": arguments})
        self._cluster.run(self._node, f"echo {shlex.quote(request)} >{self._pipe}").check()
        self._asked += 1

        def replies() -> list[dict]:
            lines = whole_lines(self._output)
            found = [json.loads(line) for line in lines if line.startswith(('{"return"', '{"error"'))]
            assert len(found) >= self._asked or "ended" not in lines, lines
            return found[self._asked - 1 :]

        [reply] = self._cluster.until(f"QEMU on n{self._node} answers {execute}", replies, SECONDS)
        assert "return" in reply, reply
        return reply["return"]

    def await_flushes(self, count: int) -> None:
        """Wait until the guest has made so many in this process."""

        def has_made_them() -> bool:
            assert "ended" not in (lines := whole_lines(self._output)), lines
            return sum(line.startswith("F") for line in whole_lines(self.ledger)) >= count

        self._cluster.until(f"the guest on n{self._node} writes", has_made_them, SECONDS)

    def migrate(self, node: int) -> "Vm":
        """Move the running machine, and end this process."""
        target = Vm(self._cluster, node, self._image, incoming=True)
        self._ask("migrate", uri=f"tcp:{self._cluster.members[node].addresses[0]}:{target._port}")

        def is_complete() -> bool:
            state = self._ask("query-migrate")
            assert state.get("status") != "failed", state
            return state.get("status") == "completed"

        self._cluster.until(f"the machine has moved to n{node}", is_complete, SECONDS)
        self.quit()
        return target

    def quit(self) -> None:
        """End the process in order."""
        self._ask("quit")
        self._cluster.until(f"QEMU on n{self._node} has ended", lambda: "ended" in whole_lines(self._output), SECONDS)
