"""What happens when a node is lost, and whether the fence devices answer."""

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from libo2cb.check.line import CheckLine, failed, note, passed
from libo2cb.check.two_nodes import check_fence_race
from libo2cb.config import Fencing
from libo2cb.config.fencing import VERBOSE_OPTIONS
from libo2cb.config.values import PASSWORD_LIKE
from libo2cb.daemon.program import why_not_runnable
from libo2cb.engine.advice import TWO, UNSAFE, advice
from libo2cb.engine.port import EngineUp
from libo2cb.fence import pacemaker
from libo2cb.fence.devices.program import UNTESTED
from libo2cb.fence.method import FenceContext
from libo2cb.fence.scsi import topology
from libo2cb.fence.scsi.disk import named_disks
from libo2cb.fence.secret_file import DeviceError, read_secrets
from libo2cb.fence.two_nodes import survivor
from libo2cb.status.schema import FenceTest

SBD_UNITS = (Path("/etc/systemd/system/sbd.service"), Path("/lib/systemd/system/sbd.service"))
_AGENTS = 'set fencing.kind = "agents" in controld.toml, with a [[fencing.device]] for each node'


def check_kind(fencing: Fencing) -> Iterator[CheckLine]:
    """What the kind of fencing means, and what is unwise in its setup."""
    if fencing.kind == "manual":
        what = (
            "manual: when a node fails, its volumes stop on all nodes until you have powered it off and run ocfs2_ctl"
            " fence ack NODE"
        )
        yield note("fencing", what, f"to recover unattended, {_AGENTS}")
    elif fencing.kind == "none":
        yield failed("fencing", UNSAFE, _AGENTS)
    elif fencing.kind == "agents":
        yield from dict.fromkeys(_check_secrets(fencing))
        yield from _check_sbd_unit() if any(device.is_sbd for device in fencing.device) else ()
    elif fencing.kind == "pacemaker":
        yield from _check_pacemaker(fencing)
    elif fencing.kind == "heartbeat":
        what = "heartbeat: a failed node is trusted to reset itself, which a paused guest or a stuck kernel does not"
        yield note("fencing", what, f"to power it off, {_AGENTS}")
    elif fencing.kind == "command":
        if why := why_not_runnable("fencing.command", fencing.command):
            yield failed("fencing", why, "install it, or correct controld.toml")
        else:
            yield note("fencing", f"{fencing.command[0]} exists; a command cannot be tested without fencing a node")


def _check_secrets(fencing: Fencing) -> Iterator[CheckLine]:
    """Only notes: releases have accepted these files."""
    for device in fencing.device:
        for name, _ in device.options:
            if PASSWORD_LIKE.fullmatch(name):
                what = f"{name} in the options of {device.agent} is a password, and every user can read controld.toml"
                yield note("fencing", what, 'move it to a file of mode 600, named by secrets = "FILE"')
        with suppress(DeviceError):  # the device's test reports it
            for secret in read_secrets(device.secrets) if device.secrets else ():
                if secret.name in VERBOSE_OPTIONS:
                    what = f"{device.secrets} line {secret.line}: {secret.name} is ignored, as it would log the secrets"
                    yield note("fencing", what, "remove the line")


def _check_sbd_unit() -> Iterator[CheckLine]:
    with suppress(OSError):
        unit = next((path for path in SBD_UNITS if path.exists()), SBD_UNITS[0])
        if re.search(r"(?m)^PartOf=.*corosync", unit.read_text(errors="replace")):
            what = f"{unit} stops sbd with corosync, and a node that still has a mount then cannot be fenced"
            yield failed("fencing", what, "ocfs2_ctl fence setup sbd DEVICE")


def _check_pacemaker(fencing: Fencing) -> Iterator[CheckLine]:
    try:
        setup = pacemaker.fence_setup(fencing.timeout)
    except DeviceError as why:
        yield failed("fencing", str(why), why.do)
        return
    if not setup.enabled:
        yield failed("fencing", "Pacemaker's fencing is disabled", "crm_attribute --name stonith-enabled --update true")
    for device in setup.storage_devices:
        what = (
            f"Pacemaker's device {device} fences at the storage: its result is not verified on the disk, and a fenced"
            " node may be able to fence back, which loses data"
        )
        yield note("fencing", what, "give Pacemaker a power device or sbd")


