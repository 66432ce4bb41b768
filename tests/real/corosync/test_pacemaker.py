"""Fencing through Debian's Pacemaker, on real corosync. Its fence device powers off a node of the lab."""

import json
import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from libo2cb.fence.methods.pacemaker import BASELINES
from tests.process.lab import OCFS2, until
from tests.real.corosync import cluster
from tests.real.corosync.keeper import processes_in
from tests.real.corosync.lab import RealLab, Settings
from tests.real.corosync.namespaces import SOURCE
from tests.real.corosync.rings import SWITCH
from tests.real.fence.agents import script
from tests.real.vm.lab import cache
from tests.support.corosync_nodes import typed

pytestmark = [pytest.mark.process, pytest.mark.apart]

THREE = Settings(fencing="manual", grace=300.0, join_delay=300.0, corosync=cluster.Settings(token=3000))
# In the mounts of one machine. Pacemaker resets a node on some faults, and here that would be the host: so it gets
# neither the SysRq trigger nor the right to reboot.
INSTALL = """
    [ ! -e /proc/sysrq-trigger ] || mount --bind /dev/null /proc/sysrq-trigger
    mkdir /run/etc /run/lib /run/work
    cp /etc/passwd /etc/group /run/etc
    echo hacluster:x:189:189::/nonexistent:/bin/false >>/run/etc/passwd; echo haclient:x:189: >>/run/etc/group
    for file in passwd group; do mount --bind /run/etc/$file /etc/$file; done
    mount -t overlay -o lowerdir="$2:$1/usr:/usr" overlay /usr
    mount -t overlay -o lowerdir=/var/lib,upperdir=/run/lib,workdir=/run/work overlay /var/lib
    install -d -o 189 -g 189 /var/lib/pacemaker /var/lib/pacemaker/cib /var/lib/pacemaker/pengine \
        /var/lib/pacemaker/cores /var/lib/pacemaker/blackbox /run/crm
"""
START = (
    "setpriv",
    "--bounding-set=-sys_boot",
    "env",
    "PCMK_logfile=/run/crm/log",
    "PCMK_logfacility=none",
    "pacemakerd",
)
AGENT = """
    while IFS== read -r name value; do case $name in action) action=$value ;; nodename) node=$value; esac; done
    case $action in
    metadata) echo '<resource-agent name="fence_lab"><parameters/><actions/></resource-agent>' ;;
    off | reboot) cd {directory} && [ ! -e broken ] && echo $node >>fenced && cd {source} && {switch} kill $node ;;
    esac
"""
DEVICE = """<primitive id="{id}" class="stonith" type="fence_lab"><instance_attributes id="{id}-options">
    <nvpair id="{id}-hosts" name="pcmk_host_list" value="{hosts}"/>{more}</instance_attributes></primitive>"""


