"""What a boot tries again and what it does not, under the real systemd. test_power_cut.py has a whole site."""

import shlex

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab.site import site
from tests.support.stock_guests import everywhere, typed

MKFS = "mkfs.ocfs2 -F -q -J size=4M --cluster-stack=cman --cluster-name=demo"
POINTS = ("/srv/my-vm", "/srv/cancelled", "/srv/unmounted")
# It lets the test choose the moment between the cluster's admission and two of the mounts.
HOLD = r"""[Unit]
After=ocfs2-cluster.service
Before=srv-my\x2dvm.mount srv-cancelled.mount
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'until [ -e /run/go ]; do sleep 0.5; done'
"""


def service(point, command, more=""):
    return f"[Unit]\nRequiresMountsFor={point}\n{more}\n[Service]\nType=oneshot\nExecStart=sh -c '{command}'\n"


def enable(cluster, **units):
    for name, text in units.items():
        typed(cluster, 1, f"echo {shlex.quote(text)} >/etc/systemd/system/{name}.service")
    typed(cluster, 1, f"systemctl add-wants multi-user.target {' '.join(units)}")


@pytest.mark.long
def test_a_late_disk_is_mounted_and_its_services_start_in_their_order_unless_they_were_stopped():
    """The disks appear when they get their labels. corosync fails at first, as it does without a name server."""
    with site(nodes=1, luns=3) as cluster:
        lines = {"my-vm": "", "stopped": "", "manual": ",noauto", "never": ""}
        for name, more in lines.items():
            options = f"{FSTAB_OPTIONS},x-systemd.device-timeout=20{more}"
            typed(cluster, 1, f"echo LABEL={name} /srv/{name} ocfs2 {options} >>/etc/fstab")
        enable(
            cluster,
            database=service("/srv/my-vm", "sleep 1; echo database >>/run/ran"),
            application=service("/srv/my-vm", "echo application >>/run/ran", "After=database.service"),
            unwanted=service("/srv/my-vm", "echo unwanted >>/run/ran"),
            both=service("/srv/my-vm /srv/stopped", "echo both >>/run/ran"),
            eager=service("/srv/my-vm", "echo eager >>/run/ran", "Wants=unwanted.service"),
            manual=service("/srv/manual", "echo manual >>/run/ran"),
        )
        typed(cluster, 1, "echo } >>/etc/corosync/corosync.conf")
        cluster.reboot(1)
        cluster.wait(1, "systemctl is-failed corosync")
        typed(cluster, 1, "sed -i '$d' /etc/corosync/corosync.conf")
        cluster.wait(1, "journalctl -u unwanted | grep 'Dependency failed' && systemctl is-active ocfs2-mount-retry")
        typed(cluster, 1, "systemctl stop /srv/stopped unwanted")
        cluster.wait(1, "ocfs2_ctl status | grep '/srv/my-vm: its disk LABEL=my-vm is missing;'")
        for disk, name in zip(cluster.disks, ("manual", "stopped", "my-vm"), strict=True):
            typed(cluster, 1, f"{MKFS} -L {name} {disk.device}; udevadm trigger --settle {disk.device}")

        cluster.wait(1, "grep application /run/ran")
        assert typed(cluster, 1, "cat /run/ran").split() == ["database", "application"]
        assert typed(cluster, 1, "findmnt -rn -t ocfs2 -o TARGET").split() == ["/srv/my-vm"]
        assert typed(cluster, 1, "systemctl show --value -p StatusText ocfs2-mount-retry").split() == ["/srv/never"]
        assert "eager.service: it would start unwanted.service" in typed(cluster, 1, "ocfs2_ctl status")
        cluster.shut_down(1)


@pytest.mark.apart
def test_a_disk_that_systemd_gives_up_before_the_retry_has_started_is_mounted():
    """In a slow boot, Python can take longer to start than systemd waits for a disk."""
    slow = "[Service]\nExecStartPre=sh -c 'while systemctl list-jobs | grep -q srv-vm.mount; do sleep 1; done'"
    folder = "/etc/systemd/system/ocfs2-mount-retry.service.d"
    with site(nodes=1) as cluster:
        typed(cluster, 1, f"mkdir -p {folder}; echo {shlex.quote(slow)} >{folder}/slow.conf")
        typed(cluster, 1, f"echo LABEL=vm /srv/vm ocfs2 {FSTAB_OPTIONS},x-systemd.device-timeout=20 >>/etc/fstab")
        enable(
            cluster,
            writer=service("/srv/vm", "echo writer >>/run/ran"),
            early=service("/", "echo early >>/run/ran", "Requires=corosync.service"),
        )
        cluster.reboot(1)
        cluster.wait(1, "journalctl -u writer | grep 'Dependency failed' && systemctl is-active ocfs2-cluster")
        assert typed(cluster, 1, "systemctl is-active ocfs2-mount-retry || true").strip() == "active"
        typed(cluster, 1, f"{MKFS} -L vm {cluster.disks[0].device}; udevadm trigger {cluster.disks[0].device}")
        cluster.wait(1, "grep writer /run/ran && ! systemctl is-active ocfs2-mount-retry")
        assert typed(cluster, 1, "cat /run/ran").split() == ["early", "writer"]


