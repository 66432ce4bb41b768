"""A Linux guest with ext4 saves files under the newest QEMU, while its nodes lose power.

Unlike the other writers here, it commits with forced writes (FUA). QEMU's SCSI disks offer them since 10.1.
"""

import re
from pathlib import Path

import pytest

from tests.real.vm.images.failover import entries, failover
from tests.real.vm.lab import cache, kernel

pytestmark = pytest.mark.apart
IMAGE, LOSSES = "/srv/vm/disk", 4
START = kernel.Start(
    Path(__file__).with_name("linux_guest.sh"), ("virtio_pci", "virtio_scsi", "sd_mod", "crc32c_generic", "ext4")
)


def qemu(form, mode, life):
    """The disk has the options that Proxmox VE gives one with discard=on."""
    tree, linux = cache.with_dependencies("sid", "qemu-system-x86", "qemu-utils"), kernel.fetch()
    return (
        f"{cache.qemu_in(tree)}"
        f" -kernel {kernel.image(linux)} -initrd {kernel.initrd(linux, START)} -accel tcg,tb-size=64 -m 160"
        f" -append 'console=ttyS0 quiet no_timer_check cryptomgr.notests tsc=reliable life={life}'"
        " -nodefaults -display none -serial stdio -device virtio-scsi-pci -device scsi-hd,drive=disk"
        f" -drive file={IMAGE},format={form},if=none,id=disk,cache={mode},aio=io_uring,discard=on,detect-zeroes=unmap"
    )


def files_lost(cluster, form, mode):
    """Yield, after each of the power losses, the fsynced files that the guest no longer has."""
    version = re.search(r"version (\d+)\.(\d+)", cluster.shell(f"{qemu(form, mode, 0)} --version"))
    assert tuple(map(int, version.groups())) >= (10, 1)
    cluster.shell(f"mkfs.ext4 -qF -b 4096 /run/new 128M; qemu-img convert -O {form} /run/new {IMAGE}; sync")
    saved, snapshot = set(), f"qemu-img convert -l snapshot.name=kept {IMAGE} /run/kept; md5sum /run/kept"
    for life in range(LOSSES + 1):
        if form == "qcow2" and life == 2:
            kept = cluster.shell(f"qemu-img snapshot -c kept {IMAGE}; {snapshot}")
        if form == "qcow2" and life == LOSSES:
            assert cluster.shell(snapshot) == kept
            cluster.shell(f"qemu-img check {IMAGE} || [ $? = 3 ]")  # leaked clusters are harmless
        console = cluster.begin(cluster.active, qemu(form, mode, life), "console")
        cluster.await_lines(console, "LISTED")
        assert entries(console, "FUA") == {"1" if mode == "writeback" else "0"}  # without a cache, QEMU forces all
        if life:
            lost = saved - entries(console, "HAS")
            print(f"QEMU {version[0]}, {form}, {mode}, loss {life}: {len(lost)} of {len(saved)} lost", flush=True)
            yield lost
        if life < LOSSES:
            cluster.await_lines(console, "SAVED", 20 + 3 * life)
            cluster.lose_power()
            saved |= entries(console, "SAVED")
            assert entries(console, "DISCARDS") - {"0"}


def test_the_defaults_keep_every_fsynced_file_through_four_power_losses():
    with failover() as cluster:
        assert list(files_lost(cluster, "qcow2", "writeback")) == [set()] * LOSSES


def test_a_raw_image_with_writethrough_loses_some():
    with failover() as cluster:
        assert any(files_lost(cluster, "raw", "writethrough")), "the kernel or QEMU may have been repaired"
