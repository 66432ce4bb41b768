"""The order of our units among the real ones of Debian's packages, as systemd computes it for a boot.

Shutdown uses the reverse order. Ordering applies only between units that have a job, so only those count.
"""

import os
import re
import shutil
import subprocess
import tempfile
from graphlib import TopologicalSorter
from itertools import pairwise
from pathlib import Path
from unittest.mock import patch

import pytest

from libo2cb.ctl.check.o2cb import CONTROL_OPTIONS
from libo2cb.volumes import generator, table
from libo2cb.volumes.fstab import GUESTS_TARGET
from tests.real.vm.lab import cache
from tests.real.vm.lab.machine import SOURCE

SYSTEMD = Path("/lib/systemd/systemd")
PACKAGES = (
    *("corosync", "corosync-qdevice", "sbd", "pacemaker", "open-iscsi", "multipath-tools", "nvme-cli"),
    *("lvm2", "lvm2-lockd", "libvirt-daemon-system", "docker.io", "podman", "lxc", "systemd-container"),
)
# Proxmox VE is not in Debian. These stand-ins have the ordering of its units, as far as it affects ours.
PROXMOX = {
    "pve-storage.target": "After=remote-fs.target iscsi.service",
    "pve-cluster.service": "Wants=corosync.service\nBefore=corosync.service\nAfter=rrdcached.service",
    "pve-ha-lrm.service": "Wants=pve-storage.target\nAfter=corosync.service pve-cluster.service pve-storage.target",
    "pve-guests.service": "After=pve-ha-lrm.service pve-storage.target",
}
RRDCACHED = {"etc/init.d/rrdcached": "# Required-Start: $remote_fs $syslog\n"}
# Debian 12 generates these from init scripts. This is their order in Debian 13.
CLASSIC = {"o2cb.service": "After=network.target", "ocfs2.service": "Requires=o2cb.service\nAfter=o2cb.service"}
GUESTS = ("pve-ha-lrm.service", "pve-guests.service", "libvirt-guests.service")
VOTES = ("corosync.service", "corosync-qdevice.service", "sbd.service")
DISKS = ("open-iscsi.service", "iscsid.service", "multipathd.service", "nvmf-autoconnect.service")
ENABLED = (*VOTES, *DISKS, *GUESTS, "pve-cluster.service", "pacemaker.service", "blk-availability.service")
OPTIONS = "_netdev,nofail"
FSTAB = f"""
/dev/sdb /srv/vm ocfs2 {OPTIONS},x-systemd.requires=ocfs2-cluster.service 0 0
/dev/vg/db /srv/db ocfs2 {OPTIONS},x-systemd.device-timeout=0,x-systemd.requires=ocfs2-lvm@vg.service 0 0
/srv/vm/save /srv/save none bind,{OPTIONS} 0 0
"""
CONTAINERS = ("docker.service", "lxc.service", "lxc@app.service", "systemd-nspawn@app.service")
AT_SHUTDOWN = ("ocfs2-users.target", GUESTS_TARGET, "libvirtd.service", *CONTAINERS)
HOLDING = {"ocfs2-mounts.service", "ocfs2-mount-retry.service", "ocfs2-seal.service"}
"""The last two start without the cluster."""
UNMOUNT, GROUP = "ocfs2-unmount.service", "ocfs2-lvm@vg.service"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not SYSTEMD.exists(), reason="there is no systemd (Debian: systemd)"),
]


def fetch(new):
    download = ("apt-get", *cache.APT, "download", *PACKAGES)
    try:
        cache.run(*download, cwd=new)
    except cache.Unavailable:  # the package lists are missing or outdated
        cache.run("apt-get", *cache.APT, "update")
        cache.run(*download, cwd=new)
    for package in [*new.glob("*.deb")]:
        cache.run("dpkg", "-x", str(package), str(new))
        package.unlink()


