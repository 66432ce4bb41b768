from libo2cb.ctl.lockspaces import with_labels
from libo2cb.kernel.disks.labels import labels
from libo2cb.status.facts import Facts
from tests.unit import samples


def test_a_volume_that_is_not_mounted_here_gets_its_label_from_udev(tmp_path):
    assert labels(tmp_path) == {}
    links = {
        "by-uuid/94a94c12-ff61-4dd8-94bf-9d0cf62f3987": "../../dm-3",
        "by-label/my\\x20büro": "../../dm-3",
        "by-uuid/7b61593d-5e2f-4c0b-9a3d-1f00aa55ee01": "../../sdb",
    }
    for name, device in links.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).symlink_to(device)
    facts = Facts(ocfs2=samples.ocfs2(groups=(samples.vm(label=""), samples.backup(label="", here=False))))
    named = with_labels(facts, labels(tmp_path))
    assert (named.fs_name(samples.VM), named.fs_name(samples.BK)) == ("7B61593D", "my büro")
