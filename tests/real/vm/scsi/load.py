"""Programs that keep a node's connection to the storage full of large direct writes, as busy guests do."""

from typing import Final

from tests.real.vm.lab.stock import StockCluster

_WRITE: Final = "dd if=/dev/zero of=/mnt/0/load{} bs=1M count=16 status=none"
_WRITERS: Final = range(4)


class Load:
    """Starts them on a node. They overwrite their files, so they need no lock and go on during a fence."""

    def __init__(self, cluster: StockCluster, number: int) -> None:
        self._cluster = cluster
        cluster.run(number, " && ".join(f"{_WRITE.format(n)} conv=fsync" for n in _WRITERS)).check()
        loop = f"sh -c 'while {_WRITE} oflag=direct conv=notrunc; do echo written; done'"
        self._logs = [cluster.begin(number, loop.format(n), f"load{n}") for n in _WRITERS]
        self.goes_on()

    def _rounds(self) -> list[int]:
        outputs = [log.read_text() if log.exists() else "" for log in self._logs]
        assert not any("dd:" in output for output in outputs), outputs
        return [output.count("written") for output in outputs]

    def goes_on(self) -> None:
        """Wait until each has begun and completed another round. Fails if a write does."""
        before = self._rounds()
        self._cluster.until(
            "the load goes on", lambda: all(new > old + 1 for old, new in zip(before, self._rounds(), strict=True))
        )
