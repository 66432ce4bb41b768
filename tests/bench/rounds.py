"""Round trips of a blocking client, alternating with the same round trips to a bare echo server."""

import socket
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from protocol import client
from protocol.framing import RECORD

TURNS = 15
"""The number of alternating turns for each of the two, so that load on the machine slows both equally."""

Round = Callable[[], object]


@dataclass(frozen=True, slots=True)
class Both:
    """The median seconds of a round trip for our server and for the floor, and our minimum."""

    ours: float
    floor: float
    least: float

    def figures(self, target: float | None = None) -> dict[str, Any]:
        """The figures for the report: round trips per second, and their ratio to the floor."""
        found = {
            "median_us": round(self.ours * 1e6, 1),
            "least_us": round(self.least * 1e6, 1),
            "rounds_per_second": round(1 / self.ours),
            "floor_median_us": round(self.floor * 1e6, 1),
            "floor_rounds_per_second": round(1 / self.floor),
            "ratio_to_floor": round(self.floor / self.ours, 3),
        }
        return found if target is None else {**found, "target": target}


def beside(ours: Round, floor: Round, rounds: int, turns: int = TURNS) -> Both:
    """Measure both in alternating turns, and return the median of each, excluding a warm-up turn."""
    found: dict[Round, list[float]] = {ours: [], floor: []}
    for turn in range(turns + 1):
        for work, seconds in found.items():
            for _ in range(rounds):
                began = time.perf_counter()
                work()
                if turn:
                    seconds.append(time.perf_counter() - began)
    return Both(statistics.median(found[ours]), statistics.median(found[floor]), min(found[ours]))


def connect(path: Path) -> socket.socket:
    """A connection to one of our servers."""
    sock = socket.socket(socket.AF_UNIX)
    sock.connect(str(path))
    return sock


def exchange(sock: socket.socket, record: bytes, answers: int = 1) -> bytes:
    """Send a record, and read and return this many records."""
    sock.sendall(record)
    answer = sock.recv(answers * RECORD)
    while len(answer) < answers * RECORD:
        more = sock.recv(answers * RECORD - len(answer))
        assert more, "the connection ended"
        answer += more
    return answer


def queries(daemon: Path, echo: Path) -> Both:
    """LISTCLUSTERS on one connection, which is answered by three records. The floor sends one record back."""
    record = client.encode(client.ListClusters())
    with connect(daemon) as ours, connect(echo) as bare:
        return beside(lambda: exchange(ours, record, 3), lambda: exchange(bare, record), 200)


def cycle(daemon: Path, uuid: str, device: str, service: str, codes: tuple[int, ...] = (0,)) -> Round:
    """MOUNT, MRESULT and UNMOUNT: two connections, three exchanges. A MOUNT's answer is one of these codes."""
    words: tuple[client.ClientMessage, ...] = (
        client.Mount("ocfs2", uuid, "demo", device, service),
        client.MountResult("ocfs2", uuid, 0, service),
        client.Unmount("ocfs2", uuid, service),
    )
    mount, result, unmount = map(client.encode, words)

    def request(sock: socket.socket, record: bytes, allowed: tuple[int, ...]) -> None:
        answer = client.parse(exchange(sock, record).rstrip(b"\0"))
        assert isinstance(answer, client.Status), answer
        assert answer.code in allowed, answer

    def work() -> None:
        with connect(daemon) as sock:
            request(sock, mount, codes)
            request(sock, result, (0,))
        with connect(daemon) as sock:
            request(sock, unmount, (0,))

    return work


def bare_cycle(echo: Path) -> Round:
    """The same two connections and three exchanges, with the echo server."""
    record = bytes(RECORD)

    def work() -> None:
        with connect(echo) as sock:
            exchange(sock, record)
            exchange(sock, record)
        with connect(echo) as sock:
            exchange(sock, record)

    return work
