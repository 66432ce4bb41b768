"""Test reads through the real helper process. Opening a named pipe hangs like a dead disk."""

import asyncio
import os
from contextlib import closing, suppress

import psutil
import pytest

from ocfs2_controld.plugins.health import disks
from ocfs2_controld.plugins.health.disks import DiskProber
from ocfs2_controld.plugins.health.problems import DiskProbe
from tests.support.waiting import eventually

FAILED = {DiskProbe(error="Is a directory"), DiskProbe(error="Invalid argument")}


def helpers():
    found = []
    for child in psutil.Process().children():
        try:
            found += [child] * (child.cmdline()[-1:] == [disks._COMMAND[-1]])
        except psutil.Error:
            continue
    return found


def play(scenario):
    async def run():
        with closing(DiskProber()) as prober:
            await scenario(prober)
        await eventually(lambda: not helpers())

    asyncio.run(run())


def test_disks_that_hang_delay_no_other_and_one_helper_serves_all(tmp_path):
    paths = {f"hung{n}": str(tmp_path / f"hung{n}") for n in range(3)}
    for path in paths.values():
        os.mkfifo(path)
    paths |= {"failing": str(tmp_path), "no file": str(tmp_path / "missing")}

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
            assert found["failing"] in FAILED
            assert found["no file"] == DiskProbe()
            (helper,) = helpers()
            assert {found[f"hung{n}"].pending for n in range(3)} < {thread.id for thread in helper.threads()}
            assert helper.num_fds() == 3, "a device is still open"
        assert helper.num_threads() <= len(paths) + 1

    play(scenario)


def test_an_error_ends_with_the_next_good_read_and_the_helper_with_the_last_disk(tmp_path):
    good = tmp_path / "good"
    good.write_bytes(bytes(4096))
    try:
        os.close(os.open(good, os.O_RDONLY | os.O_DIRECT))
    except OSError:
        pytest.skip("this file system has no O_DIRECT")

    async def scenario(prober):
        prober.probe({"disk": str(tmp_path)}, 0, 600)
        await eventually(lambda: prober.collect()["disk"] in FAILED)
        prober.probe({"disk": str(good)}, 1, 600)
        await eventually(lambda: prober.collect()["disk"] == DiskProbe())
        assert not helpers()[0].open_files()
        prober.probe({"disk": str(good)}, 2, 600)
        assert not prober._reading
        prober.probe({}, 3, 600)
        await eventually(lambda: not helpers())

    play(scenario)


@pytest.mark.parametrize("fault", ["kill", "suspend"])
def test_a_helper_that_dies_or_hangs_is_replaced(tmp_path, fault):
    async def scenario(prober):
        prober.probe({"first": str(tmp_path)}, 0, 1)
        await eventually(lambda: prober.collect()["first"] in FAILED)
        (helper,) = helpers()
        getattr(helper, fault)()
        clock = iter(range(1, 10**9, int(disks.HELPER_SECONDS) + 1))
        try:
            await eventually(lambda: fault == "kill" or helper.status() == psutil.STATUS_STOPPED)
            for _ in range(2):
                prober.collect()
                prober.probe({"second": str(tmp_path)}, next(clock), 1)
            await eventually(lambda: prober.collect()["second"] in FAILED)
        finally:
            with suppress(psutil.NoSuchProcess):
                helper.kill()

    play(scenario)
