"""The plan of `ocfs2_ctl fence setup sbd`: the disks, /etc/default/sbd, sbd's unit and controld.toml."""

import math
import os
import re
import shlex
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.command.common import Failure
from libo2cb.config import Fencing, system_files
from libo2cb.config.system_files import Assignment
from libo2cb.ctl.setup import layers
from libo2cb.ctl.setup.changes import Change, Command, edit_configuration, edit_file
from libo2cb.ctl.setup.guard import guarded
from libo2cb.ctl.usage.fence_setup_sbd import MULTIPATH_WATCHDOG_SECONDS, WATCHDOG_SECONDS
from libo2cb.engine.advice import IF_DISKLESS_HERE
from libo2cb.fence import sbd, sbd_settings, shared_disk
from libo2cb.fence.scsi.multipath import maps
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks import block, disk_names

ENVIRONMENT = Path("/etc/default/sbd")
UNIT = Path("/etc/systemd/system/sbd.service")
DEV = Path("/dev")
MAX_DISKS: Final = 3
MAX_NAME_BYTES: Final = 63
"""The longest node name that fits into an sbd slot."""
USED_BYTES: Final = 4 * 1024 * 1024
"""sbd writes 511 sectors, of up to 4 KiB each."""
DELAY_MARGIN_SECONDS: Final = 15
CALL_SECONDS: Final = 5
"""For what a fence does besides waiting: its announcement, and its readings of the slot."""

_USUAL: Final = sbd.Header(WATCHDOG_SECONDS, 2 * WATCHDOG_SECONDS + 5)
_OUR_UNIT_KEYS: Final = frozenset({"ExecStart", "ExecStop", "EnvironmentFile", "PIDFile", "Type", "PartOf", "BindsTo"})
_OTHER_UNIT_DIRECTORIES = (
    Path("/run/systemd/system"),
    Path("/usr/local/lib/systemd/system"),
    Path("/lib/systemd/system"),
)
_SECONDS_PER_UNIT: Final = {
    "us|usec": 1e-6,
    "ms|msec": 1e-3,
    "|s|sec|seconds?": 1,
    "m|min|minutes?": 60,
    "h|hr|hours?": 3600,
    "d|days?|w|weeks?|M|months?|y|years?": 86400,  # at least
}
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
    has_lock: Callable[[], bool] = lambda: False,
    detection: float = 0.0,
    is_survivor: bool = False,
) -> list[Change]:
    """The changes on this node. A disk that has an sbd header is left as it is.

    Slots are not allocated here: a node must not look fenceable before its own sbd has started.

    Args:
        configuration: controld.toml.
        node: this node's name.
        disks: their stable paths.
        watchdog: the device; by default /dev/watchdog, which is softdog if the machine has none.
        seconds: the watchdog's time-out, for new disks.
        has_lock: see `guarded`.
        detection: seconds until the other nodes notice a failure.
        is_survivor: the other of two nodes waits for fencing.delay before it fences this one.

    Raises:
        Failure: sbd cannot be set up this way.
    """
    if not re.fullmatch(rf"[\w.:-]{{1,{MAX_NAME_BYTES}}}", node, re.ASCII):
        raise Failure(
            f"sbd cannot use the node name {node}: it takes {MAX_NAME_BYTES} letters, digits, dots and dashes"
        )
    if len({os.path.realpath(disk) for disk in disks}) != len(disks) or len(disks) > MAX_DISKS:
        raise Failure(f"sbd takes up to {MAX_DISKS} disks, and each only once")
    for disk in disks:
        _require_shared(disk)
    _require_no_drop_in()
    watchdog, load_softdog = _choose_watchdog(watchdog)
    headers = {disk: _header_or_blank(disk) for disk in disks}
    header = _timeouts(headers, seconds)
    delay = round(max(header.msgwait + DELAY_MARGIN_SECONDS, fencing.delay or 0))
    # A starting sbd clears its slot. If the fence of the previous boot has not ended by then, it fails, and its next
    # attempt switches the new boot off. sbd's own "yes" waits only for msgwait, as if the fence began at the crash.
    wait = math.ceil(detection) + (delay if is_survivor else 0) + header.msgwait + CALL_SECONDS
    settings = {
        "SBD_DEVICE": ";".join(disks),
        "SBD_WATCHDOG_DEV": watchdog,
        "SBD_WATCHDOG_TIMEOUT": str(header.watchdog),
        "SBD_PACEMAKER": "no",
        "SBD_SYNC_RESOURCE_STARTUP": "no",
        "SBD_STARTMODE": "always",
        "SBD_DELAY_START": str(wait),
        "SBD_OPTS": f"-n {node}",
    }
    start_seconds = wait + 180
    _require_time_to_start(wait + header.watchdog)  # after its delay, sbd still has to read its disks
    unit = _UNIT.format(environment=ENVIRONMENT, load=_SOFTDOG * load_softdog, start_seconds=start_seconds)
    files = [
        edit_file(ENVIRONMENT, lambda text: with_settings(text, settings, header)),
        edit_file(UNIT, lambda _: unit),
    ]
    changes: list[Change] = [_initialize(disk, header, has_lock) for disk in disks if headers[disk] is None]
    changes += files
    watched = {watcher.disk for watcher in sbd.watchers()}
    if watched and (why := _unlike_plan(watched, disks, watchdog, header, files[0].old_text)):
        raise Failure(f"{why}. It cannot be restarted safely: run `systemctl disable sbd`, reboot, and run this again")
    if not watched or any(file.text != file.old_text for file in files):
        changes.append(Command("Start sbd at every boot", ("systemctl", "reenable", "sbd.service")))
    if not watched:
        purpose = f"Start sbd now. This takes {wait} s and arms {watchdog}"
        changes.append(Command(purpose, ("systemctl", "start", "sbd.service"), start_seconds + 10))
    # Last, so that the daemon is never told to rely on an sbd that has failed to start.
    device = {"agent": "fence_sbd", "options": {"devices": ",".join(disks)}}
    changes.append(edit_configuration(configuration, device, lambda old: "fence_sbd" in old["agent"], {"delay": delay}))
    return changes


