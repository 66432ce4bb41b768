"""What happens when a node is lost, and whether the fence devices answer."""

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from libo2cb.check.line import CheckLine, fine, note, wrong
from libo2cb.check.two_nodes import of_race
from libo2cb.config import Fencing
from libo2cb.config.fencing import TALKATIVE
from libo2cb.config.values import PASSWORD_LIKE
from libo2cb.daemon.program import trouble
from libo2cb.engine.advice import TWO, UNSAFE, advice
from libo2cb.engine.port import EngineUp
from libo2cb.fence import pacemaker
from libo2cb.fence.devices.program import UNTESTED
from libo2cb.fence.method import FenceContext
from libo2cb.fence.secret_file import DeviceTrouble, read_secrets
from libo2cb.fence.two_nodes import survivor
from libo2cb.status.schema import FenceTest

SBD_UNITS = (Path("/etc/systemd/system/sbd.service"), Path("/lib/systemd/system/sbd.service"))
_AGENTS = 'set fencing.kind = "agents" in controld.toml, with a [[fencing.device]] for each node'


def of_kind(fencing: Fencing) -> Iterator[CheckLine]:
    """What the kind of fencing means, and what is unwise in its setup."""
    if fencing.kind == "manual":
        what = (
            "manual: when a node is lost, its volumes stop on all nodes until you have switched it off and typed"
            " ocfs2_ctl fence ack NODE"
        )
        yield note("fencing", what, f"to recover unattended, {_AGENTS}")
    elif fencing.kind == "none":
        yield wrong("fencing", UNSAFE, _AGENTS)
    elif fencing.kind == "agents":
        yield from dict.fromkeys(_of_secrets(fencing))
        yield from _of_sbd_unit() if any(device.is_sbd for device in fencing.device) else ()
    elif fencing.kind == "pacemaker":
        yield from _of_pacemaker(fencing)
    elif fencing.kind == "command":
        if why := trouble("fencing.command", fencing.command):
            yield wrong("fencing", why, "install it, or correct controld.toml")
        else:
            yield note("fencing", f"{fencing.command[0]} is there; a command cannot be tested without fencing a node")


def _of_secrets(fencing: Fencing) -> Iterator[CheckLine]:
    """Only notes: releases have accepted these files."""
    for device in fencing.device:
        for name, _ in device.options:
            if PASSWORD_LIKE.fullmatch(name):
                what = f"{name} in the options of {device.agent} is a password, and every user can read controld.toml"
                yield note("fencing", what, 'move it to a file of mode 600, named by secrets = "FILE"')
        with suppress(DeviceTrouble):  # the device's test reports it
            for secret in read_secrets(device.secrets) if device.secrets else ():
                if secret.name in TALKATIVE:
                    what = f"{device.secrets} line {secret.line}: {secret.name} is ignored, as it would log the secrets"
                    yield note("fencing", what, "remove the line")


def _of_sbd_unit() -> Iterator[CheckLine]:
    with suppress(OSError):
        unit = next((path for path in SBD_UNITS if path.exists()), SBD_UNITS[0])
        if re.search(r"(?m)^PartOf=.*corosync", unit.read_text(errors="replace")):
            what = f"{unit} stops sbd with corosync, and a node that still has a mount then cannot be fenced"
            yield wrong("fencing", what, "ocfs2_ctl fence setup sbd DEVICE")


def _of_pacemaker(fencing: Fencing) -> Iterator[CheckLine]:
    try:
        setup = pacemaker.fence_setup(fencing.timeout)
    except DeviceTrouble as why:
        yield wrong("fencing", str(why), why.do)
        return
    if not setup.enabled:
        yield wrong("fencing", "Pacemaker's fencing is disabled", "crm_attribute --name stonith-enabled --update true")
    for device in setup.storage_devices:
        what = (
            f"Pacemaker's device {device} fences at the storage: its result is not verified on the disk, and a fenced"
            " node may be able to fence back, which loses data"
        )
        yield note("fencing", what, "give Pacemaker a power device or sbd")


def of_test(test: FenceTest) -> CheckLine:
    """A device's test."""
    if test.ok:
        return (note if UNTESTED in test.text or "needs fence ack" in test.text else fine)("fencing", test.text)
    return wrong("fencing", f"{test.node}: {test.text}" if test.agent else test.text, test.do or "")


def of_cut(fencing: Fencing, engine: EngineUp, *, device_votes: bool = True) -> Iterator[CheckLine]:
    """Whether the table's names are nodes, and who of two nodes survives a cut."""
    names = {node.number: node.name for node in engine.nodes}
    known = {name.casefold() for name in names.values()}
    for name in dict.fromkeys((fencing.survivor, *fencing.named_nodes)):
        if name and name.casefold() not in known:
            do = f"write one of {' '.join(names.values())} in controld.toml"
            yield wrong("fencing", f"[fencing] names {name}, which is not in the nodelist", do)
    if len(names) != TWO:
        return
    if engine.votes.device:
        if device_votes:  # otherwise the line about quorum says what is wrong
            yield fine("fencing", "two nodes: the quorum device decides who survives a cut")
    elif not engine.two_node or fencing.way != "command":
        alone = [name for n, name in names.items() if not engine.two_node and engine.votes.suffice({n}, names)]
        yield note("fencing", advice(TWO, fencing.way, two_node=engine.two_node, alone="".join(alone[:1]))[-1])
    elif fencing.kind == "pacemaker":
        yield from _of_pacemaker_race(fencing)
    else:
        yield _of_delay(fencing, engine)


def _of_pacemaker_race(fencing: Fencing) -> Iterator[CheckLine]:
    with suppress(DeviceTrouble):  # of_kind reports it
        if pacemaker.fence_setup(fencing.timeout).delayed:
            yield fine("fencing", "two nodes: the delay of Pacemaker's devices decides who survives a cut")
        else:
            what = "two nodes: no device of Pacemaker has a delay, so after a cut each may fence the other"
            yield note("fencing", what, "set pcmk_delay_base for the survivor; priority-fencing-delay is not enough")


def _of_delay(fencing: Fencing, engine: EngineUp) -> CheckLine:
    names = {node.number: node.name for node in engine.nodes}
    first = names.pop(survivor(names, fencing.survivor or ""))
    if fencing.kind == "agents":
        return of_race(fencing, FenceContext(nodes=engine.nodes), first, *names.values())
    if delay := fencing.head_start:
        return fine("fencing", f"two nodes: {first} survives a cut, the other waits {delay:g} s to fence it")
    what = "two nodes: after a cut each switches the other off, unless the device waits for one of them"
    return note("fencing", what, "set fencing.delay = 20 in controld.toml on both")
