"""Volumes and fstab: what is wrong, and what is only worth a note."""

from dataclasses import replace

import pytest

from libo2cb.check.volumes import of_volumes, parse_fstab
from libo2cb.kernel.superblock import Superblock

VM = Superblock("AB" * 16, "my vm", 4096, 4096, 4, "cman", "prod", False)
OTHER = replace(VM, uuid="CD" * 16, label="other")
LINE = "/m ocfs2 _netdev,x-systemd.requires=ocfs2-cluster.service"


@pytest.mark.parametrize(
    ("second", "fstab", "found"),
    [
        (VM, f'#/dev/x /m ocfs2\n\n\tLABEL="my\\040vm"\t{LINE}\r\n/dev/y / ext4', []),
        (OTHER, f"UUID=abababab-abab-abab-abab-abababababab {LINE}", []),
        (OTHER, "/dev/a /m ocfs2 noauto", []),
        (OTHER, "/dev/vg/lv /m ocfs2 _netdev,x-systemd.requires=ocfs2-lvm@vg.service", ["note fstab"]),
        (OTHER, f"/dev/a {LINE},nofail", ["note fstab"]),
        (OTHER, "/dev/a /m ocfs2", ["wrong fstab"]),
        (OTHER, "/dev/a /m ocfs2 _netdev,x-systemd.requires=o2cb_controld.service", ["wrong fstab"]),
        (replace(OTHER, label=VM.label), f"LABEL=my\\040vm {LINE}", ["wrong fstab"]),
        (replace(OTHER, cluster="guest"), "", ["note volumes"]),
        (replace(OTHER, cluster="guest"), f"/dev/b {LINE}", ["wrong volumes"]),
        (replace(OTHER, stack="pcmk"), f"/dev/a {LINE}\n/dev/b {LINE}", ["wrong volumes"]),
        (replace(OTHER, slots=2), "", ["note volumes"]),
        (replace(OTHER, stack="", cluster=""), "/dev/b /m ocfs2 defaults", ["note volumes"]),
    ],
)
def test_beside_a_good_volume(second, fstab, found):
    lines = of_volumes({"/dev/a": VM, "/dev/b": second}, parse_fstab(fstab), (), driver="dlm", cluster="prod", nodes=3)
    assert [f"{line.grade} {line.topic}" for line in lines if line.grade != "fine"] == found
