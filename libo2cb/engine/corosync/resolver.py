"""Resolves the nodelist's host names, and tests whether this machine has an address."""

import errno
import socket
from collections.abc import Callable, Iterable, Mapping
from threading import Condition, Thread
from typing import Final

RESOLVE_TIME: Final = 2.0
"""Seconds to wait for the resolver. A shutdown reply may be queued behind it, and corosync waits only five for that."""


class Resolver:
    """Resolves host names on a separate thread with a timeout, since a name server may not respond for minutes.

    A result is kept until another replaces it, so that a name server failure changes no node's address. There is at
    most one thread: no new lookup starts while it is waiting.

    Args:
        enter: called first on the thread, as in Worker.
    """

    def __init__(self, enter: Callable[[], None] | None = None) -> None:
        self._found: dict[str, tuple[str, ...]] = {}
        self._enter = enter
        self._asking = False
        self._answered = Condition()

    def resolve(self, names: Iterable[str], patience: float = RESOLVE_TIME) -> Mapping[str, str]:
        """Return one IPv4 address for each name that resolves. Blocks for up to `patience` seconds."""
        return {name: found[0] for name, found in self.addresses(names, patience).items() if ":" not in found[0]}

    def addresses(self, names: Iterable[str], patience: float = RESOLVE_TIME) -> Mapping[str, tuple[str, ...]]:
        """Return the IPv4 addresses of each name that resolves, or else its IPv6 ones. Waits up to `patience` s."""
        wanted = sorted(set(names))
        if wanted:
            with self._answered:
                if not self._asking:
                    self._asking = self._begin(wanted)
                self._answered.wait_for(lambda: not self._asking, patience)
        with self._answered:
            return {name: self._found[name] for name in wanted if name in self._found}

    def _begin(self, names: list[str]) -> bool:
        """Start the lookup thread. Return False if that fails; a later call tries again."""
        try:
            Thread(target=self._ask, args=(names,), name="corosync names", daemon=True).start()
        except RuntimeError:
            return False
        return True

    def _ask(self, names: list[str]) -> None:
        try:
            if self._enter is not None:
                self._enter()
            for name in names:
                found = _look_up(name, socket.AF_INET)
                # A name server's failure must not move a node that is known by an IPv4 address to IPv6.
                if not found and all(":" in address for address in self._found.get(name, ())):
                    found = _look_up(name, socket.AF_UNSPEC)
                if found:
                    with self._answered:
                        self._found[name] = tuple(a for a in found if ":" not in a) or found
        finally:
            with self._answered:
                self._asking = False
                self._answered.notify_all()


def _look_up(name: str, family: socket.AddressFamily) -> tuple[str, ...]:
    try:
        # Pass bytes: for a str, Python would import its IDNA codec long after the daemon became ready.
        found = socket.getaddrinfo(name.encode("utf-8", "surrogateescape"), None, family, socket.SOCK_STREAM)
    except OSError:
        return ()
    return tuple(dict.fromkeys(str(answer[4][0]) for answer in found))


def has_address(address: str) -> bool:
    """Return whether this machine has the address, or True if that is unknown. Sends no packets."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((address, 0))
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL
    return True
