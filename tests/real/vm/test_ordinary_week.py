"""What Debian and its administrators do anyway raises no alarm, and gets nobody fenced.

Two nodes are set up as the manual says, with OCFS2, GFS2 and writers. Each event happens on both at once.
"""

import json
import re
import shlex
import subprocess
import threading
import time
from pathlib import Path

import pytest

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.rig import Rig
from tests.real.vm.lab.site import Systemd
from tests.real.vm.lab.stock import stock
from tests.real.vm.scsi.lab import Storage
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart

RULES = Path(__file__).parents[3] / "libo2cb/system/monitoring/alerts.yml"
METRICS = "/var/lib/prometheus/node-exporter/ocfs2.prom"
SCRAPE_SECONDS = 5
OCFS2, GFS2 = POINTS = "/srv/vm", "/srv/web"
EACH = f"for point in {' '.join(POINTS)}; do {{}}; done"
USER = "setpriv --reuid=nobody --regid=nogroup --clear-groups"
PACKAGES = ("plocate", "liburing2", "logrotate", "libpopt0", "quota")

WRITER = """
[Unit]
RequiresMountsFor=/srv/%i
[Service]
WorkingDirectory=/srv/%i
ExecStart=sh -c 'while sleep 1; do date | dd of=own.%H conv=notrunc,fsync status=none && \\
  flock log sh -c "date >>log" && date >>log.%H && echo >>/run/written.%i; done'
"""
LOGROTATE = "/srv/*/log.$HOSTNAME {\nsize 1\nrotate 2\ncompress\ncopytruncate\nsu root root\n}"
PREPARE = f"""
    groupadd --system plocate; mkdir -p /var/lib/{{plocate,logrotate}} {Path(METRICS).parent}
    # The root filesystem is that of the host, and large.
    sed -i "s,^PRUNEPATHS=.*,PRUNEPATHS=\\"$(ls -d /* | grep -vx /srv | xargs)\\"," /etc/updatedb.conf
    rm -f /etc/logrotate.d/*; printf "{LOGROTATE}" >/etc/logrotate.d/writers
    printf %s {shlex.quote(WRITER)} >/etc/systemd/system/writer@.service
    {EACH.format("mkdir -p -m 777 $point/home; cp -r /usr/share/common-licenses $point/files.$HOSTNAME")}
    systemctl daemon-reload; systemctl start writer@vm writer@web ocfs2-metrics.timer ocfs2-metrics.service
"""
QUOTED_MESSAGES = (
    "(ls,812,0):ocfs2_check_dir_entry:325 ERROR: bad entry in directory #513: rec_len is smaller than minimal",
    "(ocfs2rec-88F01F,900,0):__ocfs2_recovery_thread:1470 ERROR: Error -5 recovering node 2 on device (8,32)!",
    "gfs2: fsid=demo:web.0: fatal: filesystem consistency error",
    "dlm: web: leaving the lockspace group...",
)


class ThinStorage(Storage):
    """Its LUNs accept discards."""

    def serve(self, lab, images):
        target = super().serve(lab, images)
        target.guest.run("echo 1 | tee /sys/kernel/config/target/core/iblock_0/*/attrib/emulate_tpu").check()
        return target


RIG = Rig(2, 0, 2, 200, suite=uml.FASTEST, control="nobody", transport="knet", storage=ThinStorage(), init=Systemd())


