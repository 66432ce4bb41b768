"""A daemon's ports connect to corosync at the same time, each from its own thread."""

import asyncio
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.engine.adapters import running_corosync

pytestmark = pytest.mark.slow
# libqb calls random() after it has chosen a handle's slot, and before it marks that as taken. A page fault does the
# same to a thread as this pause, but rarely.
SLOW_RANDOM = "#include <unistd.h>\nlong random(void) { static long next; usleep(20000); return ++next; }\n"
CONNECT = """
from concurrent.futures import ThreadPoolExecutor
from libo2cb.engine.corosync.cpg import Cpg
Cpg.open().finalize()
with ThreadPoolExecutor(4) as pool:
    print([each.local() for each in [*pool.map(lambda _: Cpg.open(), range(4))]])
"""


@pytest.mark.skipif(not shutil.which("gcc"), reason="gcc is not installed")
def test_connections_that_are_opened_at_once_all_stay_usable(tmp_path):
    shim = tmp_path / "slow_random.so"
    subprocess.run(("gcc", "-shared", "-fPIC", "-x", "c", "-", "-o", shim), input=SLOW_RANDOM, text=True, check=True)
    command = ("env", f"PYTHONPATH={Path.cwd()}", f"LD_PRELOAD={shim}", sys.executable, "-c", CONNECT)

    async def run():
        async with running_corosync(1) as engine:
            return engine.cluster.run(1, command)

    done = asyncio.run(run())
    assert done.stdout == "[1, 1, 1, 1]\n", done.stderr
