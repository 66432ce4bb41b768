"""Finding the device of a lockspace, with the real helper on loop devices. tests/real/vm/test_copies.py has SCSI."""

import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest

from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.superblock import read_superblock
from ocfs2_controld.plugins.backing import reader
from tests.support.manual import ROOT

IMAGE = ROOT / "libo2cb/sandbox/volume.img"


@pytest.mark.skipif(not shutil.which("losetup"), reason="needs losetup")
def test_of_two_devices_with_one_uuid_the_one_in_use_is_found(tmp_path):
    with ExitStack() as stack:
        loops = []
        for name in ("original", "copy"):
            (tmp_path / name).write_bytes(IMAGE.read_bytes().ljust(1 << 20, b"\0"))
            done = subprocess.run(
                ["losetup", "-f", "--show", tmp_path / name], check=False, capture_output=True, text=True
            )
            if done.returncode:
                pytest.skip(f"no loop device here: {done.stderr}")
            loops.append(done.stdout.strip())
            stack.callback(subprocess.run, ["losetup", "-d", loops[-1]], check=True)
        kinds, uuid = tuple(block.in_sysfs(loop).name for loop in loops), read_superblock(IMAGE).uuid
        assert reader.devices_of(uuid, (), (), 60, kinds) == []
        stack.callback(os.close, os.open(loops[1], os.O_RDONLY | os.O_EXCL))
        assert reader.devices_of(uuid, (), (), 60, kinds) == [block.in_sysfs(loops[1])]


def test_a_device_that_fails_gets_no_answer(tmp_path):
    assert reader._run_helper(60, "identify", ["/dev/null", str(tmp_path / "gone")]) == {}


def test_a_lockspace_of_lvm_has_no_disks():
    assert reader.read("lvm_vg", (), (), 1) == ()
