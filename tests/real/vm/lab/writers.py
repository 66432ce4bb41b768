"""Writers on a shared volume (writer.c). Their fsynced files are recorded on the host, which outlives their node."""

import shlex
from pathlib import Path

from tests.real.vm.lab import cache
from tests.real.vm.lab.corosync import Cluster


class Writers:
    """At most one on each node.

    Args:
        cluster: where.
        volume: on which they write.
        rest: milliseconds between two files of a writer.
    """

    def __init__(self, cluster: Cluster, volume: int = 0, rest: int = 150) -> None:
        self._cluster = cluster
        self._volume = volume
        self._rest = rest
        self._command = shlex.join(
            (str(cache.program(Path(__file__).with_name("writer.c"))), cluster.disks[volume].point)
        )
        self._logs: list[Path] = []
        self._at: dict[int, Path] = {}
        self._checked: set[str] = set()

    def begin(self, *numbers: int) -> None:
        """Start one on these nodes, or on all that are on, and see them write."""
        for number in numbers or self._cluster.on:
            tag = f"writer{self._volume}-{len(self._logs)}"
            # A guest has one processor: a daemon that starts would take it away from the writer.
            self._at[number] = self._cluster.begin(number, f"nice -n -15 {self._command} {tag} {self._rest}", tag)
            self._logs.append(self._at[number])
        self.go_on(*numbers)

    def rounds(self, number: int) -> list[float]:
        """The seconds that each file has taken a node's writer."""
        return [float(words[2]) for words in _complete_lines(self._at[number]) if words[0] == "F"]

    def go_on(self, *numbers: int, files: int = 4) -> None:
        """Wait until the writers on these nodes, or on all running ones, have written this many more files."""
        wanted = {number: len(self.rounds(number)) + files for number in numbers or self._cluster.on}
        self._cluster.until(
            f"the writers of {list(wanted)} continue", lambda: all(len(self.rounds(it)) >= wanted[it] for it in wanted)
        )

    def cut_off(self, number: int) -> None:
        """A node that is off now had lost the disk, so its writer may have ended with an error. Its files count."""
        log = self._at.pop(number)
        log.write_text("".join(line for line in log.read_text().splitlines(keepends=True) if line[:2] != "E "))

    def end(self) -> None:
        """Let all finish their file, and end."""
        cluster = self._cluster
        logs = {it: log for it, log in self._at.items() if it in cluster.on and log.parent == cluster.guests[it].out}
        cluster.each(lambda number: cluster.run(number, "pkill -x writer"), logs)
        cluster.until("the writers end", lambda: all(["END"] in _complete_lines(log) for log in logs.values()))
        self._at.clear()

    def check(self, number: int, *, again: bool = False) -> int:
        """Fail unless a node reads each fsynced file as it was written: those not yet checked, or all. How many."""
        files = {words[1] for log in self._logs for words in _complete_lines(log) if words[0] == "F"}
        due = files if again else files - self._checked
        self._cluster.guests[number].run(self._command, text="\n".join(sorted(due)), seconds=900).check()
        self._checked = files
        return len(due)


def _complete_lines(log: Path) -> list[list[str]]:
    """The complete lines of a writer, which must have had no error."""
    lines = log.read_text().split("\n")[:-1] if log.exists() else []
    assert all(line.startswith(("F ", "END")) for line in lines), f"{log}: {lines[-1]}"
    return [line.split() for line in lines]
