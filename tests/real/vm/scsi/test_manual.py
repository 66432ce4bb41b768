"""The three commands of docs/install.md, on two machines with systemd. The tests share one boot and run in order."""

from contextlib import suppress

import pytest

from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.own_disks import machines
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.system import PATIENCE
from tests.support.manual import typed, without_the_module
from tests.support.systemd_guests import POINT, stays_mounted, write

pytestmark = pytest.mark.apart
SECOND_DISK = "/dev/disk/by-id/wwn-0x5001"


@pytest.fixture(scope="module")
def pair():
    """Both machines, with corosync and the daemons running."""
    with machines(2, luns=2) as nodes:
        both(nodes, lambda machine: run(machine, "systemctl enable --no-reload writer"))
        yield nodes


def test_three_commands_mount_a_volume_and_only_one_node_formats(pair):
    n1, _ = pair
    [fencing], [with_format], [without_format] = typed("fencing"), typed("format"), typed("volume")
    with_format, without_format = map(without_the_module, (with_format, without_format))
    print(*both(pair, lambda machine: run(machine, f"{fencing} --yes")))
    both(pair, lambda machine: machine.until("sleep 2; ocfs2_ctl status --strict"))

    results = both(pair, lambda machine: machine.run(f"{with_format} --yes", PATIENCE))
    print(*(each.out for each in results))
    assert sorted("Ran mkfs.ocfs2" in each.check() for each in results) == [False, True]
    assert all("fence now NODE" in each.out for each in results)
    assert "Nothing needs to change" in run(n1, f"{without_format} --yes")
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
        run(machine, "systemctl start lvmlocks")
    assert "do not cover" in n1.run(f"ocfs2_ctl setup volume --format --yes {SECOND_DISK} /srv/web", PATIENCE).out
    for machine in pair:
        run(machine, f"ocfs2_ctl fence setup scsi --yes {SECOND_DISK}")
    both(pair, lambda machine: machine.until("sleep 2; ocfs2_ctl status --strict"))
    run(n1, f"vgcreate --shared my-vg {SECOND_DISK}; lvcreate -y -L 100M -n web my-vg")
    setup = "ocfs2_ctl setup volume --yes --cache-survives /dev/my-vg/web /srv/web"
    print(run(n1, f"{setup} --format --type gfs2; echo 1 >/srv/web/file"))
    run(n2, f"{setup}; grep -x 1 /srv/web/file; sync -f /")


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
