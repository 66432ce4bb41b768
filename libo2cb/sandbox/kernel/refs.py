"""Region reference counts of a sandbox node. On a real kernel they are semaphores (libo2cb.kernel.o2cb.semaphores).

All sandbox nodes run on one machine and would share its semaphores. So each node has its own file, replaced by one
rename under a lock. The counts last for one boot: a file with another boot id is treated as empty.
"""

import fcntl
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from libo2cb.errors import BadSem

FILE = "refs.json"
LOCK = "refs.lock"


class SandboxRefs:
    """The reference counts of a node.

    Args:
        home: the node's directory.
    """

    def __init__(self, home: Path) -> None:
        self._kernel = home / "kernel"

    def count(self, region: str) -> int:
        """Return a region's reference count.

        Raises:
            BadSem: the file cannot be read.
        """
        return self._read().get(region.upper(), 0)

    def keep(self, region: str, count: int) -> None:
        """Set a region's reference count.

        Raises:
            BadSem: the file cannot be changed.
        """
        with self._changing():
            counts = self._read()
            counts.pop(region.upper(), None)
            if count:
                counts[region.upper()] = count
            aside = self._kernel / f"{FILE}.new"  # written only under the lock
            aside.write_text(json.dumps({"boot": self._boot(), "counts": counts}))
            aside.replace(self._kernel / FILE)

    def clear(self) -> None:
        """Discard all counts, as a power-off does."""
        (self._kernel / FILE).unlink(missing_ok=True)

    @contextmanager
    def _changing(self) -> Iterator[None]:
        try:
            lock = os.open(self._kernel / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX)
                yield
            finally:
                os.close(lock)
        except OSError as error:
            raise BadSem(f"the counts in {self._kernel / FILE}", says="cannot be changed") from error

    def _read(self) -> dict[str, int]:
        path = self._kernel / FILE
        try:
            plain = json.loads(path.read_bytes())
            counts = {str(region): int(count) for region, count in plain["counts"].items()}
            return counts if plain["boot"] == self._boot() else {}
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
            do = "power the node off and remove the file"
            raise BadSem(f"the counts in {path}", says="cannot be read", do=do) from error

    def _boot(self) -> str:
        return (self._kernel / "boot_id").read_text().strip()
