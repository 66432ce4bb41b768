"""The plan of `ocfs2_ctl fence setup sbd`: the disks, /etc/default/sbd, sbd's unit and controld.toml."""

import os
import re
import shlex
import stat
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.ctl.setup.changes import Change, Command, edit_configuration, edit_file
from libo2cb.fence import sbd
from libo2cb.fence.runner import execute
from libo2cb.fence.secret_file import DeviceError
from libo2cb.tools.common import Failure

ENVIRONMENT = Path("/etc/default/sbd")
UNIT = Path("/etc/systemd/system/sbd.service")
DEV = Path("/dev")
MAX_DISKS: Final = 3
MAX_NAME_BYTES: Final = 63
"""Of a slot."""
USED_BYTES: Final = 4 * 1024 * 1024
"""sbd writes 511 sectors, of up to 4 KiB each."""
WATCHDOG_SECONDS: Final = 15
MULTIPATH_WATCHDOG_SECONDS: Final = 60
"""A node resets when it cannot read the disk for this long, so it must outlast the failover of a path."""
DELAY_MARGIN_SECONDS: Final = 15

_UNIT: Final = """\
# Written by `ocfs2_ctl fence setup sbd`. It replaces the package's unit, which stops sbd together with corosync: the
# other nodes would then recover a node that still writes, because it reads no message and its watchdog is off.
[Unit]
Description=Shared-storage based fencing daemon
Documentation=man:sbd(8)
Wants=network-online.target
After=network-online.target systemd-modules-load.service open-iscsi.service iscsid.service multipathd.service
Before=corosync.service ocfs2_controld.service
RefuseManualStop=true

[Service]
Type=forking
PIDFile=/run/sbd.pid
EnvironmentFile={environment}
{load}ExecStart=/usr/sbin/sbd $SBD_OPTS -p /run/sbd.pid watch
# While a lockspace is left the watchdog must stay armed, and only a clean exit disarms it.
ExecStop=/bin/sh -c 'if ls /sys/kernel/dlm/*/id >/dev/null 2>&1; then kill -KILL $MAINPID; else kill $MAINPID; fi'
TimeoutStartSec={start_seconds}

[Install]
WantedBy=multi-user.target
"""
_SOFTDOG: Final = "ExecStartPre=/sbin/modprobe softdog\n"


def plan(
    configuration: Path,
    fencing: Fencing,
    node: str,
    disks: Sequence[str],
    *,
    watchdog: str = "",
    seconds: int | None = None,
) -> list[Change]:
    """The changes on this node. A disk that has an sbd header is left as it is.

    Slots are not allocated here: a node must not look fenceable before its own sbd has started.

    Args:
        configuration: controld.toml.
        fencing: its table [fencing].
        node: this node's name.
        disks: their stable paths.
        watchdog: the device; by default /dev/watchdog, which is softdog if the machine has none.
        seconds: the watchdog's time-out, for new disks.

    Raises:
        Failure: sbd cannot be set up this way.
    """
    if not re.fullmatch(rf"[\w.:-]{{1,{MAX_NAME_BYTES}}}", node, re.ASCII):
        raise Failure(
            f"sbd cannot use the node name {node}: it takes {MAX_NAME_BYTES} letters, digits, dots and dashes"
        )
    if len({os.path.realpath(disk) for disk in disks}) != len(disks) or len(disks) > MAX_DISKS:
        raise Failure(f"sbd takes up to {MAX_DISKS} disks, and each only once")
    watchdog, load_softdog = _choose_watchdog(watchdog)
    headers = {disk: _header_or_blank(disk) for disk in disks}
    header = _timeouts(headers, seconds)
    settings = {
        "SBD_DEVICE": ";".join(disks),
        "SBD_WATCHDOG_DEV": watchdog,
        "SBD_WATCHDOG_TIMEOUT": str(header.watchdog),
        "SBD_PACEMAKER": "no",
        "SBD_SYNC_RESOURCE_STARTUP": "no",
        "SBD_STARTMODE": "always",
        "SBD_DELAY_START": "yes",  # a node that reboots quickly must not clear its slot while it is being fenced
        "SBD_OPTS": f"-n {node}",
    }
    unit = _UNIT.format(environment=ENVIRONMENT, load=_SOFTDOG * load_softdog, start_seconds=header.msgwait + 180)
    files = [edit_file(ENVIRONMENT, lambda text: with_settings(text, settings)), edit_file(UNIT, lambda _: unit)]
    create = ("-1", str(header.watchdog), "-4", str(header.msgwait), "create")
    changes: list[Change] = [
        Command(f"Write sbd's header and slots to the blank disk {disk}", (sbd.PROGRAM, "-d", disk, *create))
        for disk in disks
        if headers[disk] is None
    ]
    changes += files
    watched = {watcher.disk for watcher in sbd.watchers()}
    if watched and watched != {os.path.realpath(disk) for disk in disks}:
        why = f"sbd already runs here on {' and '.join(sorted(watched))}, and cannot be restarted safely"
        raise Failure(f"{why}: to change its disks, run `systemctl disable sbd` and reboot first")
    if not watched or any(file.text != file.old_text for file in files):
        changes.append(Command("Start sbd at every boot", ("systemctl", "reenable", "sbd.service")))
    if not watched:
        purpose = f"Start sbd now. This takes {header.msgwait} s and arms {watchdog}"
        changes.append(Command(purpose, ("systemctl", "start", "sbd.service")))
    # Last, so that the daemon is never told to rely on an sbd that has failed to start.
    device = {"agent": "fence_sbd", "options": {"devices": ",".join(disks)}}
    delay = {"delay": round(max(header.msgwait + DELAY_MARGIN_SECONDS, fencing.delay or 0))}
    changes.append(edit_configuration(configuration, device, lambda old: "fence_sbd" in old["agent"], delay))
    return changes


