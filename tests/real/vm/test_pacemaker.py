"""A live Pacemaker that fences and mounts: the migration of docs/migration.md, there and back."""

import shlex
import sys

import pytest

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.own_disks import OwnDisk
from tests.real.vm.lab.recipes import follow
from tests.real.vm.lab.site import Site
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.support.manual import DOCS, blocks
from tests.support.stock_guests import everywhere, typed

pytestmark = [pytest.mark.slow, pytest.mark.apart]

AGENT = """#!/bin/sh
while read -r line; do
  case $line in action=*) action=${line#*=} ;; port=*) export OCFS2_FENCE_NODE=${line#*=} ;; esac
done
case $action in
  metadata) echo '<resource-agent name="fence_lab"><parameters><parameter name="port"/></parameters></resource-agent>';;
  off | reboot) . /out/fence.sh ;;
esac
"""
SET_UP = f"""set -e
    groupadd -fr haclient; id hacluster || useradd -rg haclient hacluster; id messagebus || useradd -r messagebus
    install -d -o hacluster -g haclient /var/{{lib,log}}/pacemaker /var/lib/pacemaker/{{cib,cores,pengine}}
    echo PCMK_logfile=none >/etc/default/pacemaker; echo enable_startup_fencing=0 >/etc/dlm/dlm.conf
    printf %s {shlex.quote(AGENT)} | install /dev/fd/0 /usr/sbin/fence_lab
    echo 'devices {{ types = ["ubd", 16] }}' >/etc/lvm/lvmlocal.conf
    echo dm_mod >/etc/modules-load.d/dm.conf; modprobe dm_mod
    mkdir -p /srv/vm /etc/systemd/system/pacemaker.service.d
    printf '[Service]\\nExecStartPre=mkdir -p /run/resource-agents\\n' >/etc/systemd/system/pacemaker.service.d/lab.conf
    systemctl add-wants sockets.target dbus.socket; systemctl start dbus
    systemctl enable --now corosync pacemaker
"""
CREATE = f"""set -e; vgcreate --shared vg /dev/vda; lvcreate -asy -L 64M -n vm vg
    mkfs.ocfs2 -F -q -b 4096 -N 2 -J size=4M --cluster-stack=pcmk --cluster-name={NAME} /dev/vg/vm; lvchange -an vg/vm
"""
IN_THE_WAY = f"{sys.executable} -m libo2cb.ctl.check.stacks"
ONLINE = "crm_mon -1 | grep 'Online:.*n1 n2'"


def pairs(tag, owner, values):
    each = "".join(f'<nvpair id="{owner}-{name}" name="{name}" value="{value}"/>' for name, value in values.items())
    return f'<{tag} id="{owner}-{tag}">{each}</{tag}>' if values else ""


def primitive(name, agent, **values):
    provider, program = agent.split(":")
    kind = 'class="stonith"' if provider == "stonith" else f'class="ocf" provider="{provider}"'
    monitor = f'<operations><op id="{name}-monitor" name="monitor" interval="60s"/></operations>'
    # crmsh leaves this on a resource that it has started once.
    settings = pairs("instance_attributes", name, values) + pairs(
        "meta_attributes", name, STARTED if name == "vm" else {}
    )
    return f'<primitive id="{name}" {kind} type="{program}">{settings}{monitor}</primitive>'


def clone(name, members):
    interleave = pairs("meta_attributes", f"{name}-clone", {"interleave": "true"})
    return f'<clone id="{name}-clone">{interleave}<group id="{name}-group">{members}</group></clone>'


def needs(then, first):
    beside = f'<rsc_colocation id="{then}-beside" rsc="{then}" with-rsc="{first}" score="INFINITY"/>'
    return f'<rsc_order id="{then}-after" first="{first}" then="{then}"/>{beside}'


