"""A made-up /sys/block and /dev, because tests cannot create SCSI disks or multipath devices."""

from pathlib import Path

from libo2cb.kernel.disks import block


class Sysfs:
    """A device is a plain file in `dev`, and has a directory of the same name in `sys`."""

    def __init__(self, root, monkeypatch):
        self.dev, self.sys, self._devices = root / "dev", root / "sys", {}
        self.by_id = self.dev / "by-id"
        self.by_id.mkdir(parents=True)
        monkeypatch.setattr(block, "in_sysfs", lambda path: self._devices.get(Path(path).resolve().name))

    def _add(self, name, directory, link="", **attributes):
        self._devices[name] = directory
        for each in ("slaves", "holders", "device", "dm"):
            (directory / each).mkdir(parents=True)
        for attribute, value in attributes.items():
            (directory / attribute).write_text(f"{value}\n")
        (self.dev / name).touch()
        if link and not (self.by_id / link).exists():
            (self.by_id / link).symlink_to(self.dev / name)
        return str(self.dev / name)

    def disk(self, name, wwn=""):
        return self._add(
            name, self.sys / name, wwn and f"wwn-0x{wwn}", **({"device/wwid": f"naa.{wwn}"} if wwn else {})
        )

    def partition(self, disk):
        return self._add(f"{disk}1", self.sys / disk / f"{disk}1", partition=1)

    def mapped(self, name, uuid, *lower):
        path = self._add(name, self.sys / name, f"dm-uuid-{uuid}", **{"dm/uuid": uuid})
        for each in lower:
            (self.sys / name / "slaves" / each).symlink_to(self._devices[each])
            (self._devices[each] / "holders" / name).symlink_to(self.sys / name)
        return path
