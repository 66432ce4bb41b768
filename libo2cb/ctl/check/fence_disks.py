"""Checks this node's side of sbd and of reservations: the disks, and what sbd and multipathd really use."""

import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import ConfigError, Fencing, system_files
from libo2cb.config.fencing import FenceDevice
from libo2cb.fence import sbd, sbd_settings, shared_disk
from libo2cb.fence.scsi import listing, login, login_helper, multipath, nvme, record, tgt, topology
from libo2cb.fence.scsi.abort import UNSEEN_ABORT_SECONDS
from libo2cb.fence.scsi.disk import Disk, agents_of, disks_of, named_disks
from libo2cb.fence.scsi.keys import Keys
from libo2cb.fence.scsi.rules import UNFENCE
from libo2cb.fence.scsi.sg import SAVE_KEYS, Scsi
from libo2cb.fence.scsi.tools import MPATHPERSIST, NVME_CLI
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import some
from libo2cb.kernel.disks import block
from libo2cb.status.check_line import CheckLine, failed, note, passed
from libo2cb.wording import shown
from protocol.array_outage import RESET_SECONDS

SBD_ENVIRONMENT = Path("/etc/default/sbd")
_SET_UP_SBD: Final = "run `systemctl disable sbd` and reboot this node; then: ocfs2_ctl fence setup sbd DEVICE"
_KEY_FROM_FILE: Final = 'put "reservation_key file" in the defaults of /etc/multipath.conf; multipathd reconfigure'
_SET_UP_SCSI: Final = "on every node: ocfs2_ctl fence setup scsi DEVICE"


def check_fence_disks(fencing: Fencing, node: str, run_dir: Path | None) -> Iterator[CheckLine]:
    """Yield a line for each fault of this node's fence disks.

    A disk or an agent that cannot be used at all is left to the tests of the devices.

    Args:
        node: this node's name.
    """
    for table in fencing.devices_of(node):
        if table.is_sbd:
            yield from _check_sbd(table, fencing.timeout)
    with suppress(DeviceError):
        disks = disks_of(agents_of(fencing, node), fencing.timeout)
        for disk in disks:
            yield from _check_reserved_disk(disk, run_dir)
        yield from _note_plain_preempt(disks, run_dir)
        if on_tgt := [disk.path for disk in disks if tgt.serves(disk.path)]:
            yield failed("fencing", f"{some(on_tgt)}: {tgt.FAULTS}", tgt.INSTEAD)
        if disks:
            for why, do in topology.lvm_reservations([disk.path for disk in disks], fencing.timeout):
                yield failed("fencing", why, do)


def _note_plain_preempt(disks: Sequence[Disk], run_dir: Path | None) -> Iterator[CheckLine]:
    reasons = {disk.path: why for disk in disks if (why := disk.why_no_abort())}
    if not reasons:
        return
    why_wait, do = _why_wait([disk for disk in disks if disk.path in reasons], run_dir)
    by_reason: dict[str, list[str]] = {}
    for path, why in reasons.items():
        by_reason.setdefault(why, []).append(path)
    for why, paths in by_reason.items():
        sends = f"a fence sends a plain PREEMPT to {some(paths)}"
        if why_wait:
            causes = "; ".join(dict.fromkeys((why, why_wait)))
            yield note("fencing", f"{sends}, and waits {UNSEEN_ABORT_SECONDS:g} s: {causes}", do)
        else:
            yield passed("fencing", f"{sends}, and ends the failed node's sessions by a login under its name")


def _why_wait(disks: Sequence[Disk], run_dir: Path | None) -> tuple[str, str]:
    """Return why no login can take the place of the wait, and a remedy. Only the daemon knows the other nodes."""
    for disk in disks:
        if why := listing.read(disk, disk.live_paths()).obstacle:
            return why, ""
    if why := login.why_unavailable():
        return why, "apt-get install libiscsi7" if why == login_helper.NO_LIBRARY else ""
    known = record.load(run_dir)
    return known.why_wait if known else "", ""


def _check_sbd(table: FenceDevice, timeout: float) -> Iterator[CheckLine]:
    options, headers = dict(table.options), []
    disks = named_disks(options)
    for disk in disks:
        device = block.in_sysfs(disk)
        if why := device and (shared_disk.divergence(device) or shared_disk.need_of_cluster(device)):
            yield failed("fencing", f"{disk} cannot be used for sbd: {why}", shared_disk.ALTERNATIVES)
        with suppress(DeviceError):
            headers.append(sbd.Sbd(options.get("sbd_path") or sbd.PROGRAM, timeout).header(disk))
    if not headers:
        return
    header = min(headers, key=sbd.safe_seconds)
    yield from (failed("fencing", what, _SET_UP_SBD) for what in sbd_settings.faults_of_process(disks, header))
    try:
        yield from _check_sbd_environment(system_files.read(SBD_ENVIRONMENT), header)
    except ConfigError as error:
        yield failed("fencing", str(error), f"repair {SBD_ENVIRONMENT}")


