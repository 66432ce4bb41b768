"""The last step of docs/install.md, on two machines with systemd, our package and Debian's fence agents."""

import os
import subprocess
from contextlib import closing, suppress

import pytest

from tests.real.vm.guest import GuestDied
from tests.real.vm.pair import DISK, EQUIPMENT, PACKAGES, both, installed, run
from tests.real.vm.scsi.target import SG_PERSIST_SHIM, Target
from tests.real.vm.system import PATIENCE, System
from tests.real.vm.test_package import write
from tests.real.vm.test_routine import MKFS
from tests.real.vm.test_system import MOUNT, POINT, stays_mounted
from tests.unit.test_real_cluster import corosync_key, snippets, typed

pytestmark = pytest.mark.apart


def after_step_4():
    return {
        **EQUIPMENT,
        "/etc/udev/rules.d/70-shared.rules": f'KERNEL=="sda", SYMLINK+="{DISK.removeprefix("/dev/")}"\n',
        "/etc/corosync/authkey": corosync_key(),
        "/etc/corosync/corosync.conf": snippets("text corosync.conf")[0].replace("totem {", "totem {\ntoken: 10000"),
        "/etc/fstab": f"{DISK} {POINT} ocfs2 _netdev,nofail,x-systemd.requires=ocfs2-cluster.service 0 0\n",
    }


def test_the_disk_becomes_the_fence_device_and_a_fenced_node_returns_by_itself(vms):
    install, setup, replace, check = typed("fencing")
    [fence] = typed("fence now")
    # An emulated machine on a busy host can take longer than the default time-outs to start a daemon.
    patient = "".join(f"{key} = {PATIENCE}\n" for key in ("grace", "join_delay", "restart"))
    packages = installed("bookworm", "apt-get update", f"{install} -y --no-install-recommends")
    given = after_step_4()
    given["/etc/ocfs2/controld.toml"] = f"{(packages / 'etc/ocfs2/controld.toml').read_text()}[timeouts]\n{patient}"
    lun = vms.home / "lun"
    lun.touch()
    os.truncate(lun, 128 << 20)
    subprocess.run([*MKFS.split(), lun], check=True, capture_output=True, stdin=subprocess.DEVNULL)
    with (
        closing(Target(vms.home, [lun])) as target,
        System(vms, 1, packages=PACKAGES["bookworm"], attach=target.attach) as n1,
        System(vms, 2, packages=PACKAGES["bookworm"], attach=target.attach) as n2,
    ):
        pair = n1, n2
        for machine in pair:
            machine.boot(given, packages)
        for machine in pair:
            machine.until(f"sleep 2; systemctl is-active {MOUNT}")
            run(machine, f"{SG_PERSIST_SHIM}systemctl enable --now writer")
        with stays_mounted(n1):
            print(*both(pair, lambda machine: run(machine, f"{setup} --yes; {replace}")))
            both(pair, lambda machine: machine.until("sleep 2; ocfs2_ctl status"))
            print(*both(pair, lambda machine: run(machine, f"{check}; sync -f /")))

            print(run(n1, f"{fence} --yes-i-am-sure"))
            with suppress(GuestDied):
                n2.run(f"sleep {PATIENCE:.0f}", 2 * PATIENCE)
                pytest.fail("n2 does not reset")
            n2.crash()
            n2.forget_console()  # OCFS2 may panic when it loses its disk, before the daemon resets the node
            write(n1)

            n2.boot()
            write(n2, n1)
            n1.until("sleep 2; ocfs2_ctl status --strict")
