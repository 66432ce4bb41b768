"""The playbook updates the previous release under mounts: on a node with both filesystems, and one with only GFS2.

apt, DKMS and the modules are real. Only the kernel's headers are a stand-in.
"""

import json
import re

import pytest

from tests.package import chroot
from tests.real.vm.lab import headers, mirror, playbook
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.playbook import DEBIANS, LUNS
from tests.simulation.older import ROOT
from tests.support.systemd_guests import POINT, stays_mounted

pytestmark = pytest.mark.apart
OCFS2 = {"device": LUNS[0], "path": "/srv/other", "format": True}
GFS2 = {"device": LUNS[1], "path": POINT, "format": True, "type": "gfs2"}
DEFAULTS = ("-e", json.dumps({"ocfs2_safe_writes": True, "ocfs2_cache_survives": True}))
OLD_DEFAULTS = ("-e", json.dumps({"ocfs2_safe_writes": True, "ocfs2_wait_for_array": True}))
ADD_HEADERS = "echo 'deb [trusted=yes] file:/run/headers ./' >>/etc/apt/sources.list"


def test_both_nodes_get_their_modules_without_an_unmount_and_no_reboot_holds_the_playbook_up():
    with playbook.site(megabytes=300, more=("gfs2-utils", "dkms")) as site:
        site.install(1, 2)
        n1, n2 = nodes = list(site.nodes.values())
        archive, new = mirror.of_files(headers.package(ROOT, chroot.previous_source())), site.package
        for node in nodes:
            mirror.mount(node, archive, "/run/headers")
            mirror.mount(node, new.parent, "/run/new")
            run(node, ADD_HEADERS)
        volumes = {"n1": {"ocfs2_volumes": [OCFS2, GFS2]}, "n2": {"ocfs2_volumes": [GFS2]}}
        site.package = chroot.previous_package("bookworm")
        site.inventory(1, 2, volumes=2, **volumes)
        old_playbook = chroot.previous_source() / "libo2cb/system/ansible/cluster.yml"
        site.play(*OLD_DEFAULTS, version=DEBIANS, book=old_playbook).check()
        both(nodes, lambda node: run(node, "systemctl start writer"))

        with stays_mounted(n1), stays_mounted(n2):
            run(n2, "apt-get purge -y linux-headers-$(uname -r)")
            refused = n2.run("apt-get install -y /run/new/*.deb")
            assert "not updated, because the module gfs2_safe_writes cannot be built" in refused.out
            site.package = new
            site.inventory(1, 2, volumes=2, **volumes)
            assert "is now called ocfs2_cache_survives" in site.play(*OLD_DEFAULTS, version=DEBIANS).out
            output = site.play(*DEFAULTS, version=DEBIANS).check()
        assert re.findall(r"Run apt-get: Update the package on (\w+)]", output) == ["n1", "n2"]

        both(nodes, lambda node: node.until("sleep 2; ocfs2_ctl status --strict"))
        assert "an older ocfs2_safe_writes is loaded" in run(n1, "ocfs2_ctl status")
        assert "ocfs2_safe_writes" not in run(n2, "ocfs2_ctl status; ocfs2_ctl check")
        for node in nodes:
            assert "an older gfs2_safe_writes is loaded" in run(node, "ocfs2_ctl status")
            assert "gfs2_safe_writes.ko" in run(node, "modprobe --show-depends gfs2")
        run(n1, "ocfs2_ctl ok-to-stop; systemctl restart /srv/other; touch /srv/other/file")
        run(n2, f"systemctl restart {POINT}; touch {POINT}/file")
