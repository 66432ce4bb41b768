"""Identifiers from sysfs. The device mapper and real disks are in tests/real/vm/test_copies.py."""

from libo2cb.kernel.disks.identifiers import known_to_kernel, parse_page, stack_of

NAA = "6001405" + "0" * 24 + "7"


def page(*descriptors):
    body = b"".join(bytes((1, flags, 0, len(value) // 2)) + bytes.fromhex(value) for flags, value in descriptors)
    return b"\0\x83" + len(body).to_bytes(2) + body


def device(root, name, *lower, **attributes):
    (root / name / "slaves").mkdir(parents=True)
    for each in lower:
        (root / name / "slaves" / each.name).symlink_to(each)
    for attribute, value in attributes.items():
        (root / name / attribute).write_text(f"{value}\n")
    return root / name


def test_only_naa_and_eui_of_the_logical_unit_count():
    of_port, vendor, blank = (0x13, "5001" * 4), (0x01, b"QEMU 1".hex()), (0x03, "60" + "00" * 15)
    assert parse_page(page(of_port, vendor, blank, (0x02, "0a" * 8), (0x03, NAA))) == (f"naa.{NAA}", f"eui.{'0a' * 8}")


def test_a_truncated_identifier_is_none():
    assert parse_page(page((0x03, NAA))[:-1]) == parse_page(b"") == ()


def test_nvme_has_three_kinds_and_a_serial_number_is_none(tmp_path):
    named = device(tmp_path, "nvme0n1", wwid="uuid.0A-0b", nguid="0c-0d", eui="0e 0f")
    assert known_to_kernel(named) == ("uuid.0a0b", "eui.0c0d", "eui.0e0f")
    assert known_to_kernel(device(tmp_path, "nvme1n1", wwid="nvme.1b36-31-51454d55-00000001")) == ()


def test_a_partition_is_followed_to_its_disk_and_drbd_is_not(tmp_path):
    disk = device(tmp_path, "sda")
    assert stack_of(device(disk, "sda2", partition=2)).disks == [(disk, 2)]
    assert stack_of(device(tmp_path, "drbd0", disk)).disks == [(None, 0)]