def _initialize(disk: str, header: sbd.Header, has_lock: Callable[[], bool]) -> Command:
    def require_blank() -> None:
        if _header_or_blank(disk) is not None:
            raise Failure(f"another node has prepared {disk} for sbd in the meantime: run this again to use it")

    words = (sbd.PROGRAM, "-d", disk, "-1", str(header.watchdog), "-4", str(header.msgwait), "create")
    command = Command(f"Write sbd's header and slots to the blank disk {disk}", words)
    return guarded(command, disk, require_blank, has_lock)


def stable_path(device: str) -> str:
    """A path that names the disk on every node and after every boot, if udev has made one."""
    return disk_names.stable_path(device, DEV)


def with_settings(text: str, settings: Mapping[str, str], header: sbd.Header = _USUAL) -> str:
    """An environment file in which these values are in force. A line that is superseded becomes a comment. Pure.

    Args:
        settings: the values. Those of the file's SBD_OPTS that do no harm are kept before the given ones.
        header: the time-outs on the disks.

    Raises:
        Failure: SBD_OPTS is not understood.
    """
    text = re.sub(r"\r\n?", "\n", text)
    assignments = list(system_files.systemd_assignments(text))
    in_force = system_files.systemd_values(assignments)
    if "SBD_WATCHDOG" in in_force:  # obsolete, but it can still turn the watchdog off
        settings = {**settings, "SBD_WATCHDOG": "yes"}
    pieces, end = [], 0
    for old in assignments:
        if old.name in settings or (old.commented and old.name.startswith("SBD_")):
            before, end = text[end : old.span[0]], old.span[1]
            typed = text[old.span[0] : end]
            new = _replacement(old, settings, header) if in_force.get(old.name) is old else []
            # systemd before 254 continues a comment after a backslash, and would skip the new line.
            retired = [f"#{line}".rstrip("\\") for line in typed.split("\n")]
            pieces += [before, typed if new is None else "\n".join((*retired, *new))]
    kept = "".join((*pieces, text[end:]))
    if kept and not kept.endswith("\n"):
        kept += "\n"
    if kept.rstrip("\n").endswith("\\"):
        kept += "\n"
    return kept + "".join(f"{_line(name, value)}\n" for name, value in settings.items() if name not in in_force)