def _check_sbd_environment(text: str, header: sbd.Header) -> Iterator[CheckLine]:
    """Check /etc/default/sbd for faults that the running sbd does not show, or that its next start would bring."""
    values = system_files.systemd_values(system_files.systemd_assignments(text))
    faults = [
        (entry, "systemd takes the comment for part of the value") for entry in values.values() if entry.commented
    ]
    for name, harmful, why in (
        ("SBD_PACEMAKER", True, "with it a node can go on without its disk"),
        ("SBD_WATCHDOG", False, "it turns the watchdog off"),
    ):
        if name in values and (values[name].value.lower() in {"yes", "y", "true", "on", "1"}) is harmful:
            faults.append((values[name], why))
    watchdog = values["SBD_WATCHDOG_DEV"].value if "SBD_WATCHDOG_DEV" in values else ""
    if line := values.get("SBD_OPTS"):
        try:
            options = sbd_settings.parse_options(line.value)
        except ValueError as error:
            faults.append((line, f"sbd would not start: {error}"))
        else:
            harms = {option[0]: sbd_settings.harm(option, options, header) for option in options}
            faults += [(line, f"{flag}: {why}") for flag, why in harms.items() if why]
    for assignment, why in faults:
        what = f"{SBD_ENVIRONMENT} line {assignment.line}: {assignment.name}: {shown(why, 200)}"
        yield failed("fencing", what, "correct that line and reboot this node")
    if watchdog and (used := sbd_settings.watchdogs()) and sbd_settings.watchdog_name(watchdog) not in used:
        yield failed("fencing", f"sbd feeds {used[0]}, and not {watchdog} of {SBD_ENVIRONMENT}", _SET_UP_SBD)


def _check_reserved_disk(disk: Disk, run_dir: Path | None) -> Iterator[CheckLine]:
    device = block.in_sysfs(disk.path)
    if why := device and shared_disk.divergence(device):
        yield failed("fencing", f"reservations on {disk.path} fence nobody: {why}", shared_disk.ALTERNATIVES)
    if disk.tool is NVME_CLI:
        yield from _check_namespace(disk)
        return
    if device and disk.tool is not MPATHPERSIST and multipath.maps(device):
        what = f"{disk.path} has several paths, and {disk.agent.name} leaves those without a key that come up later"
        by_hand = f"name the multipath device, write fence_mpath as the agent, and {_KEY_FROM_FILE}"
        yield failed("fencing", what, by_hand if disk.agent.option("key") else f"use fence_mpath: {_SET_UP_SCSI}")
    elif device and multipath.wwid(device):
        try:
            yield from _check_multipathd(disk, device, run_dir)
        except DeviceError as trouble:
            yield failed("fencing", f"nothing registers new paths to {disk.path}: {trouble}", trouble.do)
    if (kept := disk.persistence()) and not kept.active and disk.read().keys:
        option = "remove aptpl = false from the options; " if disk.agent.option("aptpl") == "0" else ""
        do = f"{option}{SAVE_KEYS}; then on every node: ocfs2_ctl replace; {UNFENCE}"
        yield _forgetful(disk, do if kept.capable else "")


def _check_namespace(disk: Disk) -> Iterator[CheckLine]:
    try:
        nvme.require_one_host_id(disk.path)
    except DeviceError as trouble:
        yield failed("fencing", str(trouble), trouble.do)
    if expiring := nvme.expiring_controllers(disk.path):
        what = f"the kernel deletes a path to {disk.path} that stays down, and a fence on the other paths can then hang"
        files = " ".join(f"/sys/class/nvme/{name}/ctrl_loss_tmo" for name in expiring)
        by_hand = f"echo -1 | tee {files}, and connect with --ctrl-loss-tmo=-1 in later boots"
        do = f"ocfs2_ctl fence setup nvme {shlex.quote(disk.path)}; or {by_hand}"
        yield note("fencing", what, do)
    if (kept := disk.persistence()) and not kept.active and disk.read().keys:
        yield _forgetful(disk, "reboot a node that ok-to-stop allows, which turns that on" if kept.capable else "")


def _forgetful(disk: Disk, do: str) -> CheckLine:
    what = f"the keys on {disk.path} do not survive a restart of the storage, which can undo a fence"
    what += f". So a node that may have been fenced resets itself after {RESET_SECONDS} s without all paths"
    return note("fencing", what, do or "it cannot keep them: prefer a power device or sbd")


def _check_multipathd(disk: Disk, device: Path, run_dir: Path | None) -> Iterator[CheckLine]:
    setting = multipath.in_force(device, disk.timeout)
    if setting is None:
        what = f"multipathd has no reservation_key for {disk.path}, so it registers no path that comes up later"
        yield failed("fencing", what, _KEY_FROM_FILE)
    elif not (key := _own_key(disk, run_dir)):
        return
    elif setting.value != multipath.FROM_FILE and setting.key != key:
        what = f"multipathd has reservation_key {setting.value} for {disk.path}, but this node's key is {key:#x}"
        yield failed("fencing", what, "set it to file in /etc/multipath.conf or its conf.d; multipathd reconfigure")
    elif key not in disk.read().keys:
        return
    elif (stored := multipath.stored_key(device, disk.timeout)) != key:
        what = f"multipathd has stored {f'the key {stored:#x}' if stored else 'no key'} for {disk.path}, not {key:#x}"
        # multipathd registers each new path with this flag or without, which decides it for the keys of all nodes.
        stored_as = f"{key:#x}{':aptpl' if Scsi(disk.agent, disk.timeout).wants_aptpl(disk.live_paths()) else ''}"
        yield failed("fencing", what, f"multipathd setprkey map {block.attribute(device, 'dm/name')} key {stored_as}")
    elif multipath.has_stopped_registering(device, disk.timeout):
        what = f"multipathd has stopped registering the paths to {disk.path} that return, so writes on them can fail"
        yield failed("fencing", what, f"multipathd setprstatus map {shlex.quote(block.attribute(device, 'dm/name'))}")


def _own_key(disk: Disk, run_dir: Path | None) -> int:
    """Return this node's key: the one registered in this boot, else the configured one; 0 if it is not known."""
    if (known := record.load(run_dir)) and known.own.disks:
        return known.own.key
    with suppress(DeviceError):
        return Keys(disk.agent, "", disk.timeout).of([disk.agent])
    return 0
