"""A FIFO without data stands in for a dead LUN. tests/real/vm/test_dead_lun.py has a real one."""

import asyncio
import os
import time
from pathlib import Path

import pytest

from libo2cb.command.common import Failure
from libo2cb.ctl.check.volumes import check_volumes, read_all
from libo2cb.ctl.setup import locate
from libo2cb.fence.scsi import topology
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks import block, silent_disks
from libo2cb.volumes import lvm


@pytest.fixture
def dead(tmp_path, monkeypatch):
    """Its path. The programs dd and lvm wait for it."""
    path = tmp_path / "dead"
    os.mkfifo(path)
    (tmp_path / "bin").mkdir()
    for name, script in {"dd": 'exec head -c 1 "${1#if=}"', "lvm": f"exec cat {path}"}.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setattr(block, "in_sysfs", Path)
    monkeypatch.setattr(silent_disks, "_hanging", {})
    monkeypatch.setattr(silent_disks, "READ_SECONDS", 0.2)
    monkeypatch.setattr(silent_disks, "SCAN_SECONDS", 0.2)
    with path.open("r+b", buffering=0):
        yield str(path)
    locate.name_silent_disks.cache_clear()


def test_a_silent_device_is_read_once_and_the_others_are_judged(dead, monkeypatch):
    assert silent_disks.among([dead]) == [dead]
    [child] = silent_disks._hanging.values()
    monkeypatch.setattr(silent_disks, "READ_SECONDS", 600)
    assert silent_disks.try_reads([dead, "/dev/zero", "/none"]) == {dead: None, "/dev/zero": True, "/none": False}
    assert list(silent_disks._hanging.values()) == [child]


def test_check_names_it(dead):
    lines = check_volumes(asyncio.run(read_all([dead])), [], [], driver="dlm", cluster="prod", nodes=2)
    assert [line.grade for line in lines if f"{dead} does not answer" in line.what] == ["note"]


def test_a_setup_names_it_once_and_waits_for_lvm_only_briefly(dead, monkeypatch, capsys):
    monkeypatch.setattr(locate.volumes, "block_devices", lambda: [dead])
    locate.name_silent_disks.cache_clear()
    assert locate.Storage().volumes == {}
    assert capsys.readouterr().err.count(f"{dead} does not answer") == 1
    with pytest.raises(Failure, match="LVM hangs on /dev/dead"):
        lvm.logical_volumes()
    began = time.monotonic()
    with pytest.raises(DeviceError):
        topology.shared_volumes(("lvm",), 120)
    assert time.monotonic() - began < 60