@pytest.mark.apart
def test_the_retry_undoes_nothing_that_an_administrator_has_done():
    on = "RequiresMountsFor=/srv/vm\n"
    enabled = {
        **dict.fromkeys(("plain", "db", "moved", "unlinked", "masked"), on),
        **dict.fromkeys(("local", "behind"), ""),
        "web": f"{on}Wants=db.service",
        "app": f"{on}Requires=between.service",
        "follower": f"{on}Wants=moved.service",
        "group": "Wants=instance.service",
        "running": "Wants=behind.service",
        "beside": f"{on}Wants=running.service absent.service",
        "rival": f"{on}Conflicts=stand-in.service",
        "rescued": "RequiresMountsFor=/srv/other",
    }
    others = {"between": f"{on}Wants=local.service", "instance": on, "stand-in": ""}
    with site(nodes=1) as cluster:
        for name, needs in (enabled | others).items():
            text = f"[Unit]\n{needs}\n[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target"
            typed(cluster, 1, f"echo {shlex.quote(text)} >/etc/systemd/system/{name}.service")
        typed(cluster, 1, f"systemctl -q enable {' '.join(enabled)}")
        for name in ("vm", "other"):
            line = f"LABEL={name} /srv/{name} ocfs2 {FSTAB_OPTIONS},x-systemd.device-timeout=20"
            typed(cluster, 1, f"echo {line} >>/etc/fstab")
        cluster.reboot(1)
        cluster.wait(1, "journalctl -u plain | grep 'Dependency failed' && systemctl is-active ocfs2-cluster")
        cluster.wait(1, "ocfs2_ctl status | grep 'then.* moved.service.* plain.service'")
        typed(cluster, 1, "systemctl stop db local behind; systemctl disable moved group; systemctl start stand-in")
        typed(cluster, 1, "systemctl disable --no-reload unlinked; ln -sf /dev/null /etc/systemd/system/masked.service")
        typed(cluster, 1, "mount --mkdir -t tmpfs rescue /srv/other")
        cluster.wait(1, "ocfs2_ctl status | grep 'rescued.service: rescue is mounted on /srv/other'")
        typed(cluster, 1, "ocfs2_ctl status")
        typed(cluster, 1, f"{MKFS} -L vm {cluster.disks[0].device}; udevadm trigger {cluster.disks[0].device}")
        cluster.wait(1, "systemctl is-active plain && ! systemctl list-jobs | grep service.*start | grep -v ocfs2")

        states = typed(cluster, 1, f"systemctl is-active {' '.join(enabled | others)}").split()
        active = {name for name, state in zip(enabled | others, states, strict=True) if state == "active"}
        assert active == {"plain", "group", "running", "beside", "stand-in"}
        assert "web.service: it would start db.service, which has been stopped" in typed(cluster, 1, "ocfs2_ctl status")
        assert "web.service" not in typed(cluster, 1, "systemctl start web; ocfs2_ctl status")


@pytest.mark.apart
def test_late_disks_are_mounted_for_the_lines_of_earlier_releases():
    """They neither require ocfs2-cluster.service nor have nofail, so remote-fs.target fails with them."""
    lines = {"after": "x-systemd.after=ocfs2_controld.service", "requires": "x-systemd.requires=o2cb_controld.service"}
    with site(nodes=1, luns=2) as cluster:
        for name, option in lines.items():
            options = f"_netdev,{option},x-systemd.device-timeout=20"
            typed(cluster, 1, f"echo LABEL={name} /srv/{name} ocfs2 {options} >>/etc/fstab")
        enable(cluster, writer=service("/srv/after /srv/requires", "touch /srv/after/file /run/ran"))
        cluster.reboot(1)
        cluster.wait(1, "journalctl -u remote-fs.target | grep 'Dependency failed'")
        cluster.wait(1, "ocfs2_ctl status | grep '/srv/after: its disk LABEL=after is missing;'")
        for disk, name in zip(cluster.disks, lines, strict=True):
            typed(cluster, 1, f"{MKFS} -L {name} {disk.device}; udevadm trigger --settle {disk.device}")
        cluster.wait(1, "test -e /run/ran && systemctl is-active remote-fs.target")
        cluster.wait(1, "! systemctl is-active ocfs2-mount-retry")


@pytest.mark.apart
def test_a_mount_that_a_dying_peer_has_broken_is_repeated_with_its_service():
    with site(nodes=2, luns=len(POINTS)) as cluster:
        for disk, point in zip(cluster.disks, POINTS, strict=True):
            typed(cluster, 1, f"{MKFS} {disk.device}")
            everywhere(cluster, f"echo {disk.device} {point} ocfs2 {FSTAB_OPTIONS} >>/etc/fstab")
        typed(cluster, 2, f"systemctl daemon-reload; systemctl start {' '.join(POINTS)}")
        enable(cluster, hold=HOLD, writer=service("/srv/my-vm", "touch /srv/my-vm/written"))
        cluster.reboot(1)
        cluster.wait(1, "mountpoint /srv/unmounted")
        typed(cluster, 1, "umount /srv/unmounted")

        cluster.power_off(2)
        typed(cluster, 1, "touch /run/go")
        for point in POINTS[:2]:
            cluster.wait(1, f"systemctl is-failed {point}")
        cluster.wait(1, "ocfs2_ctl status | grep '/srv/my-vm: a node has yet to be fenced'")
        typed(cluster, 1, "systemctl stop /srv/cancelled; systemctl daemon-reload")
        assert "Dependency failed" in typed(cluster, 1, "journalctl -u writer")
        cluster.wait(1, "ocfs2_ctl fence ack n2 --yes-i-am-sure")

        cluster.wait(1, "test -e /srv/my-vm/written")
        cluster.wait(1, "! systemctl is-active ocfs2-mount-retry")
        assert typed(cluster, 1, "findmnt -rn -t ocfs2 -o TARGET").split() == ["/srv/my-vm"]
        assert "UNMOUNTED  /srv/cancelled, /srv/unmounted" in typed(cluster, 1, "ocfs2_ctl status")
        assert not typed(cluster, 1, "systemctl list-units --no-legend 'ocfs2-wanted@*'")
