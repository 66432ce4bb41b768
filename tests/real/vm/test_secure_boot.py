"""A node under real Secure Boot: UEFI firmware with Microsoft's keys, and Debian's signed shim, GRUB and kernel.

The key is enrolled through MokManager, as the advice says. test_package_safe_writes.py has the build by DKMS.
"""

import re
import shutil
import sys
import tarfile
import tempfile
import time
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import pytest

from tests.real.vm.lab import cache, kernel, qemu, safe_writes
from tests.real.vm.lab.parts import Init
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.support.stock_guests import typed
from tests.support.waiting import until

pytestmark = pytest.mark.apart
PASSWORD = "secret"  # noqa: S105 (of one enrolment in a guest)
SECONDS = 600
EFI = {
    "BOOT/BOOTX64.EFI": "usr/lib/shim/shimx64.efi.signed",
    "BOOT/mmx64.efi": "usr/lib/shim/mmx64.efi.signed",
    "BOOT/grubx64.efi": "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed",
}
MODULE = "/lib/modules/$(uname -r)/updates/dkms/ocfs2_safe_writes.ko"
INSTALL = f"""install -D {{0}}/mok.pub /var/lib/dkms/mok.pub; install -D {{0}}/module.ko {MODULE}
    mkdir -p /boot; touch /boot/vmlinuz-$(uname -r); dependencies=/lib/modules/$(uname -r)/modules.dep
    grep -q safe_writes $dependencies || echo updates/dkms/ocfs2_safe_writes.ko: >>$dependencies"""
AT_BOOT = """modprobe efivarfs; mount -t efivarfs none /sys/firmware/efi/efivars
    mount -t securityfs none /sys/kernel/security; mokutil --sb-state | grep 'SecureBoot enabled'"""


@dataclass(frozen=True)
class SecureBoot(Init):
    """The firmware's variables are kept in `home`, and outlast a boot."""

    home: Path

    @property
    def packages(self):
        return tuple(cache.lacking("mokutil"))

    def equip(self, _cluster, hardware):
        tree = cache.unpacked("ovmf", "shim-signed", "shim-helpers-amd64-signed", "grub-efi-amd64-signed")
        firmware, variables, partition = tree / "usr/share/OVMF", self.home / "variables", self.home / "partition"
        if not variables.exists():
            shutil.copy(firmware / "OVMF_VARS_4M.ms.fd", variables)
            fill_partition(partition, tree)
        devices = (
            *("-machine", "smm=on", "-global", "driver=cfi.pflash01,property=secure,value=on"),
            *("-drive", f"if=pflash,format=raw,readonly=on,file={firmware}/OVMF_CODE_4M.secboot.fd"),
            *("-drive", f"if=pflash,format=raw,file={variables}"),
            *("-drive", f"if=none,id=efi,snapshot=on,file=fat:{partition}", "-device", "ide-hd,drive=efi,bootindex=0"),
        )
        return replace(hardware, devices=devices, boot_loader=True)

    def prepare(self, cluster, number):
        typed(cluster, number, AT_BOOT)


def fill_partition(partition, tree):
    for folder in ("BOOT", "debian"):
        (partition / "EFI" / folder).mkdir(parents=True)
    for name, source in EFI.items():
        shutil.copy(tree / source, partition / "EFI" / name)
    linux = kernel.fetch()
    shutil.copy(linux.packed, partition / "vmlinuz")
    shutil.copy(kernel.initrd(linux), partition / "initrd")
    words = qemu.COMMAND_LINE + qemu.KERNEL_OPTIONS[qemu.accelerator()]
    (partition / "EFI/debian/grub.cfg").write_text(f"linux /vmlinuz {words}\ninitrd /initrd\nboot\n")


def signed_with_a_new_key(folder):
    """Return the command that installs the module, for which a key has been made as DKMS does it."""
    folder.mkdir()
    shutil.copy(safe_writes.module("qemu", ""), folder / "module.ko")
    key = "req -new -x509 -nodes -days 36500 -subj /CN=DKMS -newkey rsa:2048 -keyout mok.key -outform DER -out mok.pub"
    cache.run("openssl", *key.split(), cwd=folder)
    [sign] = safe_writes._headers("").glob("usr/lib/linux-kbuild-*/scripts/sign-file")
    cache.run(str(sign), "sha256", "mok.key", "mok.pub", "module.ko", cwd=folder)
    return INSTALL.format(folder)


def is_shown(machine, text):
    return machine.serial.exists() and text.encode() in machine.serial.read_bytes()


def enroll_at_the_console(cluster, home):
    home.mkdir()
    machine = qemu.QemuMachine(cluster._hardware(1), home)
    steps = (
        ("Press any key", ["spc"]),
        ("Enroll MOK", ["down", "ret"]),
        ("View key 0", ["down", "ret"]),
        ("Enroll the key", ["down", "ret"]),
        ("Password", [*PASSWORD, "ret"]),
        ("Reboot", ["ret"]),
    )
    try:
        for shown, keys in steps:
            until(shown, partial(is_shown, machine, shown), SECONDS, 0.2)
            for key in keys:
                time.sleep(0.5)  # as a person types
                machine.ask("send-key", {"keys": [{"type": "qcode", "data": key}]})
        until("the machine reboots", lambda: not machine.lives(), SECONDS)
    finally:
        machine.kill()


def test_the_advice_leads_to_a_working_node_and_a_new_key_is_noticed_before_the_reboot():
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder)
        rig = emulated("firmware", nodes=1, control="nobody", waives_modules=False, init=SecureBoot(home))
        install = signed_with_a_new_key(home / "first")
        with stock(rig) as cluster:
            cluster.configure(1)
            assert "Key was rejected" in typed(cluster, 1, f"{install}; insmod {MODULE}", fails=True)
            refusal = typed(cluster, 1, f"{sys.executable} -m libo2cb.volumes.safe_writes /dev/vda /mnt/0", fails=True)
            advice = re.search("`(mokutil --import .*?)`", refusal)[1]
            typed(cluster, 1, f"printf '{PASSWORD}\\n{PASSWORD}\\n' | {advice}")
            cluster.power_off(1)
            enroll_at_the_console(cluster, home / "console")

            cluster.rig = replace(cluster.rig, control="ours")
            cluster.power_on(1)
            typed(cluster, 1, f"{install}; insmod {MODULE}")
            cluster.mount_all()
            status = typed(cluster, 1, "cd /mnt/0; seq 50 | xargs touch; ours ocfs2_ctl status")
            assert re.search(r"running +n1 +\d+", status)
            assert "DEGRADED" not in status
            typed(cluster, 1, "dmesg | grep 'Lockdown: .*debugfs'", fails=True)
            typed(cluster, 1, "ours ocfs2_ctl report -o /out/report.tar.gz")
            with tarfile.open(cluster.guests[1].out / "report.tar.gz") as report:
                [waiters] = (name for name in report.getnames() if name.endswith("dlm-waiters.txt"))
                assert b"_waiters: Operation not permitted" in report.extractfile(waiters).read()

            status = typed(cluster, 1, f"{signed_with_a_new_key(home / 'second')}; ours ocfs2_ctl status")
            assert "whose key is not enrolled" in " ".join(status.split())
