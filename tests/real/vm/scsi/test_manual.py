"""The three commands of docs/install.md, on two machines with systemd and our package.

The tests share one boot and run in order. The first command runs in a chroot, whose result both machines boot with:
an emulated processor would take minutes for it.
"""

import os
from contextlib import closing, suppress

import pytest

from tests.real.vm.lab import pair as machines
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.pair import DISK, EQUIPMENT, both, run
from tests.real.vm.lab.system import PATIENCE, System
from tests.real.vm.scsi.target import SG_PERSIST_SHIM, Target
from tests.support.manual import corosync_key, snippets, typed
from tests.support.systemd_guests import POINT, stays_mounted, write

pytestmark = pytest.mark.apart
PACKAGES = (*machines.PACKAGES["bookworm"], "sg3-utils", "gfs2-utils")
SECOND_DISK = "/dev/disk/by-id/wwn-0x5001"
LINKS = "".join(
    f'KERNEL=="sd?", KERNELS=="*:0:{lun}:0", SYMLINK+="{name.removeprefix("/dev/")}"\n'
    for lun, name in enumerate((DISK, SECOND_DISK))
)


@pytest.fixture(scope="module")
def pair(vms):
    """Both machines, with corosync running and the package installed."""
    [command] = typed("install")
    tree = machines.installed(
        "bookworm", packages=PACKAGES, install=f"{command} -y -o Dpkg::Options::=--force-unsafe-io"
    )
    # An emulated machine on a busy host can take longer than the default time-outs to start a daemon.
    patient = "".join(f"{key} = {PATIENCE}\n" for key in ("grace", "join_delay", "restart", "join"))
    given = {
        **EQUIPMENT,
        "/etc/ocfs2/controld.toml": f"{(tree / 'etc/ocfs2/controld.toml').read_text()}[timeouts]\n{patient}",
        "/etc/udev/rules.d/70-shared.rules": LINKS,
        "/etc/corosync/authkey": corosync_key(),
        "/etc/corosync/corosync.conf": snippets("text corosync.conf")[0].replace("totem {", "totem {\ntoken: 10000"),
    }
    luns = [vms.home / "lun1", vms.home / "lun2"]
    for lun in luns:
        lun.touch()
        os.truncate(lun, 128 << 20)
    with (
        closing(Target(vms.home, luns)) as target,
        System(vms, 1, packages=PACKAGES, attach=target.attach) as n1,
        System(vms, 2, packages=PACKAGES, attach=target.attach) as n2,
    ):
        for machine in (n1, n2):
            machine.boot(given, tree)
        for machine in (n1, n2):
            machine.until("sleep 5; systemctl is-active ocfs2_controld")
            run(machine, f"{SG_PERSIST_SHIM}systemctl enable --no-reload writer")
        yield n1, n2


def test_three_commands_mount_a_volume_and_only_one_node_formats(pair):
    n1, _ = pair
    [fencing], [with_format], [without_format] = typed("fencing"), typed("format"), typed("volume")
    print(*both(pair, lambda machine: run(machine, f"{fencing} --yes")))
    both(pair, lambda machine: machine.until("sleep 2; ocfs2_ctl status --strict"))

    results = both(pair, lambda machine: machine.run(f"{with_format} --yes", PATIENCE))
    print(*(each.out for each in results))
    assert sorted(each.code for each in results) == [0, 1]
    [(second, refusal)] = [(machine, each.out) for machine, each in zip(pair, results, strict=True) if each.code]
    assert "is not formatted" in refusal
    assert "fence now NODE" in run(second, f"{without_format} --yes")
    write(*pair)
    assert "/dev/disk/by-id/" in run(n1, f"grep {POINT} /etc/fstab")
    assert run(n1, "ls /sys/kernel/dlm").count("\n") == 1, "the lockspace of the formatting is gone"
    run(n1, "systemctl is-active ocfs2-users.target")
    both(pair, lambda machine: run(machine, "sync -f /"))


def test_after_a_power_cut_the_other_node_writes_again(pair):
    n1, n2 = pair
    with stays_mounted(n1):
        n2.crash()
        n1.until("sleep 2; journalctl -u ocfs2_controld | grep fence_answered")
        write(n1)


def test_the_commands_can_be_repeated_and_the_volume_returns_at_boot(pair):
    n1, n2 = pair
    with stays_mounted(n1):
        assert "ocfs2_controld runs with these values" in run(n1, "ocfs2_ctl config")
        assert "Nothing needs to change" in run(n1, f"{typed('format')[0]} --yes")
        assert n1.run("ocfs2_ctl ok-to-stop", PATIENCE).code == 2
        n2.boot()
        write(n2, n1)
        n1.until("sleep 2; ocfs2_ctl ok-to-stop n2")


def test_gfs2_is_set_up_on_a_shared_logical_volume(pair):
    n1, n2 = pair
    for machine in pair:
        run(machine, "sed -i 's/# use_lvmlockd = 0/use_lvmlockd = 1/' /etc/lvm/lvm.conf; systemctl start lvmlocks")
    assert "do not cover" in n1.run(f"ocfs2_ctl setup volume --format --yes {SECOND_DISK} /srv/web", PATIENCE).out
    for machine in pair:
        run(machine, f"ocfs2_ctl fence setup scsi --yes {SECOND_DISK}")
    both(pair, lambda machine: machine.until("sleep 2; ocfs2_ctl status --strict"))
    run(n1, f"vgcreate --shared my-vg {SECOND_DISK}; lvcreate -y -L 100M -n web my-vg")
    print(run(n1, "ocfs2_ctl setup volume --format --type gfs2 --yes /dev/my-vg/web /srv/web; echo 1 >/srv/web/file"))
    run(n2, "ocfs2_ctl setup volume --yes /dev/my-vg/web /srv/web; grep -x 1 /srv/web/file; sync -f /")


def test_a_node_that_is_fenced_on_request_resets_and_returns_by_itself(pair):
    n1, n2 = pair
    [fence] = typed("fence now")
    with stays_mounted(n1):
        print(run(n1, f"{fence} --yes-i-am-sure"))
        with suppress(GuestDied):
            n2.run(f"sleep {PATIENCE:.0f}", 2 * PATIENCE)
            pytest.fail("n2 does not reset")
        n2.crash()
        n2.forget_console()  # OCFS2 may panic when it loses its disk, before the daemon resets the node
        write(n1)

        n2.boot()
        write(n2, n1)
        n2.until("sleep 2; cat /srv/web/file")
        n1.until("sleep 2; ocfs2_ctl status --strict")
