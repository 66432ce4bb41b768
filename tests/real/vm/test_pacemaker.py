"""Migration from Pacemaker's DLM resource to our daemons, as in docs/migration.md. Pacemaker keeps mounting."""

import sys

import pytest

from tests.real.vm.lab import cache
from tests.real.vm.lab.stock import THEIRS, Rig, stock
from tests.support.manual import DOCS, blocks
from tests.support.stock_guests import SlowWriter, everywhere, typed

pytestmark = [pytest.mark.slow, pytest.mark.apart, pytest.mark.usefixtures("vms")]

SET_UP = """
    groupadd -fr haclient; id hacluster || useradd -rg haclient hacluster
    mkdir -p /var/{lib,log}/pacemaker /var/lib/pacemaker/{cib,cores,pengine} /run/resource-agents /etc/dlm
    chown -R hacluster:haclient /var/{lib,log}/pacemaker
    echo enable_startup_fencing=0 >/etc/dlm/dlm.conf
"""
CONFIGURATION = """<configuration>
<crm_config><cluster_property_set id="cib-bootstrap-options">
  <nvpair id="fencing" name="stonith-enabled" value="false"/>
</cluster_property_set></crm_config>
<resources>
  <clone id="dlm-clone"><primitive id="dlm" class="ocf" provider="pacemaker" type="controld">
    <instance_attributes id="of-dlm">
      <nvpair id="dare" name="allow_stonith_disabled" value="true"/>
    </instance_attributes>
  </primitive></clone>
  <clone id="vm-clone"><primitive id="vm" class="ocf" provider="heartbeat" type="Filesystem">
    <instance_attributes id="of-vm">
      <nvpair id="device" name="device" value="/dev/vda"/>
      <nvpair id="directory" name="directory" value="/mnt/0"/>
      <nvpair id="fstype" name="fstype" value="ocfs2"/>
    </instance_attributes>
  </primitive></clone>
</resources>
<constraints>
  <rsc_order id="after" first="dlm-clone" then="vm-clone"/>
  <rsc_colocation id="beside" rsc="vm-clone" with-rsc="dlm-clone" score="INFINITY"/>
</constraints>
<op_defaults><meta_attributes id="of-all">
  <nvpair id="patience" name="timeout" value="300s"/>
</meta_attributes></op_defaults>
</configuration>"""
MOUNTED = "until mountpoint -q /mnt/0; do sleep 2; done"
IN_THE_WAY = f"{sys.executable} -m libo2cb.check.stacks"


def test_migration_from_pacemakers_dlm_resource_loses_no_data():
    manual = dict(blocks(DOCS / "migration.md"))
    packages = cache.lacking("pacemaker", "pacemaker-cli-utils", "resource-agents", "psmisc")
    with stock(Rig(control="nobody", packages=(*packages, *THEIRS))) as cluster:
        everywhere(cluster, SET_UP)
        for node in cluster.on:
            cluster.begin(node, "pacemakerd", "pacemaker")
        typed(cluster, 1, "until crm_mon -1 | grep 'Online:.*n1 n2'; do sleep 5; done")
        typed(cluster, 1, f"cibadmin --modify --xml-text '{CONFIGURATION}'")
        everywhere(cluster, f"{MOUNTED}; pidof dlm_controld")
        before = SlowWriter(cluster, 2)
        before.goes_on()
        before.end()
        assert "Pacemaker has the DLM resource dlm" in typed(cluster, 1, IN_THE_WAY, fails=True)

        typed(cluster, 1, manual["sh pacemaker off"])
        everywhere(cluster, f"until {IN_THE_WAY}; do sleep 1; done")
        cluster.hand_over("ours")
        typed(cluster, 1, manual["sh pacemaker on"])

        everywhere(cluster, MOUNTED)
        assert typed(cluster, 1, "ours ocfs2_hb_ctl -I").startswith("OK")
        assert "Failed" not in typed(cluster, 1, "crm_mon -1")
        before.is_whole_on(1)
        after = SlowWriter(cluster, 1)
        after.goes_on()
        after.end()
        after.is_whole_on(2)
        cluster.umount_all()
        cluster.fsck()
        assert not cluster.fenced
