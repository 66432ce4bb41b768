"""What docs/images.md advises for a volume with the feature refcount."""

import re
import subprocess

import pytest

from libo2cb.volumes import profile
from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.stock import Rig, stock
from tests.support.manual import DOCS
from tests.support.stock_guests import typed

pytestmark = pytest.mark.apart
MKFS = "mkfs.ocfs2 -qF -M local -b 4096 -C 64K -J size=4M"
SHARED_FILES = """cd /srv/vm; head -c 3000000 /dev/urandom >plain; truncate -s 40M sparse
for at in 3 9 30; do dd if=plain of=sparse bs=1M count=1 seek=$at conv=notrunc; done
for name in plain sparse; do
    cp --reflink=always $name $name.copy; cp --reflink=always $name $name.changed
    dd if=/bin/dash of=$name.changed bs=4k seek=800 conv=notrunc
done
head -c 1M /dev/urandom >a; cat a a >b; md5sum a b plain* sparse* >sums"""


def test_the_manual_finds_and_replaces_shared_files_and_cp_shares_no_more():
    find, replace = re.findall(r"```sh\n(.*)\n```", (DOCS / "images.md").read_text())
    with stock(Rig(1, 0, 1, kind="uml", suite=uml.FASTEST, control="nobody")) as cluster:
        cluster.run(1, f"{MKFS} /dev/vda; mount --mkdir /dev/vda /srv/vm; ({SHARED_FILES})").check()
        safe_writes.load(cluster, 1)
        cluster.run(1, "cd /srv/vm; head -c 1M /dev/urandom >shared-by-nobody; cp shared-by-nobody new-copy").check()
        shared = cluster.run(1, find).check().split()
        names = ["a", "b", *(name + end for name in ("plain", "sparse") for end in ("", ".changed", ".copy"))]
        assert sorted(shared) == [f"/srv/vm/{name}" for name in names]

        for path in shared:
            cluster.run(1, replace.replace("FILE", path)).check()
        assert cluster.run(1, find).check() == ""
        cluster.run(1, "(cd /srv/vm; md5sum -c sums) && umount /srv/vm").check()
        cluster.fsck(0)


def test_a_copy_to_a_new_volume_is_whole_and_tunefs_never_finishes():
    [copy] = re.findall(r"`(cp -a [^`]*)`", (DOCS / "images.md").read_text())
    with stock(Rig(1, 0, 2, kind="uml", suite=uml.FASTEST, control="nobody")) as cluster:
        typed(cluster, 1, f"{MKFS} /dev/vda; mount --mkdir /dev/vda /srv/vm; ({SHARED_FILES})")
        typed(cluster, 1, f"{MKFS} {profile.FEATURES} /dev/vdb; mount --mkdir /dev/vdb /srv/new; {copy}")
        typed(cluster, 1, "umount /srv/{vm,new}; mount /dev/vdb /srv/new; (cd /srv/new; md5sum -c sums)")
        cluster.umount_all()
        cluster.fsck(1)
        with pytest.raises(AssertionError, match="refcount_extent_insert"):
            cluster.fsck(0)
        # A limit of processor time does not depend on the host's load.
        remove = ("prlimit", "--cpu=10", "tunefs.ocfs2", "--fs-features=norefcount", cluster.disks[0].image)
        assert subprocess.run(remove, check=False, stdin=subprocess.DEVNULL).returncode == -9
