"""The networks between guests. Neither kind leads to another machine."""

import os
import subprocess
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field
from secrets import randbelow

from tests.real.vm.lab.cache import Unavailable


@dataclass(frozen=True, slots=True)
class Multicast:
    """For QEMU: a multicast address and port on the loopback device."""

    group: str = field(default_factory=lambda: f"230.9.{randbelow(256)}.{randbelow(256)}:{20000 + randbelow(40000)}")

    def close(self) -> None:
        """There is nothing to remove."""


class Switch:
    """Bridges in a network namespace of their own, in which the host has no address.

    The guests' first cards are on one network, their second cards on another, and so on. A network can be split into
    sides. A card keeps its side while its guest reboots.

    Raises:
        Unavailable: this machine allows no network namespace.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._devices: set[str] = set()
        # Without IPv6 the bridges get no link-local address either.
        ipv6 = "/proc/sys/net/ipv6/conf/default/disable_ipv6"
        script = f"[ ! -e {ipv6} ] || echo 1 >{ipv6}; echo ready; read -r _"
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with subprocess.Popen(("unshare", "--net", "sh", "-c", script), text=True, **pipes) as first:
            if not first.stdout.readline():
                raise Unavailable(f"guests get no network namespace: {first.stderr.read().strip()}")
            self._namespace = os.open(f"/proc/{first.pid}/ns/net", os.O_RDONLY)
            first.communicate()

    @property
    def enter(self) -> tuple[str, ...]:
        """The command prefix for running in the namespace."""
        return ("nsenter", f"--net=/proc/{os.getpid()}/fd/{self._namespace}")

    def port(self, number: int, card: int) -> str:
        """The tap device for a card of a guest."""
        name = f"guest{number}-{card}"
        with self._lock:
            if name not in self._devices:
                self._ip(f"tuntap add {name} mode tap", f"link set {name} master {self._bridge(card, 0)} up")
                self._devices.add(name)
        return name

    def move(self, numbers: Iterable[int], side: int, card: int = 0) -> None:
        """Put a card of these guests on one side of its network. Packets to another side are silently dropped."""
        with self._lock:
            self._ip(*(f"link set {self.port(number, card)} master {self._bridge(card, side)}" for number in numbers))

    def _bridge(self, card: int, side: int) -> str:
        name = f"net{card}-{side}"
        if name not in self._devices:
            self._ip(f"link add {name} up type bridge mcast_snooping 0")
            self._devices.add(name)
        return name

    def _ip(self, *lines: str) -> None:
        command = (*self.enter, "ip", "-batch", "-")
        done = subprocess.run(command, input="\n".join(lines), text=True, capture_output=True, check=False)
        if done.returncode:
            raise Unavailable(f"guests get no network: ip {'; '.join(lines)}: {done.stderr.strip()}")

    def close(self) -> None:
        """Let the namespace end with its last guest."""
        os.close(self._namespace)
