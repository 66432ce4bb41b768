"""Dead paths, from files in the layout of sysfs."""

from libo2cb.ctl.check.paths import dead_paths

STATUS = "mpatha: 0 204800 multipath 2 0 0 0 1 1 A 0 3 2 8:0 A 1 0 1 8:16 F 1 0 1 8:32 F 1 0 1"


def lay(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_each_path_that_the_transport_or_multipath_has_given_up_is_named_once(tmp_path):
    for name, number, state in (("sda", 0, "running"), ("sdb", 16, "transport-offline"), ("sdc", 32, "running")):
        lay(tmp_path / "slaves" / name, {"dev": f"8:{number}", "device/state": state})
    assert [line.what for line in dead_paths([("LUN", tmp_path), ("volume", tmp_path)], STATUS)] == [
        "the path /dev/sdb to LUN is down (transport-offline)",
        "the path /dev/sdc to LUN is down (multipath has marked it as failed)",
    ]


def test_the_controllers_of_an_nvme_subsystem_are_its_paths(tmp_path):
    lay(tmp_path / "nvme0n1/device", {"nvme0/state": "live", "nvme1/state": "connecting"})
    [line] = dead_paths([("LUN", tmp_path / "nvme0n1")], "")
    assert line.what == "the path nvme1 to LUN is down (connecting)"
    assert "nvme list-subsys" in line.do
