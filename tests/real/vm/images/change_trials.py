"""Runs in a guest: makes each change of changes.py, and finds out whether a power loss would have kept it.

The input is a job in JSON, and the last line of the output lists the rows that were lost.
"""

import hashlib
import json
import os
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.real.vm.images.changes import CHANGES, Change
from tests.real.vm.images.durability import POINT, Trials, prepare


def _view() -> dict[Path, tuple]:
    """All that a user would miss."""
    found = {}
    for path in POINT.rglob("*"):
        status = path.lstat()
        content = hashlib.sha256(path.read_bytes()).digest() if path.is_file() else b""
        attributes = {name: os.getxattr(path, name) for name in os.listxattr(path)}
        found[path] = status.st_mode, status.st_uid, status.st_nlink, content, attributes
    return found


@contextmanager
def _done_by_a_child(act: Callable[[], object]) -> Iterator[None]:
    """The child keeps its files open for as long as the context lasts, so that closing them cannot help."""
    (hears, says), (waits, ends) = os.pipe(), os.pipe()
    child = os.fork()
    if not child:
        try:
            os.close(ends)
            act()
            os.write(says, b"done")
            os.read(waits, 1)
        except BaseException:  # noqa: BLE001 (the child must never return into its parent's code)
            traceback.print_exc()
        finally:
            os._exit(0)
    os.close(says)
    try:
        assert os.read(hears, 4), "the change has failed"
        yield
    finally:
        for descriptor in (hears, waits, ends):
            os.close(descriptor)
        os.waitpid(child, 0)


class ChangeTrials(Trials):
    """Each begins on the same, empty filesystem."""

    def keeps_change(self, change: Change) -> bool:
        """Whether the stable blocks have all of it at the acknowledgement."""
        disk = self._disk
        with self._mounted(self._empty):
            prepare(change.place)
            change.before()
            os.sync()
            old = _view()
            Path("/proc/sys/vm/drop_caches").write_text("1")
            os.sync()
            disk.stable.update(disk.cache)
            disk.reorders = True
            with _done_by_a_child(change.act):
                blocks, disk.reorders = dict(disk.stable), False
            new = _view()
            change.after()
        assert new != old, "nothing has changed"
        with self._after_power_loss(blocks):
            return _view() == new


def main() -> None:
    """Try the rows of the job."""
    job = json.load(sys.stdin)
    names, lost = job.pop("rows"), []
    trials = ChangeTrials(**job)
    for name in names:
        print(name, flush=True)
        if not trials.keeps_change(CHANGES[name]):
            lost.append(name)
    print(json.dumps(lost))


if __name__ == "__main__":
    main()