def stable_path(device: str) -> str:
    """A path that names the disk on every node and after every boot, if udev has made one."""
    real = os.path.realpath(device)
    for pattern in ("dm-uuid-*", "wwn-*", "scsi-[23]*", "nvme-eui.*", "virtio-*"):
        for link in sorted((DEV / "disk" / "by-id").glob(pattern)):
            if os.path.realpath(link) == real:
                return str(link)
    return str(Path(device).absolute())


def with_settings(text: str, settings: Mapping[str, str]) -> str:
    """An environment file with these values. A line that is superseded becomes a comment. Pure."""
    lines, missing = [], dict(settings)
    for line in text.splitlines():
        found = re.match(r"\s*(\w+)\s*=\s*(.*?)\s*$", line)
        if found is None or found[1] not in settings:
            lines.append(line)
            continue
        name, old = found[1], found[2].strip("\"'")
        wanted = settings[name]
        if name == "SBD_OPTS":
            wanted = " ".join((*re.sub(r"(^|\s)-n\s*\S+", " ", old).split(), wanted))
        lines += [line] if old == wanted else [f"#{line}", f'{name}="{wanted}"']
        missing.pop(name, None)
    return "".join(f"{line}\n" for line in (*lines, *(f'{name}="{value}"' for name, value in missing.items())))


def _choose_watchdog(wished: str) -> tuple[str, bool]:
    """The device, and whether softdog must be loaded for it."""

    def numbered(device: str) -> str:
        name = Path(os.path.realpath(device)).name
        return "watchdog0" if name == "watchdog" else name

    device = wished or str(DEV / "watchdog")
    present = sorted(str(path) for path in DEV.glob("watchdog[0-9]*"))
    if not (re.fullmatch(r"watchdog\d+", numbered(device)) and Path(device).exists()):
        if wished:
            raise Failure(f"{wished} is not a watchdog device; this node has {' and '.join(present) or 'none'}")
        return device, True
    holders = {numbered(path): program for path, program in sbd.watchdog_holders().items() if program != "sbd"}
    if holder := holders.get(numbered(device)):
        who = f"{holder} (Proxmox VE's high availability)" if holder == "watchdog-mux" else holder
        free = [path for path in present if numbered(path) not in holders]
        second = f"--watchdog {free[0]}" if free else "load the driver of a second watchdog and name it with --watchdog"
        raise Failure(
            f"{who} holds {device}, and sbd needs a watchdog of its own. Alternatives: {second}; SCSI reservations"
            " (ocfs2_ctl fence setup scsi DEVICE); or a power device such as fence_ipmilan"
        )
    with suppress(OSError):
        identity = Path("/sys/class/watchdog", numbered(device), "identity").read_text()
        return device, identity.strip() == "Software Watchdog"
    return device, False


def _header_or_blank(disk: str) -> sbd.Header | None:
    """The disk's header; None if it is certain that it holds nothing."""
    if re.search(r"""[\s,;"'\\$`]""", disk):
        raise Failure(
            f"sbd and fence_sbd cannot use the path {disk}: name the disk by one without spaces or punctuation"
        )
    with suppress(DeviceError):
        return sbd.Sbd(sbd.PROGRAM).header(disk)
    try:
        with open(disk, "rb", opener=lambda path, flags: os.open(path, flags | os.O_EXCL | os.O_NONBLOCK)) as file:
            if not stat.S_ISBLK(os.fstat(file.fileno()).st_mode):
                raise Failure(f"{disk} is not a block device")
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # another node may have written to it
            start = file.read(USED_BYTES)
    except OSError as error:
        raise Failure(f"cannot use {disk} for sbd: {error.strerror}; it needs a small shared disk of its own") from None
    if start.startswith(b"SBD_SBD_"):  # never advise erasing it: other nodes may depend on it
        raise Failure(f"{disk} has an sbd header, but sbd cannot read it: see `sbd -d {disk} dump`")
    if len(start) < USED_BYTES:
        raise Failure(f"{disk} is too small: sbd needs {USED_BYTES >> 20} MiB")
    signatures = execute("wipefs", ("wipefs", "--no-act", "--noheadings", "--output=TYPE", disk), 60.0)
    if not signatures.ok:
        raise Failure(f"cannot tell whether {disk} holds data: {signatures.text}")
    if found := " and ".join(dict.fromkeys(signatures.output.split())):
        raise Failure(f"{disk} holds data ({found}), and is not overwritten: sbd needs a small shared disk of its own")
    if any(start):
        erase = f"dd if=/dev/zero of={shlex.quote(disk)} bs=1M count={USED_BYTES >> 20} oflag=direct"
        raise Failure(f"{disk} holds data of an unknown kind, and is not overwritten. If nothing needs it: {erase}")
    return None


def _timeouts(headers: Mapping[str, sbd.Header | None], wished: int | None) -> sbd.Header:
    existing = {header for header in headers.values() if header is not None}
    if len(existing) > 1:
        raise Failure("these sbd disks have different time-outs, and sbd would refuse them")
    for header in existing:
        if wished not in (None, header.watchdog):
            raise Failure(f"the sbd disk exists, with a watchdog time-out of {header.watchdog} s, and is not changed")
        if header.msgwait <= header.watchdog:
            raise Failure(f"the sbd disk is unsafe: msgwait, {header.msgwait} s, must exceed {header.watchdog} s")
        return header
    multipath = any(Path(os.path.realpath(disk)).name.startswith("dm-") for disk in headers)
    seconds = wished or (MULTIPATH_WATCHDOG_SECONDS if multipath else WATCHDOG_SECONDS)
    return sbd.Header(seconds, 2 * seconds + 5)  # Intel's TCO watchdog counts down twice
