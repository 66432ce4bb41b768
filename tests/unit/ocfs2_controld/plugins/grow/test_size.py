"""Which device of a node has to have the new size."""

from libo2cb.kernel.disks import block
from ocfs2_controld.plugins.grow import size
from protocol.grow import Measure


def test_an_unmounted_disk_counts_unless_it_is_a_copy(tmp_path, monkeypatch):
    monkeypatch.setattr(block, "BY_NAME", tmp_path / "block")
    monkeypatch.setattr(size, "UDEV_DATA", tmp_path)
    (disk := tmp_path / "block/nvme0n1").mkdir(parents=True)
    for name, value in {"size": "2", "dev": "259:0", "nguid": "0a"}.items():
        (disk / name).write_text(f"{value}\n")
    (tmp_path / "b259:0").write_text("E:ID_FS_TYPE=ocfs2\nE:ID_FS_UUID=ab-cd\n")
    for in_use in ([disk], None):
        assert size.measure(Measure("ABCD", 1024, "vm", ("eui.0a",)), in_use) == ""
        assert "has 1024 bytes there, not 2048: rescan" in size.measure(
            Measure("ABCD", 2048, "vm", ("eui.0a",)), in_use
        )
    assert size.measure(Measure("ABCD", 2048, "vm", ("eui.0b",)), None) == ""
    assert size.measure(Measure("EF01", 2048, "vm"), None) == ""