def _replacement(old: Assignment, settings: Mapping[str, str], header: sbd.Header) -> list[str] | None:
    """The lines that take the place of an assignment; None if it can stay."""
    wanted, reasons = settings.get(old.name, old.value), {}
    if old.name == "SBD_OPTS" and old.name in settings:
        options = _options(old)
        reasons = {option: sbd_settings.objection(option, options, header) for option in options}
        kept = (word for option in options if option[0] != "-n" and not reasons[option] for word in option if word)
        wanted = f"{shlex.join(kept)} {wanted}".lstrip()
    if wanted == old.value and not old.commented:
        return None
    return [*(f"# {flag} is left out: {why}" for (flag, _), why in reasons.items() if why), _line(old.name, wanted)]


def _options(assignment: Assignment) -> list[sbd_settings.Option]:
    try:
        return sbd_settings.parse_options(assignment.value)
    except ValueError as error:
        raise Failure(f"{ENVIRONMENT} line {assignment.line}: SBD_OPTS: {error}. Correct or remove that line") from None


def _line(name: str, value: str) -> str:
    escaped = re.sub(r"""["\\$`]""", r"\\\g<0>", value)
    return f'{name}="{escaped}"'


def _require_shared(disk: str) -> None:
    device = block.in_sysfs(disk)
    if why := device and (shared_disk.divergence(device) or shared_disk.need_of_cluster(device)):
        raise Failure(f"{disk} cannot be used for sbd: {why}. Instead, {shared_disk.ALTERNATIVES}")


def _drop_in_settings() -> Iterator[tuple[str, str, str]]:
    """The place, key and value of each line of sbd's drop-ins, in systemd's order. They apply to our unit too."""
    files: dict[str, Path] = {}
    for directory in (UNIT.parent, *_OTHER_UNIT_DIRECTORIES):
        for path in (directory / f"{UNIT.name}.d").glob("*.conf"):
            files.setdefault(path.name, path)
    for _, path in sorted(files.items()):
        for number, line in enumerate(system_files.read(path).split("\n") if path.is_file() else (), 1):
            key, _, value = line.partition("=")
            yield f"{path} line {number}", key.strip(), value.strip()


def _require_no_drop_in() -> None:
    for place, key, _ in _drop_in_settings():
        if key in _OUR_UNIT_KEYS:
            raise Failure(f"{place} overrides {key} of sbd's unit: remove it, and run this again")


def _require_time_to_start(needed: int) -> None:
    """Of several time-outs the last counts, and systemd ignores one that it cannot read."""
    settings = (each for each in _drop_in_settings() if each[1] in {"TimeoutSec", "TimeoutStartSec"})
    limits = [(place, key, seconds) for place, key, value in settings if (seconds := _time_span(value)) is not None]
    for place, key, seconds in limits[-1:]:
        if seconds < needed:
            why = (
                f"{place} sets {key} to {seconds:g} s, but the start of sbd can take {needed} s, and would be cut short"
            )
            raise Failure(f"{why}: remove that line, and run this again")


def _time_span(text: str) -> float | None:
    """The seconds of a time-out in systemd's notation, such as "2min 30s"; None if it is not valid."""
    if text == "infinity":
        return math.inf
    parts = re.findall(r"(\d+(?:\.\d+)?)\s*([A-Za-z]*)", text)
    factors = [next((x for names, x in _SECONDS_PER_UNIT.items() if re.fullmatch(names, unit)), 0) for _, unit in parts]
    if not parts or not all(factors) or "".join(map("".join, parts)) != "".join(text.split()):
        return None
    return sum(float(number) * factor for (number, _), factor in zip(parts, factors, strict=True)) or math.inf


