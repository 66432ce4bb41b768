"""In the guest of lio.py: exports every disk through configfs, on the addresses that are its arguments.

After --gateways, each address gets a portal group and devices of its own, with the same serial numbers. After
--controllers, each gets a portal group and an ALUA group over the same devices. --disguised changes the vendor.
--fileio makes backstores that write through, and --buffered adds targetcli's write_back to those.
"""

import re
import subprocess
import sys
from pathlib import Path
from typing import Final

IQN: Final = "iqn.2007-09.invalid.lab"
TARGET: Final = f"{IQN}:disks"
DATABASE: Final = Path("/out/target")
"""Where the kernel writes the keys that are to survive a power loss."""
OTHER_COMPANY: Final = "02abcd"
_TREE: Final = Path("/sys/kernel/config/target")
_STORES: Final = _TREE / ("core/fileio_0" if "--fileio" in sys.argv else "core/iblock_0")
_HOSTS: Final = [f"n{number}" for number in range(1, 17)]


def _make(directory: Path, **attributes: object) -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    for name, value in attributes.items():
        (directory / name).write_text(str(value))
    return directory


def _backstore(name: str, lun: int, disk: Path) -> Path:
    """Device-mapper lies between the target and the disk, so that commands can be held in flight."""
    with disk.open("rb") as file:
        table = f"0 {file.seek(0, 2) // 512} linear {disk} 0"
    subprocess.run(("dmsetup", "create", name, "--noudevsync", "--table", table), check=True)
    mapped = f"/dev/dm-{len(list(Path('/sys/block').glob('dm-*'))) - 1}"
    control = f"udev_path={mapped}"
    if "--fileio" in sys.argv:
        control = f"fd_dev_name={mapped}{',fd_buffered_io=1' if '--buffered' in sys.argv else ''}"
    store = _make(_STORES / name, control=control, enable=1)
    serial = f"{lun:025x}"
    if "--disguised" in sys.argv:
        _make(store / "wwn", vendor_id="NAS", company_id=f"0x{OTHER_COMPANY}")
    _make(store / "wwn", vpd_unit_serial=serial)
    saved = DATABASE / "pr" / f"aptpl_{serial}"
    for key in re.findall(r"(?s)PR_REG_START: \d+\n(.*?)PR_REG_END", saved.read_text() if saved.exists() else ""):
        _make(store / "pr", res_aptpl_metadata=",".join(key.split()))
    return store


def main() -> None:
    """Set the target up."""
    _make(DATABASE / "pr")
    _make(_TREE, dbroot=DATABASE)  # possible only before a fabric is loaded
    subprocess.run(("modprobe", "iscsi_target_mod"), check=True)
    portals = [word for word in sys.argv[1:] if not word.startswith("--")]
    groups = [[address] for address in portals] if {"--gateways", "--controllers"} & set(sys.argv) else [portals]
    for number, addresses in enumerate(groups, 1):
        _export(number, addresses)


def _export(number: int, addresses: list[str]) -> None:
    group = _make(_TREE / "iscsi" / TARGET / f"tpgt_{number}")
    _make(group / "attrib", authentication=0)
    for lun, disk in enumerate(sorted(Path("/dev").glob("vd?"))):
        exported = _make(group / f"lun/lun_{lun}")
        name = f"lun{lun}-{number}" if number > 1 and "--gateways" in sys.argv else f"lun{lun}"
        store = _STORES / name
        (exported / "disk").symlink_to(store if store.exists() else _backstore(name, lun, disk))
        if "--controllers" in sys.argv:
            _make(store / f"alua/c{number}", tg_pt_gp_id=number, alua_access_type=1, nonop_delay_msecs=0)
            _make(exported, alua_tg_pt_gp=f"c{number}")
        for host in _HOSTS:  # saved keys are restored only for hosts that are listed
            (_make(group / f"acls/{IQN}:{host}/lun_{lun}") / "lun").symlink_to(exported)
    _make(group, enable=1)
    for address in addresses:
        _make(group / f"np/{address}:3260")


if __name__ == "__main__":
    main()