class Monitoring(threading.Thread):
    """Reads a node's status and the file of the package's metrics, again and again.

    Attributes:
        alarms: the findings that have asked for an operator, and any other trouble, each with the event.
        scrapes: the metrics, by the host's time.
    """

    def __init__(self, cluster, node):
        super().__init__(daemon=True)
        self.cluster, self.node, self.event = cluster, node, "the start"
        self.alarms, self.scrapes, self.ends = [], {}, threading.Event()

    def run(self):
        while not self.ends.wait(SCRAPE_SECONDS):
            try:
                self.look()
            except Exception as error:  # noqa: BLE001 (the test's own thread reports it)
                self.alarms.append((self.event, repr(error)))
                return

    def look(self):
        status = json.loads(self.cluster.run(self.node, "ocfs2_ctl status --json").out)
        self.alarms += [(self.event, it) for it in status["findings"] if it["needs_operator"] and not self.expects(it)]
        self.alarms += [(self.event, it) for it in status["silent"]]
        lines = self.cluster.run(self.node, f"cat {METRICS}").check().splitlines()
        self.scrapes[time.monotonic()] = dict(it.rsplit(" ", 1) for it in lines if not it.startswith("#"))

    def expects(self, finding):
        return (self.event, finding["code"]) == (full_volumes.__name__, "volume_full")

    def stamps(self):
        return {it["ocfs2_metrics_timestamp_seconds"] for it in [*self.scrapes.values()]}

    def as_rule_test(self):
        """For promtool: with these samples, no critical alert fires at any time."""
        times = sorted(self.scrapes)
        steps = range(int(times[0]) + 1, int(times[-1]) + SCRAPE_SECONDS, SCRAPE_SECONDS)
        samples = [self.scrapes[max(it for it in times if it <= step)] for step in steps]
        names = {name for sample in samples for name in sample}
        series = [{"series": name, "values": " ".join(it.get(name, "stale") for it in samples)} for name in names]
        fired = 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[1d])'
        check = {"expr": fired, "eval_time": f"{len(samples) * SCRAPE_SECONDS}s", "exp_samples": []}
        return {"interval": f"{SCRAPE_SECONDS}s", "input_series": series, "promql_expr_test": [check]}


def set_up(cluster):
    first, second = (disk.device for disk in cluster.disks)
    # The lab's array reports a write cache. GFS2 is formatted only if that survives a crash.
    everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes --cache-survives {first} {second}")
    for node in cluster.on:
        cluster.install(node, *PACKAGES, *cache.lacking("quota"))
        for disk, point, fstype in ((first, OCFS2, "ocfs2"), (second, GFS2, "gfs2")):
            flags = f"--format --type {fstype}" if node == 1 else ""
            typed(cluster, node, f"ocfs2_ctl setup volume --yes {flags} {disk} {point}")
        typed(cluster, node, PREPARE)


def debians_timers(cluster):
    # The guests do not turn discards on for these LUNs by themselves, nor learn their limit.
    everywhere(cluster, "echo unmap | tee /sys/class/scsi_disk/*/provisioning_mode")
    everywhere(cluster, "echo 32768 | tee /sys/block/sd?/queue/discard_max_bytes")
    everywhere(cluster, "systemctl start fstrim plocate-updatedb logrotate")
    for trimmed in everywhere(cluster, "journalctl --sync; journalctl -o cat -u fstrim"):
        assert all(re.search(f"{point}: .* trimmed", trimmed) for point in POINTS)
    everywhere(cluster, f"plocate -c {GFS2}/files; ls {OCFS2}/log.$HOSTNAME.1.gz {GFS2}/log.$HOSTNAME.1.gz")


def udev_trigger(cluster):
    everywhere(cluster, "udevadm trigger --settle")


def backup(cluster):
    everywhere(cluster, "tar -cf /run/backup.tar /srv || [ $? = 1 ]  # that is for a file which changes meanwhile")
    everywhere(cluster, "du -s /srv/*; sync; echo 3 >/proc/sys/vm/drop_caches")


def quotas(cluster):
    """OCFS2 gets them only while it is unmounted."""
    everywhere(cluster, f"systemctl stop {OCFS2}")
    typed(cluster, 1, f"tunefs.ocfs2 --fs-features=usrquota {cluster.disks[0].device}")
    everywhere(cluster, "sed -i 's/ ocfs2 /&usrquota,/' /etc/fstab; systemctl daemon-reload; systemctl start writer@vm")
    everywhere(cluster, f"quotaon -u {OCFS2}; mount -o remount,quota=on {GFS2}")
    typed(cluster, 1, EACH.format("setquota -u nobody 2000 4000 0 0 $point") + "; sync")
    for point in POINTS:
        write = f"{USER} dd if=/dev/zero of={point}/home/$HOSTNAME bs=64k count=600 oflag=sync 2>&1"
        everywhere(cluster, f"{write} | grep 'quota exceeded'")
    typed(cluster, 1, EACH.format("rm $point/home/*; setquota -u nobody 0 0 0 0 $point") + "; sync")
    # GFS2 passes a new limit on to the other nodes only when this one next applies it.
    typed(cluster, 1, f"{USER} cp /bin/dash {GFS2}/home; rm {GFS2}/home/dash")


