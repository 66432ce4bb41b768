"""A node that has been fenced can tell why after its boot, with Debian's journald on a disk of its own."""

import pytest

from tests.real.vm.lab import own_disks

pytestmark = pytest.mark.apart

DISK = "/dev/disk/by-id/wwn-0x5000"
PERSISTENT_JOURNAL = """set -e; rm /lib/systemd/journald.conf.d/lab.conf; mkdir -p /var/log/journal
    systemctl restart systemd-journald; journalctl --flush; journalctl --sync; sync"""
CUT = "for state in down up; do for card in eth0 eth1; do ip link set $card $state; done; sleep 12; done"
WARNINGS = "journalctl -q -o cat -u ocfs2_controld {} | grep -cE '^[^ ]+ (warning|error) '"


def history(node):
    text = node.run("ocfs2_ctl history").check()
    print(f"{node.name}# ocfs2_ctl history\n{text}")
    return text


def test_a_cut_and_a_power_loss_are_told_apart():
    with own_disks.machines(2, luns=1) as (n1, n2):
        for node in (n1, n2):
            node.until("sleep 2; ocfs2_ctl status --strict")
        for command in (f"fence setup scsi --yes {DISK}", f"setup volume --yes --format {DISK} /srv/vm"):
            for node in (n1, n2):
                node.run(f"ocfs2_ctl {command}", 300).check()
        n2.run(PERSISTENT_JOURNAL).check()

        n2.run(f"systemd-run sh -c '{CUT.replace('$', '$$')}'").check()
        n1.until("sleep 1; journalctl -u ocfs2_controld | grep -q fence_begun")
        assert "was not fenced" not in history(n1)
        n2.wait_until_off()
        n2.crash()
        n2.forget_console()
        n2.boot()
        n2.until("sleep 2; mountpoint /srv/vm")
        assert "only n2 can tell why" in history(n1)
        assert "cause: n2 lost its links" in history(n2)
        assert "n1 failed" not in history(n2)
        assert n1.run(WARNINGS.format("-p warning")).check() == n1.run(WARNINGS.format("")).check()

        n2.run("journalctl --flush; journalctl --sync").check()  # the lab starts no systemd-journal-flush
        n2.crash()
        n1.until("sleep 2; ocfs2_ctl history | grep -c 'n2 failed and was fenced' | grep -qx 2")
        n2.boot()
        n2.until("sleep 2; mountpoint /srv/vm")
        assert history(n2).count("cause: n2 ended without a word") == 1
        n1.crash()
        n2.crash()
