"""Test reads through the real helper process. Opening a named pipe hangs like a dead disk.

Opening a socket fails with ENXIO, like a disk that is gone.
"""

import asyncio
import errno
import os
import stat
from contextlib import closing, suppress

import psutil
import pytest

from ocfs2_controld.plugins.health import disks
from ocfs2_controld.plugins.health.disks import DiskProber
from ocfs2_controld.plugins.health.problems import DiskProbe
from tests.support.waiting import eventually

FAILED = DiskProbe(error="No such device or address")


@pytest.fixture
def gone(tmp_path):
    os.mknod(tmp_path / "gone", stat.S_IFSOCK | 0o600)
    return str(tmp_path / "gone")


def helpers():
    found = []
    for child in psutil.Process().children():
        try:
            found += [child] if child.cmdline()[-1:] == [disks._COMMAND[-1]] else []
        except psutil.Error:
            continue
    return found


def play(scenario):
    async def run():
        with closing(DiskProber()) as prober:
            await scenario(prober)
        await eventually(lambda: not helpers())

    asyncio.run(run())


def test_disks_that_hang_delay_no_other_and_one_helper_serves_all(tmp_path, gone):
    paths = {f"hung{n}": str(tmp_path / f"hung{n}") for n in range(3)}
    for path in paths.values():
        os.mkfifo(path)
    paths |= {"failing": gone, "no file": str(tmp_path / "missing"), "invalid": str(tmp_path)}

    async def scenario(prober):
        for now in (0, 1, 2):
            prober.probe(paths, now, 0.5)
            await eventually(
                lambda: (
                    prober.collect()
                    and sum(bool(x.thread) for x in prober._reading.values()) == len(prober._reading) == 3
                )
            )
            found = prober.collect()
            assert found["failing"] == FAILED
            assert found["no file"] == found["invalid"] == DiskProbe()
            (helper,) = helpers()
            assert {found[f"hung{n}"].pending for n in range(3)} < {thread.id for thread in helper.threads()}
            assert helper.num_fds() == 3, "a device is still open"
        assert helper.num_threads() <= len(paths) + 1

    play(scenario)


def test_an_error_ends_with_the_next_good_read_and_the_helper_with_the_last_disk(tmp_path, gone):
    good = tmp_path / "good"
    good.write_bytes(bytes(4096))
    try:
        os.close(os.open(good, os.O_RDONLY | os.O_DIRECT))
    except OSError:
        pytest.skip("this file system has no O_DIRECT")

    async def scenario(prober):
        prober.probe({"disk": gone}, 0, 600)
        await eventually(lambda: prober.collect()["disk"] == FAILED)
        prober.probe({"disk": str(good)}, 1, 600)
        await eventually(lambda: prober.collect()["disk"] == DiskProbe())
        assert not helpers()[0].open_files()
        prober.probe({"disk": str(good)}, 2, 600)
        assert not prober._reading
        prober.probe({}, 3, 600)
        await eventually(lambda: not helpers())

    play(scenario)


@pytest.mark.parametrize("fault", ["kill", "suspend"])
def test_a_helper_that_dies_or_hangs_is_replaced(gone, fault):
    async def scenario(prober):
        prober.probe({"first": gone}, 0, 1)
        await eventually(lambda: prober.collect()["first"] == FAILED)
        (helper,) = helpers()
        getattr(helper, fault)()
        clock = iter(range(1, 10**9, int(disks.HELPER_SECONDS) + 1))
        try:
            await eventually(lambda: fault == "kill" or helper.status() == psutil.STATUS_STOPPED)
            for _ in range(2):
                prober.collect()
                prober.probe({"second": gone}, next(clock), 1)
            await eventually(lambda: prober.collect()["second"] == FAILED)
        finally:
            with suppress(psutil.NoSuchProcess):
                helper.kill()

    play(scenario)


@pytest.mark.parametrize("name", ["EACCES", "EPERM", "EINVAL", "EBUSY", "ENOMEM", "EIO", "ENOLINK"])
def test_only_an_error_of_the_disk_counts_against_it(name):
    prober, disk = DiskProber(), disks._Disk(serial=1)
    prober._disks["disk"] = prober._reading[1] = disk
    prober._record(b"1 ended %d" % getattr(errno, name))
    found = prober.collect()["disk"]
    assert (bool(found.error), found.failed, found.succeeded) == (
        (True, 1, 0) if name in ("EIO", "ENOLINK") else (False, 0, 0)
    )