def clock_forward(cluster):
    everywhere(cluster, "date --set '+1 hour'")


def clock_back(cluster):
    everywhere(cluster, "date --set '-1 hour'")


def restarts_of_systemd(cluster):
    everywhere(cluster, "systemctl restart systemd-journald; systemctl daemon-reexec")


def crashes(cluster):
    program = cache.program(Path(__file__).with_name("crash.c"))
    for name in QUOTED_MESSAGES:
        path = shlex.quote(f"/opt/{name}")
        everywhere(
            cluster, f"cp {program} {path}; {USER} {path} || dmesg | grep segfault | grep -F {shlex.quote(name)}"
        )


def full_volumes(cluster):
    """These are the one event that status has to report, also to other users than root."""
    fill = f"! {USER} dd if=/dev/zero of=$point/home/$HOSTNAME bs=1M conv=fsync"
    for output in everywhere(cluster, EACH.format(fill)):
        assert output.count("No space left") == len(POINTS), output
    everywhere(cluster, "sync; df /srv/*")
    for node in cluster.on:
        cluster.wait(node, f"[ $({USER} ocfs2_ctl status | grep -c 'has no room left') = {len(POINTS)} ]")
    everywhere(cluster, "ocfs2_ctl ok-to-stop")
    everywhere(cluster, EACH.format(f"{USER} rm $point/home/$HOSTNAME"))
    for node in cluster.on:
        cluster.wait(node, "ocfs2_ctl status")


EVENTS = (
    *(debians_timers, udev_trigger, backup, quotas),
    *(clock_forward, clock_back, restarts_of_systemd, crashes, full_volumes),
)
AWAIT_METRICS = (clock_forward, clock_back, restarts_of_systemd, full_volumes)
"""The events that could stop the timer, and the last."""


def see_life_go_on(cluster, monitor):
    """Wait until the writers have written again, and after some events until the timer has renewed the metrics."""
    stamps = monitor.stamps()
    cluster.run(monitor.node, "rm -f /run/written.*").check()
    cluster.wait(monitor.node, "test -s /run/written.vm && test -s /run/written.web")
    if monitor.event in {it.__name__ for it in AWAIT_METRICS}:
        cluster.until("the metrics are renewed", lambda: bool(monitor.alarms or monitor.stamps() - stamps))


def test_an_ordinary_week_raises_no_alarm(tmp_path):
    with stock(RIG) as cluster:
        set_up(cluster)
        daemons = "systemctl show --value -p MainPID corosync o2cb_controld ocfs2_controld"
        before, monitors = everywhere(cluster, daemons), {node: Monitoring(cluster, node) for node in cluster.on}
        for monitor in monitors.values():
            monitor.start()
        try:
            for event in EVENTS:
                for monitor in monitors.values():
                    monitor.event = event.__name__
                event(cluster)
                cluster.each(lambda node: see_life_go_on(cluster, monitors[node]), monitors)
                assert [alarm for monitor in monitors.values() for alarm in monitor.alarms] == []
        finally:
            for monitor in monitors.values():
                monitor.ends.set()
                monitor.join()

        assert cluster.on == [1, 2]
        assert everywhere(cluster, daemons) == before
        everywhere(cluster, "ocfs2_ctl status --strict; ocfs2_ctl metrics | grep -x 'ocfs2_fence_attempts_total 0.0'")
        cluster.check_kernel_log()
    tests = [monitor.as_rule_test() for monitor in monitors.values()]
    document = {"rule_files": [str(RULES)], "evaluation_interval": f"{SCRAPE_SECONDS}s", "tests": tests}
    (tmp_path / "week.yml").write_text(json.dumps(document))
    subprocess.run(("promtool", "test", "rules", tmp_path / "week.yml"), check=True)