STARTED = {"target-role": "Started"}
POWER = primitive("power", "stonith:fence_lab", pcmk_host_list="n1 n2", pcmk_delay_base="n1:0s;n2:30s")
LOCKS = primitive("dlm", "pacemaker:controld") + primitive("lvmlockd", "heartbeat:lvmlockd")
VOLUME = primitive("vg", "heartbeat:LVM-activate", vgname="vg", vg_access_mode="lvmlockd", activation_mode="shared")
VOLUME += primitive("vm", "heartbeat:Filesystem", device="/dev/vg/vm", directory="/srv/vm", fstype="ocfs2")
SHOP = primitive("shop", "heartbeat:Dummy")
SHAPES = {
    "SUSE": (clone("dlm", LOCKS + VOLUME) + SHOP, needs("shop", "dlm-clone")),
    "Red Hat": (
        clone("dlm", LOCKS) + clone("vm", VOLUME) + SHOP,
        needs("vm-clone", "dlm-clone") + needs("shop", "vm-clone"),
    ),
}


class WithoutOurDaemons(Site):
    form = StockCluster.form


def configure(cluster, resources, constraints=""):
    defaults = f"<op_defaults>{pairs('meta_attributes', 'all', {'timeout': '300s'})}</op_defaults>"
    parts = f"<resources>{POWER}{resources}</resources><constraints>{constraints}</constraints>{defaults}"
    command = f"cibadmin --modify --xml-text '<configuration>{parts}</configuration>' && crm_resource --wait"
    cluster.run(1, command, 600).check()


def runs(cluster, word):
    """All resources run, and both nodes write."""
    cluster.run(1, "crm_resource --wait", 600).check()
    state = typed(cluster, 1, "crm_mon -1r")
    assert not {"Failed", "FAILED", "Stopped", "Stopped:"} & set(state.split()), state
    everywhere(cluster, f"mountpoint /srv/vm && echo {word} >>/srv/vm/words")
    return typed(cluster, 1, "cibadmin --query --scope constraints; crm_resource --list-raw")


@pytest.mark.parametrize("shape", SHAPES)
def test_a_migration_there_and_back_keeps_all_resources_and_adds_no_fencer(shape):
    manual = dict(blocks(DOCS / "migration.md"))
    packages = tuple(cache.lacking("pacemaker", "pacemaker-cli-utils", "resource-agents", "psmisc", "dbus"))
    rig = Rig(2, 0, 1, 128, suite=uml.FASTEST, control="nobody", init=OwnDisk(), packages=packages, transport="knet")
    with stock(rig, WithoutOurDaemons) as cluster:
        cluster.each(cluster.write_corosync_conf, cluster.on)
        everywhere(cluster, SET_UP)
        cluster.wait(1, ONLINE)
        configure(cluster, clone("dlm", LOCKS))
        typed(cluster, 1, CREATE)
        configure(cluster, *SHAPES[shape])
        before = runs(cluster, "before")
        assert "Pacemaker has the DLM resource dlm" in typed(cluster, 1, IN_THE_WAY, fails=True)
        assert 'kind = "pacemaker"' in typed(cluster, 1, "ocfs2_ctl fence setup scsi --yes /dev/vda", fails=True)

        typed(cluster, 1, f"set -e; cd /root\n{manual['sh pacemaker off']}{manual['sh pacemaker lvm']}")
        everywhere(cluster, "! pidof dlm_controld && ! mountpoint /srv/vm")
        everywhere(
            cluster,
            "sed -i s/manual/pacemaker/ /etc/ocfs2/controld.toml; systemctl enable o{2cb,cfs2}_controld lvmlockd",
        )
        cluster.reboot(1, 2)
        cluster.wait(1, ONLINE)
        typed(cluster, 1, manual["sh pacemaker on"])
        assert runs(cluster, "ours") == before
        typed(cluster, 1, f"{IN_THE_WAY} && ocfs2_ctl status")

        def when_online(node):
            cluster.wait(node, f"{ONLINE} && cp /root/cib-before.xml /run/tmp")

        follow(cluster, "Going back to Pacemaker's DLM resource", {3: when_online})
        assert runs(cluster, "back") == before
        everywhere(cluster, "pidof dlm_controld")
        assert typed(cluster, 2, "uniq -c /srv/vm/words").split() == ["2", "before", "2", "ours", "2", "back"]
        assert not cluster.fenced
