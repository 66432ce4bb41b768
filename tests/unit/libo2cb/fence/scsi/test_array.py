"""Whether an NVMe namespace has a path, and which disks are on one array, in a made-up sysfs."""

import pytest

from libo2cb.fence.scsi import array


def write(directory, **files):
    directory.mkdir(parents=True, exist_ok=True)
    for name, value in files.items():
        (directory / name).write_text(f"{value}\n")
    return directory


@pytest.mark.parametrize(
    ("state", "has_path"),
    [
        *(("optimized", True), ("non-optimized", True), ("", True)),
        *(("inaccessible", False), ("persistent-loss", False), ("change", False), (None, False)),
    ],
)
def test_a_live_controller_is_a_path_only_if_it_serves_that_namespace(tmp_path, state, has_path):
    namespace = write(tmp_path / "nvme0n1")
    (namespace / "device").symlink_to(tmp_path)
    write(write(tmp_path / "nvme0", hostid="n1", state="connecting") / "nvme0c0n1", ana_state="optimized")
    write(write(tmp_path / "nvme1", hostid="n1", state="live") / "nvme0c1n11", ana_state="optimized")
    if state is not None:
        write(tmp_path / "nvme1/nvme0c1n1", ana_state=state)
    assert array.has_path(namespace) == has_path


def test_an_array_is_known_by_its_subsystem_or_its_fibre_channel_node(tmp_path):
    write(tmp_path / "nvme0n1/device", hostid="n1", subsysnqn="nqn.array")
    assert array.array_names(tmp_path / "nvme0n1") == {"nqn.array"}
    for name, names in (("0x500a0980", {"0x500a0980"}), ("0x0", set())):
        write(tmp_path / "rport/fc_remote_ports/rport", node_name=name)
        assert array.array_names(write(tmp_path / "rport/sda")) == names
