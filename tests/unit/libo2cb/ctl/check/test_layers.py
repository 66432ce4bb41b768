"""Which layers under a volume fail the check. tests/real/vm/test_layers.py has real ones, and the setup."""

from dataclasses import replace

import pytest

from libo2cb.ctl.check.layers import check_layers
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.volumes import fstab
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

VM = Superblock("AB" * 16, "vm", 4096, 4096, 4, "cman", "prod", False)
LAYERS = {
    "linear": ("dm-", "LVM-a", {"dm/name": "vg-vm"}),
    "thin": ("dm-", "LVM-b", {"dm/name": "vg-pool_tdata"}),
    "cache": ("dm-", "LVM-c", {"dm/name": "vg-vm_corig"}),
    "luks": ("dm-", "CRYPT-LUKS2-d", {}),
    "drbd": ("drbd", "", {}),
    "bcache": ("bcache", "", {}),
    "stripes": ("md", "", {"md/level": "raid0"}),
    "mirror": ("md", "", {"md/level": "raid1", "md/bitmap/metadata": "internal"}),
    "md-cluster": ("md", "", {"md/level": "raid1", "md/bitmap/metadata": "clustered"}),
}


@pytest.fixture
def grades(tmp_path, monkeypatch):
    sysfs = Sysfs(tmp_path, monkeypatch)

    def check(stack, line="{} /m ocfs2 defaults", volume=VM, nodes=2):
        lower = "sda"
        sysfs.disk(lower)
        for number, layer in enumerate(reversed(stack.split(" on "))):
            prefix, uuid, attributes = LAYERS[layer]
            name = f"{prefix}{number}"
            sysfs.mapped(name, uuid, lower)
            for attribute, value in attributes.items():
                (sysfs.sys / name / attribute).parent.mkdir(exist_ok=True)
                (sysfs.sys / name / attribute).write_text(value)
            lower = name
        path = f"/dev/{lower}"
        return [it.grade for it in check_layers({path: volume}, fstab.parse(line.format(path)), nodes)]

    return check


@pytest.mark.parametrize(
    "stack", ["linear on thin", "luks on cache", "bcache", "mirror", "md-cluster on thin", "thin on drbd"]
)
def test_a_layer_with_state_of_its_own_fails_at_any_depth(grades, stack):
    assert grades(stack) == ["wrong"]


@pytest.mark.parametrize(
    "stack", ["linear on luks", "stripes", "linear on md-cluster", "linear on drbd on thin on mirror"]
)
def test_a_layer_that_all_nodes_see_alike_passes(grades, stack):
    assert grades(stack) == []


@pytest.mark.parametrize("line", ["LABEL=vm /m auto noauto", "{0} /m ocfs2 defaults\n{0} /n ocfs2 rw"])
def test_a_volume_fails_once_however_it_is_named(grades, line):
    assert grades("mirror", line) == ["wrong"]


@pytest.mark.parametrize(
    "use",
    [
        {"line": "LABEL=other /m ocfs2 defaults"},
        {"line": "{} /m gfs2 lockproto=lock_nolock"},
        {"volume": replace(VM, stack="", cluster="")},
        {"nodes": 1},
    ],
)
def test_a_volume_that_this_node_shares_with_nobody_passes(grades, use):
    assert grades("mirror", **use) == []