def check_device_test(test: FenceTest) -> CheckLine:
    """A device's test."""
    if test.ok:
        return (note if UNTESTED in test.text or "needs fence ack" in test.text else passed)("fencing", test.text)
    return failed("fencing", f"{test.node}: {test.text}" if test.agent else test.text, test.do or "")


def check_partition(fencing: Fencing, engine: EngineUp, *, device_votes: bool = True) -> Iterator[CheckLine]:
    """Whether the table's names are nodes, and who of two nodes survives a cut."""
    names = {node.number: node.name for node in engine.nodes}
    known = {name.casefold() for name in names.values()}
    for name in dict.fromkeys((fencing.survivor, *fencing.named_nodes)):
        if name and name.casefold() not in known:
            do = f"use one of {' '.join(names.values())} in controld.toml"
            yield failed("fencing", f"[fencing] names {name}, which is not in the nodelist", do)
    if len(names) != TWO or engine.votes.single_partition:
        return
    if engine.votes.device:
        if device_votes:  # otherwise the line about quorum says what is wrong
            yield passed("fencing", "two nodes: the quorum device decides who survives a partition")
    elif not engine.two_node or fencing.mode != "command":
        alone = [name for n, name in names.items() if not engine.two_node and engine.votes.has_quorum({n}, names)]
        yield note("fencing", advice(TWO, fencing.mode, two_node=engine.two_node, alone="".join(alone[:1]))[-1])
    elif fencing.kind == "pacemaker":
        yield from _check_pacemaker_race(fencing)
    else:
        yield _check_delay(fencing, engine)


def _check_pacemaker_race(fencing: Fencing) -> Iterator[CheckLine]:
    with suppress(DeviceError):  # check_kind reports it
        if pacemaker.fence_setup(fencing.timeout).delayed:
            yield passed("fencing", "two nodes: the delay of Pacemaker's devices decides who survives a partition")
        else:
            what = "two nodes: no device of Pacemaker has a delay, so after a partition each may fence the other"
            yield note("fencing", what, "set pcmk_delay_base for the survivor; priority-fencing-delay is not enough")


def _check_delay(fencing: Fencing, engine: EngineUp) -> CheckLine:
    names = {node.number: node.name for node in engine.nodes}
    first = names.pop(survivor(names, fencing.survivor or ""))
    if fencing.kind == "agents":
        return check_fence_race(fencing, FenceContext(nodes=engine.nodes), first, *names.values())
    if delay := fencing.survivor_delay:
        return passed("fencing", f"two nodes: {first} survives a partition, the other waits {delay:g} s to fence it")
    what = "two nodes: after a partition each powers the other off, unless the device waits for one of them"
    return note("fencing", what, "set fencing.delay = 20 in controld.toml on both")


def check_reservations(fencing: Fencing) -> Iterator[CheckLine]:
    """Warn of SCSI keys and disk names that can change."""
    tables = [(each.agent, dict(each.options)) for each in fencing.device if topology.names_reservations(each)]
    if any("fence_scsi" in agent and "key" not in it and it.get("key_value") != "hash" for agent, it in tables):
        what = "fence_scsi takes its keys from positions in the nodelist, which shift when a node is removed"
        do = (
            'update all nodes; add key_value = "hash" to the options in controld.toml on all of them; then reboot one'
            " at a time. A node keeps its old key until then, and tells the others which key it has"
        )
        yield note("fencing", what, do)
    if names := sorted({path for _, options in tables for path in named_disks(options) if path.startswith("/dev/sd")}):
        what = f"{' '.join(names)} may be a different disk after a reboot, or on another node"
        yield note("fencing", what, "name the disks by their links in /dev/disk/by-id")
