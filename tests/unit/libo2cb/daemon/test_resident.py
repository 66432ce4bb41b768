"""A daemon needs neither swap nor the system disk. tests/real/vm/scsi/test_system_disk.py takes both away."""

import os
import shutil
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

_LOCKED = """
import asyncio, ctypes, re, threading
from libo2cb.daemon.resident import Residence
from libo2cb.events import Event, Log

def mappings():
    for text in re.split(r"(?m)^(?=[0-9a-f]+-)", open("/proc/self/smaps").read())[1:]:
        size, resident = (int(re.search(rf"(?m)^{name}: *(\\d+)", text)[1]) for name in ("Size", "Rss"))
        yield text.partition("\\n")[0], size, resident, " lo" in text.partition("VmFlags:")[2]

def absent():
    return [name for name, size, resident, _ in mappings() if " r" in name and "p " in name and "/" in name
            and resident < size]

async def main():
    residence = Residence(wanted=True)
    if not residence.is_locked:
        raise SystemExit(77)
    import sqlite3
    assert absent(), "the library was read in at once"
    residence.observe(Log(Event.READY, "info", ()))
    async with asyncio.timeout(30):
        while absent():
            await asyncio.sleep(0.01)
    assert not [name for name, _, resident, locked in mappings() if resident and not locked and "[v" not in name]
    before = sum(resident for _, _, resident, _ in mappings())
    for _ in range(50):
        threading.Thread(target=threading.Event().wait, daemon=True).start()
    assert sum(resident for _, _, resident, _ in mappings()) - before < 50 * 200, "threads keep their whole stacks"

asyncio.run(main())
"""

_WITH_AN_ALLOWANCE = """
import os, resource, threading
from libo2cb.daemon.resident import Residence
limit = resource.getrlimit(resource.RLIMIT_MEMLOCK)[1]
resource.setrlimit(resource.RLIMIT_MEMLOCK, (limit, limit))
if os.geteuid() == 0:
    os.setuid(65534)
assert not Residence(wanted=True).is_locked
assert resource.getrlimit(resource.RLIMIT_MEMLOCK) == (limit, limit)
for _ in range(50):
    threading.Thread(target=threading.Event().wait, daemon=True).start()
"""

# The kernel keeps an exec waiting while somebody has a lease on the program, as a disk without paths would.
_SLOW_PROGRAM = """
import fcntl, os, signal, subprocess, sys, threading
from libo2cb.daemon.resident import Residence
Residence(wanted=True)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
lease = os.open(sys.argv[1], os.O_RDONLY)
fcntl.fcntl(lease, fcntl.F_SETLEASE, fcntl.F_WRLCK)
thread = threading.Thread(target=subprocess.run, args=([sys.argv[1]],))
thread.start()
signal.sigwait([signal.SIGIO])
assert fcntl.fcntl(lease, fcntl.F_GETLEASE) == fcntl.F_RDLCK
# This fails if the kernel has taken the lease away, for which this thread must have stood still for 45 s.
assert "BREAKING" in "".join(line for line in open("/proc/locks") if f" {os.getpid()} " in line)
fcntl.fcntl(lease, fcntl.F_SETLEASE, fcntl.F_UNLCK)
thread.join()
"""


def run(program, *arguments):
    command = [sys.executable, "-c", program, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    if done.returncode == 77:
        pytest.skip("this process may not lock its memory")
    assert done.returncode == 0, done.stderr


def test_all_memory_and_later_libraries_are_locked_but_no_unused_stack():
    run(_LOCKED)


def test_without_the_privilege_nothing_is_locked_and_threads_start():
    run(_WITH_AN_ALLOWANCE)


def test_a_program_that_cannot_be_read_yet_stops_no_other_thread(tmp_path):
    run(_SLOW_PROGRAM, os.fspath(shutil.copy(shutil.which("true"), tmp_path)))
