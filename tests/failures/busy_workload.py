"""What runs on the busy site beside the usual jobs: large writes, a full page cache, and a database."""

import shlex
from pathlib import Path
from typing import Final

from tests.failures.workload import Job, Workload
from tests.real.vm.images import database_client
from tests.real.vm.images.database_client import POSTGRES
from tests.real.vm.images.failover import entries
from tests.real.vm.images.image import Qemu, whole_lines
from tests.real.vm.lab import cache
from tests.real.vm.lab.guest import Guest
from tests.support.waiting import until

LOAD: Final = "load"
QEMU: Final = Qemu(suite="trixie", forces=True)
"""QEMU 10, the first to pass a guest's forced writes on."""
_DD: Final = "dd if=/dev/zero of=$file bs=1M status=none conv=notrunc"
_LOADS: Final = {
    "direct1": f"{_DD} count=8 oflag=direct",
    "direct2": f"{_DD} count=8 oflag=direct",
    # The file is twice the dirty limit. A flush can follow its writer to its end, so a larger one would seem to hang.
    "buffered": f"{_DD} count=16 seek=$((step % 4 * 16))",
}
_SERVE: Final = f"""
    echo BEGUN $(date +%s%N); cd /; chmod 1777 /dev/shm; install -d -o nobody /run/db; rm -f $0/db/postmaster.pid
    # After a crash it would fsync a thousand files, and under this load each takes seconds.
    {POSTGRES}/postgres -D $0/db -k /run/db -h '' -c recovery_init_sync_method=syncfs &>>/out/postgres.output &
    /usr/bin/python3 -B {database_client.__file__} postgres 1
    kill -INT $!; wait
"""


def packages() -> tuple[str, ...]:
    """What the guests need."""
    return tuple(cache.lacking("postgresql", "python3-psycopg2"))


def lost_commits(ledgers: list[Path]) -> set[str]:
    """The rows that a client saw committed, and that a later server did not have."""
    begun = sorted((int(*entries(it, "BEGUN")), it) for it in ledgers if entries(it, "BEGUN"))
    saved: set[str] = set()
    lost: set[str] = set()
    for _, ledger in begun:
        if "LISTED" in whole_lines(ledger):
            lost |= saved - entries(ledger, "HAS")
        saved |= entries(ledger, "SAVED")
    return lost


class BusyWorkload(Workload):
    """PostgreSQL runs on the node that has a flock on the volume, so only a recovery of the DLM moves it."""

    def __init__(self, point: str, rest: int) -> None:
        super().__init__([point], rest, QEMU)
        self._point = point
        self._ledgers: list[Path] = []
        self._lost: set[str] = set()

    @property
    def commits(self) -> int:
        return sum(len(entries(ledger, "SAVED")) for ledger in self._ledgers)

    def prepare(self, guest: Guest) -> None:
        super().prepare(guest)
        folder = f"{self._point}/db"
        script = f"touch {folder}.lock; install -d -o nobody -m 700 {folder}; chmod 1777 /dev/shm; cd /"
        guest.run(f"set -e; {script}; {POSTGRES}/initdb -kN --no-locale {folder}; sync", seconds=600).check()

    def begin(self, guest: Guest) -> list[Job]:
        jobs = super().begin(guest)
        script = "touch /run/load\n"
        for name, write in _LOADS.items():
            job = Job(guest, self._point, LOAD, guest.out / f"job{next(self._tags)}")
            loop = f"while [ -e /run/load ] && {write}; do echo C $((++step)); done"
            file = f"{self._point}/{guest.name}.{name}"
            script += f"file={file} bash -c {shlex.quote(loop)} load >/out/{job.log.name} 2>&1 </dev/null &\n"
            self.jobs.append(job)
            jobs.append(job)
        guest.run(script).check()
        self._stand_by(guest)
        return jobs

    def _stand_by(self, guest: Guest) -> Path:
        ledger = guest.out / f"commits{next(self._tags)}"
        self._ledgers.append(ledger)
        command = shlex.join(("flock", f"{self._point}/db.lock", "bash", "-c", _SERVE, self._point))
        guest.run(f"{command} >/out/{ledger.name} 2>/out/{ledger.name}.errors </dev/null &").check()
        return ledger

    def end(self, guest: Guest, seconds: float) -> None:
        guest.run("rm -f /run/load").check()
        super().end(guest, seconds)
        # The brackets keep each pattern from matching this script.
        script = """
            while pgrep -r R,S,D -f 'load[ ]\\]|BEGU[N]'; do
              pkill -x flock; pkill -f 'database_clien[t].py postgres 1$'; sleep 1
            done
        """
        guest.run(script, seconds=seconds).check()

    def lost_commits(self, reader: Guest, seconds: float, *, again: bool = False) -> int:
        """Wait until the database commits again, wherever it runs. With `again`, first start it on the reader."""
        if again:
            self._stand_by(reader)
        before = self.commits
        until("the database commits", lambda: self.commits > before + 1, seconds, step=1)
        new = lost_commits(self._ledgers) - self._lost
        self._lost |= new
        return len(new)
