"""Which of udev's links stands for a disk."""

import pytest

from libo2cb.kernel.disks.disk_names import stable_path


@pytest.mark.parametrize(
    "links",
    [
        ("wwn-0x5", "scsi-35", "scsi-25", "scsi-SVENDOR_5"),
        ("scsi-35", "scsi-25"),
        ("nvme-eui.5", "nvme-uuid.5", "nvme-MODEL_5"),
        ("nvme-nvme.1b36-35", "nvme-MODEL_5"),
    ],
)
def test_the_first_of_these_links_is_the_stable_name(tmp_path, links):
    (by_id := tmp_path / "disk" / "by-id").mkdir(parents=True)
    for link in links:
        (by_id / link).symlink_to(tmp_path / "the-disk")
    assert stable_path(str(tmp_path / "the-disk"), tmp_path) == str(by_id / links[0])


@pytest.mark.parametrize("name", ["rbd/pool/vm", "rbd/pool/namespace/vm"])
def test_an_image_of_ceph_is_named_by_its_pool(tmp_path, name):
    (tmp_path / name).parent.mkdir(parents=True)
    (tmp_path / "rbd0").touch()
    (tmp_path / name).symlink_to(tmp_path / "rbd0")
    assert stable_path(str(tmp_path / "rbd0"), tmp_path) == str(tmp_path / name)
