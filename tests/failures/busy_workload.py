"""What runs on the busy site beside the usual jobs: large writes, a full page cache, and two databases."""

import shlex
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.failures.images import AS_ON_PROXMOX
from tests.failures.workload import Job, Workload
from tests.real.vm.images import database_client
from tests.real.vm.images.database_client import POSTGRES
from tests.real.vm.images.failover import entries, mariadb_server
from tests.real.vm.images.image import whole_lines
from tests.real.vm.lab import cache
from tests.real.vm.lab.guest import Guest
from tests.support.waiting import until

LOAD: Final = "load"
_DD: Final = "dd if=/dev/zero of=$file bs=1M status=none conv=notrunc"
_LOADS: Final = {
    "direct1": f"{_DD} count=8 oflag=direct",
    "direct2": f"{_DD} count=8 oflag=direct",
    # The file is twice the dirty limit. A flush can follow its writer to its end, so a larger one would seem to hang.
    "buffered": f"{_DD} count=16 seek=$((step % 4 * 16))",
}
_REST_FLAG: Final = "/out/rest"
"""The host can set it without a command, which a paused or dying guest would not answer."""
_REST: Final = f"while [ -e {_REST_FLAG} ]; do sleep 1; done"
_DATABASES: Final = ("postgres", "mariadb")


def packages() -> tuple[str, ...]:
    """What the guests need."""
    return tuple(cache.lacking("postgresql", "python3-psycopg2", "python3-pymysql"))


def _serve(database: str, folder: str) -> str:
    """The script that runs a server, and its client until that is killed."""
    if database == "postgres":
        server = f"{POSTGRES}/postgres -D {folder} -k /run/db -h ''"
        server, stop = f"rm -f {folder}/postmaster.pid; {server}", "INT"
    else:
        server, stop = f"{mariadb_server(folder)} --socket=/run/db/socket --skip-grant-tables", "TERM"
    return f"""
        echo BEGUN $(date +%s%N); cd /; chmod 1777 /dev/shm; install -d -o nobody /run/db
        {server} &>>/out/{database}.output &
        /usr/bin/python3 -B {database_client.__file__} {database} 1
        kill -{stop} $!; wait
    """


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
    """Each database runs on the node that has its flock on the volume, so only a recovery of the DLM moves it.

    MariaDB's defaults, raw images and cache=none all lose writes without the module ocfs2_safe_writes.
    """

    def __init__(self, point: str, rest: int) -> None:
        super().__init__([point], rest, AS_ON_PROXMOX)
        self._point = point
        self._ledgers: dict[str, list[Path]] = {database: [] for database in _DATABASES}
        self._lost: set[str] = set()
        self._rests = 0
        self._rest_lock = threading.Lock()

    @property
    def commits(self) -> int:
        return sum(map(self._commits, _DATABASES))

    def _commits(self, database: str) -> int:
        return sum(len(entries(ledger, "SAVED")) for ledger in self._ledgers[database])

    def prepare(self, guest: Guest) -> None:
        super().prepare(guest)
        postgres, mariadb = (f"{self._point}/{database}" for database in _DATABASES)
        script = f"""
            set -e; chmod 1777 /dev/shm; cd /
            touch {postgres}.lock {mariadb}.lock; install -d -o nobody -m 700 {postgres} {mariadb}
            {POSTGRES}/initdb -kN --no-locale {postgres}
            echo 'create database mysql;' | {mariadb_server(mariadb)} --bootstrap; sync
        """
        guest.run(script, seconds=600).check()

    def begin(self, guest: Guest) -> list[Job]:
        jobs = super().begin(guest)
        script = "touch /run/load\n"
        for name, write in _LOADS.items():
            job = Job(guest, self._point, LOAD, guest.out / f"job{next(self._tags)}")
            loop = f"while [ -e /run/load ] && {write}; do echo C $((++step)); {_REST}; done"
            file = f"{self._point}/{guest.name}.{name}"
            script += f"file={file} bash -c {shlex.quote(loop)} load >/out/{job.log.name} 2>&1 </dev/null &\n"
            self.jobs.append(job)
            jobs.append(job)
        guest.run(script).check()
        self._stand_by(guest)
        return jobs

    def _stand_by(self, guest: Guest) -> None:
        for database, ledgers in self._ledgers.items():
            ledger, folder = guest.out / f"commits{next(self._tags)}", f"{self._point}/{database}"
            ledgers.append(ledger)
            command = shlex.join(("flock", f"{folder}.lock", "bash", "-c", _serve(database, folder)))
            guest.run(f"{command} >/out/{ledger.name} 2>/out/{ledger.name}.errors </dev/null &").check()

    def end(self, guest: Guest, seconds: float) -> None:
        guest.run(f"rm -f /run/load {_REST_FLAG}").check()
        super().end(guest, seconds)
        # The brackets keep each pattern from matching this script.
        script = """
            while pgrep -r R,S,D -f 'load[ ]\\]|BEGU[N]'; do
              pkill -x flock; pkill -f 'database_clien[t].py [a-z]* 1$'; sleep 1
            done
        """
        guest.run(script, seconds=seconds).check()

    @contextmanager
    def resting(self) -> Iterator[bool]:
        self._count_rests(1)
        try:
            yield True
        finally:
            self._count_rests(-1)

    def _count_rests(self, change: int) -> None:
        """Several checks can ask for a rest at once."""
        with self._rest_lock:
            self._rests += change
            for guest in {job.guest for job in self.jobs if job.kind == LOAD and job.guest.machine.lives()}:
                flag = guest.out / Path(_REST_FLAG).name
                if self._rests:
                    flag.touch()
                else:
                    flag.unlink(missing_ok=True)

    def lost_commits(self, reader: Guest, seconds: float, *, again: bool = False) -> int:
        """Wait until each database commits again, wherever it runs. With `again`, first start them on the reader.

        The large writers rest meanwhile. After a crash PostgreSQL fsyncs a thousand files, each behind their writes.
        """
        if again:
            self._stand_by(reader)
        with self.resting():
            for database, before in [(it, self._commits(it)) for it in _DATABASES]:
                until(
                    f"{database} commits", lambda it=database, had=before: self._commits(it) > had + 1, seconds, step=1
                )
        new = set().union(*map(lost_commits, self._ledgers.values())) - self._lost
        self._lost |= new
        return len(new)