def started_before(*more, fstab=FSTAB, files=()):
    """For each unit that a boot starts, including the given ones, all units whose start it waits for."""
    try:
        theirs = cache.entry(f"units-{cache.digest(PACKAGES)}", fetch)
    except cache.Unavailable as why:
        pytest.skip(str(why))
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        units, generated = root / "lib/systemd/system", root / "generated"
        units.mkdir(parents=True)
        generated.mkdir()
        for directory in (
            "/lib/systemd/system",
            *theirs.glob("**/lib/systemd/system"),
            SOURCE / "libo2cb/system/units",
        ):
            subprocess.run(("cp", "-aT", "--remove-destination", directory, units), check=True)
        for unit in (SOURCE / "libo2cb" / "daemon" / "units").glob("*.service"):
            shutil.copy(unit, units)
        for unit, order in (PROXMOX | CLASSIC).items():
            service = "[Service]\nExecStart=/bin/true\n" if unit.endswith(".service") else ""
            (units / unit).write_text(f"[Unit]\n{order}\n{service}")
        for path, text in {**RRDCACHED, **dict(files)}.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(text)
        (units / "iscsi.service").unlink(missing_ok=True)
        (units / "iscsi.service").symlink_to("open-iscsi.service")
        wanted = " ".join((*ENABLED, "remote-fs.target", "ocfs2_controld.service", *more))
        (units / "boot.target").write_text(f"[Unit]\nDefaultDependencies=no\nWants=multi-user.target {wanted}\n")
        (units / "fstab").write_text(fstab)
        environ = {"SYSTEMD_FSTAB": f"{units}/fstab", "SYSTEMD_UNIT_PATH": f"{generated}:{units}"}
        of_fstab = "/lib/systemd/system-generators/systemd-fstab-generator"
        subprocess.run([of_fstab, *[generated] * 3], env={**environ, "SYSTEMD_PROC_CMDLINE": ""}, check=True)
        with patch.multiple(table, FSTAB=units / "fstab", UNITS_ROOT=root):
            generator.generate(generated)
        root.chmod(0o755)
        done = subprocess.run(
            [SYSTEMD, "--test", "--system", "--no-pager", "--log-target=console", "--unit=boot.target"],
            env=environ,
            user="nobody" if os.geteuid() == 0 else None,
            capture_output=True,
            text=True,
            check=True,
        )
    assert "ordering cycle" not in done.stderr
    assert not re.findall(r".*/(?:ocfs2|o2cb)[^/:]*:\d+: .*", done.stderr), "systemd rejects a line in one of our units"
    jobs = set(re.findall(r"Action: (\S+) -> start", done.stdout))
    sections = dict(re.findall(r"-> Unit (\S+):\n(.*?)(?=\n\t-> Unit |\Z)", done.stdout, re.DOTALL))
    after = {unit: jobs & set(re.findall(r"^\s*After: (\S+)", sections[unit], re.MULTILINE)) for unit in jobs}
    for unit in TopologicalSorter(after).static_order():
        after[unit] = after[unit].union(*(after[earlier] for earlier in after[unit]))
    return after


@pytest.fixture(scope="module")
def before():
    return started_before()


@pytest.mark.parametrize("needed", [*VOTES, *DISKS, "o2cb_controld.service", "ocfs2_controld.service"])
def test_services_that_an_unmount_needs_stop_after_the_volumes(before, needed):
    for unit in (UNMOUNT, "srv-vm.mount", "srv-db.mount", "lvmlocks.service"):
        assert needed in before[unit], unit


def test_unmount_is_queued_before_corosync_and_its_dependents_stop(before):
    assert set(VOTES) <= before["ocfs2-leave.service"]


def test_users_stop_before_the_last_unmount_and_never_wait_for_quorum():
    starts = re.search(r"(?m)^ExecStart=.* start (\S+)", (SOURCE / "libo2cb/system/units" / UNMOUNT).read_text())
    before = started_before(starts[1])
    for user in (*GUESTS, "pacemaker.service"):
        assert UNMOUNT in before[user]
        assert "ocfs2-cluster.service" not in before[user]


def test_idle_mounts_and_the_last_unmount_outlast_the_guests_however_those_are_stopped():
    """At a shutdown these targets are active, and so have a job. At boot they have none that waits for a mount."""
    before = started_before(*AT_SHUTDOWN)
    for user in (*GUESTS, "virt-guest-shutdown.target", "libvirtd.service", *CONTAINERS):
        assert {"srv-vm.mount", "srv-db.mount", "srv-save.mount", UNMOUNT} <= before[user], user


def test_mount_units_and_lines_with_the_option_outlast_the_guests_too():
    unit = "[Mount]\nWhat=/srv/save/www\nWhere=/srv/www\nOptions=bind,_netdev,nofail\n"
    fstab = f"{FSTAB}nas:/iso /srv/iso nfs nofail,x-systemd.before={GUESTS_TARGET} 0 0\n"
    before = started_before(
        *AT_SHUTDOWN, "srv-www.mount", fstab=fstab, files={"lib/systemd/system/srv-www.mount": unit}
    )
    assert {"srv-www.mount", "srv-iso.mount"} <= before["libvirtd.service"]


