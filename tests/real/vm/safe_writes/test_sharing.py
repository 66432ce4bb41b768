"""On a volume with the feature refcount, the module makes cp copy. test_aimed.py has the ranges that it refuses."""

import pytest

from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.safe_writes import scenes

pytestmark = [pytest.mark.apart, pytest.mark.parametrize("with_module", [True, False])]
COPY = """set -e; mkfs.ocfs2 -qF -M local -b 4096 /dev/vda; mount --mkdir -t ocfs2 /dev/vda /srv/files; cd /srv/files
    mkdir team; setfacl -d -m g:users:rwx team; echo hello >note; cp note team
    cd /; umount /srv/files; mount -t ocfs2 /dev/vda /srv/files"""


def test_a_small_file_can_be_copied_into_a_folder_with_a_default_acl(with_module):
    with stock(Rig(1, 0, 1, suite=uml.FASTEST, control="nobody", packages=("acl",))) as cluster:
        if with_module:
            safe_writes.load(cluster, 1)
        cluster.run(1, COPY).check()
        said = cluster.run(1, "cd /srv/files; cat team/note && getfacl team/note && touch new").out
        cluster.power_off_unchecked(1)
    assert (said.startswith("hello\n") and "group:users:rwx" in said) == with_module, said


def test_a_refused_write_after_a_copy_destroys_no_older_data(with_module):
    scene = ("write_after_a_copy",)
    wrong = scenes.play("refusals", uml.FASTEST, "older", [scene], with_module=with_module, logs_errors=True)[scene]
    assert (wrong == 0) == with_module, f"{wrong} blocks are wrong"