def _unlike_plan(watched: set[str], disks: Sequence[str], watchdog: str, header: sbd.Header, environment: str) -> str:
    """How the running sbd differs from the plan in a way that matters; empty if it does not."""
    if watched != {os.path.realpath(disk) for disk in disks}:
        return f"sbd already runs here on {' and '.join(sorted(watched))}"
    if (used := sbd_settings.watchdogs()) != [sbd_settings.watchdog_name(watchdog)]:
        return f"sbd already runs here with {used[0] if used else 'no watchdog'}, and not with {watchdog}"
    faults = list(sbd_settings.faults_of_process(disks, header))
    if line := system_files.systemd_values(system_files.systemd_assignments(environment)).get("SBD_OPTS"):
        options = _options(line)
        harms = ((option[0], sbd_settings.harm(option, options, header)) for option in options)
        faults += [f"sbd already runs here with {flag}, and {why}" for flag, why in harms if why]
    return faults[0] if faults else ""


def _choose_watchdog(wished: str) -> tuple[str, bool]:
    """The device, and whether softdog must be loaded for it."""
    numbered = sbd_settings.watchdog_name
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
        do = "it needs a small shared disk of its own"
        if isinstance(error, FileNotFoundError):
            do += f"; {IF_DISKLESS_HERE}"
        raise Failure(f"cannot use {disk} for sbd: {error.strerror}; {do}") from None
    if start.startswith(b"SBD_SBD_"):  # never advise erasing it: other nodes may depend on it
        raise Failure(f"{disk} has an sbd header, but sbd cannot read it: see `sbd -d {disk} dump`")
    if len(start) < USED_BYTES:
        raise Failure(f"{disk} is too small: sbd needs {USED_BYTES >> 20} MiB")
    if found := " and ".join(layers.signatures(disk)):
        raise Failure(f"{disk} holds data ({found}), and is not overwritten: sbd needs a small shared disk of its own")
    if any(start):
        layers.require_current(disk)  # never advise erasing a part of another volume
        erase = f"dd if=/dev/zero of={shlex.quote(disk)} bs=1M count={USED_BYTES >> 20} oflag=direct"
        raise Failure(f"{disk} holds data of an unknown kind, and is not overwritten. If nothing needs it: {erase}")
    return None


def _timeouts(headers: Mapping[str, sbd.Header | None], wished: int | None) -> sbd.Header:
    multipath = any(Path(os.path.realpath(disk)).name.startswith("dm-") for disk in headers)
    seconds = wished or (MULTIPATH_WATCHDOG_SECONDS if multipath else WATCHDOG_SECONDS)
    new = sbd.Header(seconds, 2 * seconds + 5)  # Intel's TCO watchdog counts down twice
    existing = {disk: header for disk, header in headers.items() if header is not None}
    header = next(iter(existing.values()), new)
    keep = f"--watchdog-timeout {header.watchdog} keeps it. "
    if len(set(existing.values())) > 1:
        why = "these sbd disks have different time-outs, and sbd would refuse them. "
    elif not header.watchdog or header.msgwait < sbd.safe_seconds(header):
        why = f"the sbd disk is unsafe: its msgwait, {header.msgwait} s, is too short for its watchdog time-out, "
        why += f"{header.watchdog} s. "
    elif wished not in (None, header.watchdog):
        why = f"the sbd disk exists, with a watchdog time-out of {header.watchdog} s, and is not changed. {keep}"
    elif header.watchdog < seconds and any(map(maps, filter(None, map(block.in_sysfs, headers)))):
        why = f"the sbd disk's watchdog time-out, {header.watchdog} s, can reset all nodes when a path fails. {keep}"
    else:
        return header
    create = " ".join(("sbd", *(f"-d {disk}" for disk in existing), f"-1 {new.watchdog} -4 {new.msgwait} create"))
    raise Failure(f"{why}For new time-outs, run `systemctl disable sbd` and reboot wherever sbd runs; then: {create}")