@pytest.mark.parametrize(
    "order",
    [
        "after=libvirt-guests.service",
        "requires=docker.service",
        "after=systemd-nspawn@app.service",
        "after=multi-user.target",
        "requires=database.service",
        "requires-mounts-for=/srv/other",
        "after=libvirtd.service",
        f"after=libvirtd.service,x-systemd.before={GUESTS_TARGET}",
        f"after=lxc@app.service,x-systemd.before={GUESTS_TARGET}",
    ],
)
def test_a_mount_that_follows_the_guests_makes_no_cycle_and_the_others_keep_their_order(order):
    fstab = f"""{FSTAB}/srv/vm/late /srv/late none bind,{OPTIONS},x-systemd.{order} 0 0
/srv/late/below /srv/below none bind,{OPTIONS} 0 0
tmpfs /srv/other tmpfs {OPTIONS},x-systemd.after=docker.service 0 0
"""
    files = {
        "lib/systemd/system/database.service": "[Unit]\nAfter=docker.service\n[Service]\nExecStart=/bin/true\n",
        "lib/systemd/system/multi-user.target.d/docker.conf": "[Unit]\nWants=docker.service\n",
    }
    before = started_before(*AT_SHUTDOWN, fstab=fstab, files=files)
    assert {"srv-vm.mount", "srv-save.mount"} <= before["libvirt-guests.service"]


def test_a_mount_that_follows_another_service_outlasts_the_guests():
    fstab = f"{FSTAB}/srv/vm/www /srv/www none bind,{OPTIONS},x-systemd.requires=keys.service 0 0\n"
    files = {"lib/systemd/system/keys.service": "[Unit]\nAfter=remote-fs.target\n[Service]\nExecStart=/bin/true\n"}
    assert "srv-www.mount" in started_before(*AT_SHUTDOWN, fstab=fstab, files=files)["libvirt-guests.service"]


def test_mount_points_are_sealed_before_any_service_and_new_bind_mounts_after_their_start(before):
    assert "ocfs2-seal.service" in before["basic.target"]
    assert "srv-save.mount" in before["ocfs2-seal-binds.service"]


def test_without_a_volume_in_fstab_guests_wait_for_nothing_of_ours():
    before = started_before(fstab="")
    for guests in GUESTS:
        assert [unit for unit in before[guests] if unit.startswith(("ocfs2", "o2cb"))] == []


def test_the_boot_does_not_wait_for_quorum(before):
    assert not {"ocfs2-cluster.service", "ocfs2-mounts.service"} & before["multi-user.target"]


@pytest.mark.parametrize("guests", GUESTS)
def test_guests_wait_only_for_the_unit_that_has_a_time_limit(before, guests):
    ours = {unit for unit in before[guests] if unit.startswith(("ocfs2", "o2cb"))}
    assert ours == HOLDING


def test_a_slow_boot_does_not_give_up_the_retry_together_with_the_disk():
    """The default for both is 90 s. The limit stays finite, because guests wait for this unit."""
    text = (SOURCE / "libo2cb/system/units/ocfs2-mount-retry.service").read_text()
    assert 60 * int(re.search(r"(?m)^TimeoutStartSec=(\d+)min$", text)[1]) > 90


@pytest.mark.parametrize("fstab", [FSTAB, ""])
def test_containers_wait_like_guests_if_fstab_has_a_volume(fstab):
    services = (*CONTAINERS, "podman.service", "podman-restart.service")
    before = started_before(*services, "docker.socket", "podman.socket", fstab=fstab)
    for service in services:
        ours = {unit for unit in before[service] if unit.startswith(("ocfs2", "o2cb"))}
        assert ours == (HOLDING if fstab else set())


def test_active_volume_group_stops_after_the_guests():
    before = started_before("ocfs2-lvm-users@vg.target")
    for guests in (*GUESTS, "virt-guest-shutdown.target"):
        assert {GROUP, "lvmlocks.service", "lvmlockd.service"} <= before[guests]


def test_on_o2cb_each_layer_stops_after_those_above_it():
    control = f"/dev/sdc /srv/control ocfs2 {','.join(CONTROL_OPTIONS)} 0 0\n"
    before = started_before(*CLASSIC, fstab=FSTAB + control)
    daemons = ("o2cb_controld.service", "ocfs2_controld.service")
    layers = ("o2cb.service", "srv-control.mount", *daemons, "lvmlockd.service", GROUP, "srv-db.mount")
    for lower, upper in pairwise(layers):
        assert lower in before[upper], upper
    assert "ocfs2.service" in before[daemons[0]]
