"""Two nodes with a volume made by `setup volume`. The active one loses power, and the other goes on."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from tests.real.vm.images.image import SECONDS, whole_lines
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.stock import Rig, StockCluster, stock


class Failover(StockCluster):
    """The volume is on /srv/vm."""

    active = 1

    def _hardware(self, number: int) -> Hardware:
        return replace(super()._hardware(number), memory=1024)

    def shell(self, command: str) -> str:
        """The output of a command that has to succeed on the active node."""
        return self.run(self.active, f"set -e; {command}", SECONDS).check()

    def await_lines(self, output: Path, word: str, count: int = 1) -> None:
        """Wait until a program has printed so many lines that begin with this word. It prints FAILED if it gives up."""

        def has_them() -> bool:
            lines = whole_lines(output)
            enough = sum(line.startswith(word) for line in lines) >= count
            assert enough or "FAILED" not in lines, lines[-20:]
            return enough

        self.until(f"{output.name} has {count} times {word}", has_them, SECONDS)

    def lose_power(self, *, returns: bool = True) -> None:
        """Cut the active node's power. Once it has been recovered, it may come back as the standby."""
        node, self.active = self.active, 3 - self.active
        self.power_off(node)
        self.replayed(node, sum(life.name == self.guests[node].name for life in self.lives))
        if returns:
            self.power_on(node)
            set_up_volume(self, node, "/dev/vda", "/srv/vm")


@contextmanager
def failover(*packages: str) -> Iterator[Failover]:
    """Both nodes have mounted, and have these packages."""
    lacking = tuple(cache.lacking(*packages)) if packages else ()
    with stock(Rig(2, 0, 1, 2100, kind="uml", suite=uml.FASTEST, packages=lacking), Failover) as cluster:
        set_up_volume(cluster, 1, "/dev/vda", "/srv/vm", "--format")
        set_up_volume(cluster, 2, "/dev/vda", "/srv/vm")
        yield cluster


def entries(output: Path, word: str) -> set[str]:
    """The rest of each line that begins with this word."""
    return {line.removeprefix(word).strip() for line in whole_lines(output) if line.startswith(word)}


def mariadb_server(folder: str, *settings: str) -> str:
    """The command for Debian 13's MariaDB, with its defaults except for these settings."""
    tree = cache.with_dependencies("trixie", "mariadb-server", "mariadb-client")
    server = f"{cache.command_in(tree, '../sbin/mariadbd')} --no-defaults --user=root --basedir={tree}/usr"
    # By default it reserves 8 TiB of addresses, which User-Mode Linux 6.12 lacks. The pool itself has this size anyway.
    server += " --innodb-buffer-pool-size-max=128M"
    return server + "".join(f" --{it}" for it in ("skip-networking", f"datadir={folder}", *settings))
