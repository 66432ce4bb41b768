"""Real filesystems with the links driver: on the symlinks alone, and beside dlm_controld as the manual has it."""

import io
import subprocess
from dataclasses import replace

import pytest

from libo2cb.drivers import traits
from tests.demo.layout import Printer
from tests.real.vm import over_links
from tests.real.vm.lab import cache
from tests.real.vm.lab.corosync import DEADLINE, LINKS, NAME, Cluster
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import THEIRS


@pytest.mark.long
def test_a_node_is_stopped_fenced_unlinked_and_removed_under_writers():
    shown = io.StringIO()
    try:
        over_links.show(Printer(shown, colour=False))
    finally:
        print(shown.getvalue())
    assert "| STOPPED" in shown.getvalue()


@pytest.mark.apart
def test_our_helper_mounts_beside_dlm_controld_on_freshly_booted_nodes():
    root = cache.unpacked(*THEIRS)
    start_dlm_controld = f"""
        export LD_LIBRARY_PATH={root}/usr/lib/x86_64-linux-gnu PATH=$PATH:{root}/usr/sbin
        ln -s . /dev/misc; mkdir -p /run/vm /run/dlm_controld /var/log/dlm_controld
        setsid dlm_controld --foreground >/out/dlm.output 2>&1 </dev/null &
        until [ "$(dlm_tool status 2>&1 | grep -c '^node . M')" = 2 ]; do sleep 1; done
    """
    as_packaged = replace(LINKS, modules=traits("dlm").modules)
    with VmLab.up() as lab, Cluster.up(lab, (1, 2), as_packaged, "the recipe") as cluster:
        make = f"mkfs.ocfs2 -F -q -b 4096 -N 2 -J size=4M --cluster-stack=cman --cluster-name={NAME}"
        subprocess.run((*make.split(), lab.disk), check=True, stdin=subprocess.DEVNULL, capture_output=True)
        cluster.each(lambda node: cluster.run(node, start_dlm_controld).check(), cluster.on)
        for node, guest in cluster.guests.items():
            assert guest.run("cat /sys/fs/ocfs2/cluster_stack").check().strip() == "o2cb"
            guest.call("libo2cb.tools.mount", "main", ["/dev/vda", "/run/vm"], seconds=DEADLINE).check()
            guest.run(f"echo n{node} >>/run/vm/log").check()
        assert cluster.run(1, "cat /run/vm/log").check().split() == ["n1", "n2"]
        cluster.each(cluster.power_off, cluster.on)
