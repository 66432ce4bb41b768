"""Trees whose locks two nodes have cached, so that the last step of a lock recovery takes long, and a writer beside it.

The commands work in any guest. The functions that take a cluster are for those of stock.py.
"""

import re
import shlex
import sys
import time
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from typing import Final

from tests.real.vm.lab.parts import Init

PER_DIRECTORY: Final = 500
_CREATE: Final = f"""
import os, sys
for number in range(int(sys.argv[2]) // {PER_DIRECTORY}):
    os.makedirs(folder := f"{{sys.argv[1]}}/{{number}}")
    for name in range({PER_DIRECTORY}):
        os.close(os.open(f"{{folder}}/{{name}}", os.O_CREAT | os.O_WRONLY))
"""
_WRITER: Final = """
import os, sys, time
os.makedirs(sys.argv[1], exist_ok=True)
while not time.sleep(0.1):
    os.mknod(name := f"{sys.argv[1]}/{time.time()}")
    os.unlink(name)
    print(time.time(), flush=True)
"""
_KEEP_OPEN: Final = """
import glob, os, resource, signal, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (1 << 20, 1 << 20))
for name in glob.glob(f"{sys.argv[1]}/*/*"):
    os.open(name, os.O_RDONLY)
if not os.fork():
    signal.pause()
"""
_SLOW: Final = 1800
"""Seconds for a command on a whole tree."""


@dataclass(frozen=True)
class Roomy(Init):
    """A `Rig.init` with enough memory to keep a tree in the cache."""

    files: int = 0

    def equip(self, cluster, hardware):
        return replace(super().equip(cluster, hardware), memory=max(1500, self.files // 60))


def create_command(folder: str, files: int) -> str:
    """Make empty files."""
    return shlex.join((sys.executable, "-ISc", _CREATE, folder, str(files))) + f" && sync -f {folder}"


def walk_command(folder: str) -> str:
    """Look at every file, as a backup does. Several programs share the work, since each waits for the network."""
    return f"ls -d {folder}/* | xargs -P 8 -n 2 du -s >/dev/null"


def keep_open_command(folder: str) -> str:
    """Leave a process with all files open. No drop of the caches frees their locks, so the step stays long."""
    return f"setsid -w {shlex.join((sys.executable, '-ISc', _KEEP_OPEN, folder))} </dev/null >/dev/null 2>&1"


def share_tree(cluster, master: int, reader: int, folder: str, files: int) -> None:
    """One node creates the tree, and so masters its locks. Another reads it."""
    cluster.run(master, create_command(folder, files), _SLOW).check()
    cluster.run(reader, walk_command(folder), _SLOW).check()


def recoveries(cluster, number: int) -> list[float]:
    """The seconds of each lock recovery that this node's kernel has finished."""
    lines = cluster.guests[number].messages(r"dlm_recover \d+ generation \d+ done")
    return [int(line.split()[-2]) / 1000 for line in lines]


class Writer:
    """A program that creates and deletes a file ten times a second. Each file takes new locks."""

    def __init__(self, cluster, number: int, folder: str) -> None:
        self._output: Path = cluster.begin(number, shlex.join((sys.executable, "-ISc", _WRITER, folder)), "writer")
        cluster.until(f"n{number} writes", lambda: self._output.exists() and len(self._times()) > 2)

    def _times(self) -> list[float]:
        return [float(line) for line in re.findall(r"(?m)^([\d.]+)\n", self._output.read_text())]

    def has_written_since(self, moment: float) -> bool:
        return self._times()[-1] > moment

    def longest_pause(self, since: float) -> float:
        """From that time of day until now."""
        times = [since, *(at for at in self._times() if at > since), time.time()]
        return max(later - earlier for earlier, later in pairwise(times))