@contextmanager
def with_pacemaker(directory):
    if os.geteuid() != 0:
        pytest.skip("Pacemaker needs root")
    try:
        root = cache.unpacked(*cache.lacking("pacemaker", "pacemaker-cli-utils"))
    except cache.Unavailable as why:
        pytest.skip(str(why))
    with RealLab.of(3, THREE, daemons=False) as lab, ExitStack() as processes:
        (directory / "usr" / "sbin").mkdir(parents=True)
        switch = shlex.join((sys.executable, "-m", SWITCH, "--home", str(lab.sandbox.root)))
        script(directory / "usr/sbin/fence_lab", AGENT.format(directory=directory, source=SOURCE, switch=switch))
        for name, node in lab.nodes.items():
            run(lab, name, "sh", "-ec", INSTALL, "sh", str(root), str(directory / "usr"))
            text = node.home.config.read_text().replace('driver = "sandbox"', 'driver = "dlm"')
            node.home.config.write_text(text.replace('kind = "manual"', 'kind = "pacemaker"\nretry_max = 5.0'))
        lab.start_daemons(*lab.nodes)
        assert "make sure that Pacemaker is running" in typed(lab["n1"], "--fence-test", code=2)
        for name in lab.nodes:
            started = subprocess.Popen((*lab.prefix(name), *START), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
            processes.callback(started.wait, 60)
        processes.callback(end_pacemaker, lab)
        until("Pacemaker answers", lambda: lab.cluster.run(1, ("cibadmin", "--query")).returncode == 0)
        run(lab, "n1", "crm_attribute", "--name=dc-deadtime", "--update=2s")
        until("all are online", lambda: "Online: [ n1 n2 n3 ]" in lab.cluster.run(1, ("crm_mon", "-1")).stdout, 180)
        yield lab


def end_pacemaker(lab):
    """The lab's power-off knows only the programs that the lab has started."""

    def left():
        found = []
        for process in processes_in([seat.machine.namespace for seat in lab.cluster.seats.values()]):
            with suppress(OSError):
                if Path(f"/proc/{process.pid}/comm").read_text().startswith("pacemaker"):
                    found.append(process)
                    process.kill()
        return found

    until("Pacemaker has ended", lambda: not left())


def run(lab, name, *command):
    done = lab.cluster.run(lab.number(name), command)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def add_device(lab, name, hosts, more=""):
    run(lab, "n1", "cibadmin", "--create", "--scope=resources", "-X", DEVICE.format(id=name, hosts=hosts, more=more))


def baselines(node):
    try:
        return json.loads((node.home.run / BASELINES).read_text())
    except (OSError, ValueError):
        return {}


def test_pacemaker_fences_on_request_and_its_own_fence_is_not_repeated(tmp_path):
    with with_pacemaker(tmp_path) as lab:
        n1, volume = lab["n1"], lab.volume("vm")
        assert "Pacemaker has no fence device for n2" in typed(n1, "--fence-test", code=2)
        add_device(lab, "power", "n1 n2 n3")
        until("the test passes", lambda: n1.tool("hb_ctl", "--fence-test").wait() == 0)
        assert "fencing: Pacemaker" in typed(n1, "-I")
        for node in lab.nodes.values():
            node.mount(volume, "/vm")

        # The device fails at first, so nothing is recovered. Then Pacemaker fences n3 while our daemon is suspended.
        until("n1 knows the history of n3", lambda: baselines(n1).get("n3", [False])[-1])
        (tmp_path / "broken").touch()
        lab.cut(["n1", "n2"], ["n3"])
        n1.event(OCFS2, "fence_failed")
        n1.freeze(OCFS2)
        (tmp_path / "broken").unlink()
        until("Pacemaker fences", lambda: lab.cluster.run(1, ("stonith_admin", "--reboot=n3")).returncode == 0)
        fenced = (tmp_path / "fenced").read_text()
        n1.thaw(OCFS2)
        n1.group(volume, members=["n1", "n2"], lost=[])
        assert n1.lines(OCFS2, "fence_answered", output="already fenced by Pacemaker")
        assert (tmp_path / "fenced").read_text() == fenced

        # The next boot of n3 runs no Pacemaker, so only we want it fenced. The old entry must not count for it.
        lab.heal()
        lab.power_on("n3")
        lab.rings(lab.nodes)
        lab["n3"].ready()
        lab["n3"].mount(volume, "/vm")
        n1.group(volume, members=["n1", "n2", "n3"])
        lab.cut(["n1", "n2"], ["n3"])
        n1.group(volume, members=["n1", "n2"], lost=[])
        assert not lab.is_on("n3")
        assert n1.lines(OCFS2, "fence_answered", output="fenced by Pacemaker")

        add_device(lab, "disk", "n9", '<nvpair id="provides" name="provides" value="unfencing"/>')
        check = n1.tool("hb_ctl", "--check")
        check.wait()
        assert re.search(r"note +fencing +Pacemaker's device disk fences at the storage", check.printed())
