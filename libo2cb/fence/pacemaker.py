"""Pacemaker's fencer and configuration, through stonith_admin and cibadmin. Each call blocks."""

import os
import re
from pathlib import Path
from typing import Final, NamedTuple
from xml.etree import ElementTree as ET

from libo2cb.fence.runner import execute
from libo2cb.fence.secret_file import DeviceError
from libo2cb.programs import find_program

MAX_OUTPUT_BYTES: Final = 16 * 1024 * 1024
STORED_CIB: Final = Path("/var/lib/pacemaker/cib/cib.xml")
TWO_FENCERS: Final = "two fencers can choose different survivors, and so take all nodes down"
USE_IT: Final = (
    'leave the fence devices to Pacemaker: on every node write kind = "pacemaker" under [fencing] in'
    " /etc/ocfs2/controld.toml, and run ocfs2_ctl replace. If you no longer use Pacemaker, remove its package"
)
_STORAGE_AGENTS: Final = frozenset(
    {"fence_scsi", "fence_mpath", "fence_brocade", "fence_cisco_mds", "fence_ifmib", "fence_sanbox2"}
)
"""The ClusterLabs agents that cut a node off and leave it running."""
_ENABLED: Final = ("fencing-enabled", "stonith-enabled")
"""Pacemaker 3.0.2 has renamed the option, and prefers the new name."""


class History(NamedTuple):
    """The fencer's history of one node.

    Attributes:
        fences: a text that identifies each successful off or reboot.
        pending: an action is under way.
    """

    fences: frozenset[str] = frozenset()
    pending: bool = False


class FenceSetup(NamedTuple):
    """What Pacemaker's configuration says about fencing.

    Attributes:
        enabled: fencing is not switched off.
        storage_devices: the ids of devices that cut a node off from the storage.
        delayed: a device has pcmk_delay_base, pcmk_delay_max or delay.
        option: the name of the cluster option that decides `enabled`.
    """

    enabled: bool
    storage_devices: tuple[str, ...]
    delayed: bool
    option: str = _ENABLED[-1]


def history(timeout: float) -> dict[str, History]:
    """By node name, in lower case."""
    found: dict[str, History] = {}
    for event in _stonith_admin("--history", "*", "--verbose", timeout=timeout).iter("fence_event"):
        name = event.get("target", "").casefold()
        fences, pending = found.get(name, History())
        if event.get("status") == "success" and event.get("action") in {"off", "reboot"}:
            fences |= {" ".join(event.get(key, "") for key in ("completed", "action", "origin", "client"))}
        found[name] = History(fences, pending or event.get("status") == "pending")
    return found


def devices_for(node: str, timeout: float) -> list[str]:
    """The devices that can fence a node."""
    answer = _stonith_admin(f"--list={node}", timeout=timeout)
    return [item.text or "" for item in answer.iter("item")]


def reboot(node: str, device_timeout: float) -> None:
    """Have Pacemaker fence a node, and wait for the result.

    Pacemaker adds up the time-outs and delays of all devices itself, so our own limit only guards against a hang.
    """
    options = (f"--reboot={node}", f"--timeout={device_timeout:.0f}", "--tag=ocfs2_controld")
    _stonith_admin(*options, timeout=10 * device_timeout)


def fence_setup(timeout: float) -> FenceSetup:
    """Read the configuration."""
    return _fence_setup(_xml("cibadmin", "--query", "--scope=configuration", timeout=timeout))


def fences(timeout: float) -> bool:
    """Whether Pacemaker's fencing is enabled. For one that is installed but does not answer, its stored CIB decides."""
    try:
        return fence_setup(timeout).enabled
    except DeviceError:
        if find_program("pacemakerd") is None:
            return False
    try:
        stored = ET.parse(STORED_CIB).find("configuration")  # noqa: S314 (Pacemaker's own file)
    except (OSError, ET.ParseError):
        return False
    return stored is not None and _fence_setup(stored).enabled


def _fence_setup(cib: ET.Element) -> FenceSetup:
    pairs = (cib.find(f"crm_config//nvpair[@name='{name}']") for name in _ENABLED)
    enabled = next((pair for pair in pairs if pair is not None), None)
    storage, delayed = [], False
    for device in cib.iterfind(".//primitive[@class='stonith']"):
        values = {pair.get("name", ""): pair.get("value", "") for pair in device.iter("nvpair")}
        if device.get("type") in _STORAGE_AGENTS or values.get("provides") == "unfencing":
            storage.append(device.get("id", ""))
        delayed |= any(
            re.search("[1-9]", values.get(key, "")) for key in ("pcmk_delay_base", "pcmk_delay_max", "delay")
        )
    off = enabled is not None and enabled.get("value", "").lower() in {"false", "no", "n", "off", "0"}
    return FenceSetup(not off, tuple(storage), delayed, _ENABLED[-1] if enabled is None else enabled.attrib["name"])


def _stonith_admin(*options: str, timeout: float) -> ET.Element:
    return _xml("stonith_admin", *options, "--output-as=xml", timeout=timeout)


def _xml(name: str, *options: str, timeout: float) -> ET.Element:
    program = find_program(name)
    if program is None:
        raise DeviceError(
            f"the program {name} is not installed on this node", "apt-get install pacemaker pacemaker-cli-utils"
        )
    # The times in the history are compared as text, so they must not depend on the time zone.
    environment = {**os.environ, "TZ": "UTC", "LC_ALL": "C"}
    result = execute(name, (program, *options), timeout, environment=environment, kept=MAX_OUTPUT_BYTES)
    found = re.search(r"<(pacemaker-result|configuration)\b.*</\1>", result.output, re.DOTALL)
    try:
        root = ET.fromstring(found[0] if found else "")  # noqa: S314 (the output of root's own program)
    except ET.ParseError:
        root = None
    if result.ok and root is not None:
        return root
    why = result.text
    if root is not None and (status := root.find("status")) is not None:
        why = " ".join(" ".join(status.itertext()).split()) or status.get("message", why)
    raise DeviceError(
        f"{name} {options[0]}: {why}", "make sure that Pacemaker is running and has a fence device: crm_mon -1"
    )
