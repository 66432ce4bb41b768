"""Many disks on an array that takes its time. persist.py knows more commands, but starts too slowly for that."""

from pathlib import Path

from libo2cb.fence.scsi.tables import MULTIPATH
from tests.real.fence.storage import Storage
from tests.real.vm.lab import cache

_SOURCE = Path(__file__).with_suffix(".c")


def _built(*options):
    def build(directory):
        cache.run("gcc", "-O2", "-Wall", *options, "-o", str(directory / "slow_array"), str(_SOURCE))

    return cache.entry(f"slow-array-{cache.digest((_SOURCE.read_bytes(), *options))}", build) / "slow_array"


class SlowArray(Storage):
    """The disks of slow_array.c. They begin with the keys 1 and 2, and are reserved. Only n1 has the delays."""

    def __init__(self, directory, disks, release=None):
        super().__init__(directory, MULTIPATH, release, luns=0)
        self._tool = _built()
        self.sg_io = {"LD_PRELOAD": str(_built("-DPRELOAD", "-shared", "-fPIC")), "SLOW_ARRAY": str(directory)}
        """The environment in which the array also answers that ioctl."""
        self.files = [directory / f"lun{number:02}" for number in range(disks)]
        for file in self.files:
            file.write_bytes(bytes((2, 1, 1)).ljust(16, b"\0"))

    def tool(self, initiator, _agent=None):
        return f"{self._tool} {self.directory} {initiator}"

    def table(self, local, node="*", **options):
        return super().table(local, node, **{"devices": ",".join(map(str, self.files))} | options)

    def fencing(self, local, **options):
        """The section [fencing] for the daemons of n1 or n2."""
        tables = (self.table(local, f"n{number}", key=str(number), **options) for number in (1, 2))
        return f'kind = "agents"\ndelay = 0\n{"".join(tables)}'

    def registered(self):
        """For each disk, its keys."""
        return [{key for key, there in enumerate(file.read_bytes()) if key and there} for file in self.files]

    def delay(self, seconds):
        """From now on each command takes this long."""
        (self.directory / "n1.delay").write_text(f"{seconds * 1e6:.0f}\n")

    def silence(self, paths):
        """From now on only these paths of each disk do not answer. The kernel does not notice."""
        for old in self.directory.glob("n1.silent*"):
            old.unlink()
        for path in paths:
            (self.directory / f"n1.silent{path}").touch()

    def sent(self, argument=""):
        """The name of the device of each command so far that has this argument."""
        lines = (self.directory / "n1.sent").read_text().splitlines()
        return [Path(words[-1]).name for words in map(str.split, lines) if not argument or argument in words]
