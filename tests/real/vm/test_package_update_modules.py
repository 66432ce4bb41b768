"""The playbook updates the previous release under mounts: on a node with both filesystems, and one with only GFS2.

apt, DKMS and the modules are real. User-Mode Linux has no headers, so a stand-in hands DKMS the lab's builds.
"""

import hashlib
import json
import re
import shutil

import pytest

from tests.package import chroot
from tests.real.vm.lab import cache, mirror, playbook, safe_writes, uml
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.playbook import DEBIANS, LUNS
from tests.simulation.older import ROOT
from tests.support.systemd_guests import POINT, stays_mounted

pytestmark = pytest.mark.apart
OCFS2 = {"device": LUNS[0], "path": "/srv/other", "format": True}
GFS2 = {"device": LUNS[1], "path": POINT, "format": True, "type": "gfs2"}
DEFAULTS = ("-e", json.dumps({"ocfs2_safe_writes": True, "ocfs2_cache_survives": True}))
OLD_DEFAULTS = ("-e", json.dumps({"ocfs2_safe_writes": True, "ocfs2_wait_for_array": True}))
MAKEFILE = """all modules:
\tif cmp -s $(M)/ocfs2_safe_writes.c new/source.c; then cp new/*.ko $(M); else cp old/*.ko $(M); fi
clean:
"""
WRITABLE_MODULES = """set -e; modules=/usr/lib/modules/$(uname -r)
    mount --mkdir --bind $modules /run/modules; umount -l $modules; cp -a /run/modules/modules.* $modules
    cp -as /run/modules/kernel $modules; echo 'deb [trusted=yes] file:/run/headers ./' >>/etc/apt/sources.list"""


def archive_with_headers(home):
    release = uml.fetch(uml.FASTEST).modules.name
    tree, archive = home / "headers", home / "archive"
    build = tree / "usr/lib/modules" / release / "build"
    old = chroot.previous_source()
    shutil.copytree(safe_writes.module("uml", uml.FASTEST).parent, build / "new")
    shutil.copy(ROOT / "libo2cb/system/safe_writes/ocfs2_safe_writes.c", build / "new/source.c")
    with pytest.MonkeyPatch.context() as patch:  # each release has its own stand-in for kprobes
        patch.setattr(safe_writes, "_KPROBES", old / "tests/real/vm/lab/uml_kprobes.h")
        built = safe_writes.module("uml", uml.FASTEST, old / "libo2cb/system/safe_writes")
    shutil.copytree(built.parent, build / "old")
    for directory in (build / "include", tree / "DEBIAN", archive):
        directory.mkdir()
    (build / "Makefile").write_text(MAKEFILE)
    (build / ".config").touch()
    control = f"Package: linux-headers-{release}\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: a\n"
    (tree / "DEBIAN/control").write_text(control)
    cache.run("dpkg-deb", "-Znone", "--build", str(tree), str(archive / "headers.deb"))
    content = (archive / "headers.deb").read_bytes()
    where = f"Filename: headers.deb\nSize: {len(content)}\nSHA256: {hashlib.sha256(content).hexdigest()}\n"
    (archive / "Packages").write_text(control + where)
    return archive


def test_both_nodes_get_their_modules_without_an_unmount_and_no_reboot_holds_the_playbook_up():
    with playbook.site(megabytes=300, more=("gfs2-utils", "dkms")) as site:
        site.install(1, 2)
        n1, n2 = nodes = list(site.nodes.values())
        headers, new = archive_with_headers(site.home), site.package
        for node in nodes:
            mirror.mount(node, headers, "/run/headers")
            mirror.mount(node, new.parent, "/run/new")
            run(node, WRITABLE_MODULES)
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
