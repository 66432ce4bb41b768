"""NVMe: the commands of nvme-cli.

A registration belongs to the host id, so it holds for all paths and outlasts a connection. With the kernel's native
multipath a namespace has one device file, and the kernel chooses the path of each command.
"""

import json
from collections.abc import Collection
from pathlib import Path
from typing import Any, Final

from libo2cb.fence.scsi import tools
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.tools import NVME_CLI, Answer, Outcome, Persistence
from libo2cb.fence.scsi.transport import Transport
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel import block

_ALL_REGISTRANTS: Final = 5
"""The type "write exclusive, all registrants". It is also its bit in the capabilities."""
_NOT_UNDERSTOOD: Final = "the answer is incomplete or not understood"


def is_namespace(disk: str) -> bool:
    """Whether a device is an NVMe namespace, or lies on one."""
    device = block.in_sysfs(disk)
    return device is not None and lies_on_namespace(device)


def lies_on_namespace(device: Path) -> bool:
    """The same for its directory in sysfs."""
    return any(leaf.name.startswith("nvme") for leaf in block.leaves(device))


def identity(disk: str) -> str:
    """A namespace's world-wide identifier; empty if it is not there."""
    device = block.in_sysfs(disk)
    return block.attribute(block.leaves(device)[0], "wwid") if device else ""


def _controllers(disk: str) -> list[Path]:
    """The directories in sysfs of those that reach a namespace over a fabric. Others have no host id."""
    device = block.in_sysfs(disk)
    # With native multipath, `device` is the subsystem, which has a link to each controller.
    parents = [leaf / "device" for leaf in block.leaves(device)] if device else []
    found = (each.resolve() for parent in parents for each in (parent, *parent.glob("nvme*")))
    return sorted(each for each in found if block.attribute(each, "hostid"))


def host_ids(disk: str) -> set[str]:
    """Those under which this node's controllers reach a namespace, spelt as in a report."""
    return {block.attribute(each, "hostid").replace("-", "") for each in _controllers(disk)}


def expiring_controllers(disk: str) -> list[str]:
    """The names of those that the kernel deletes if their path stays down; empty with a single path.

    A namespace keeps a pointer into the controller that found it first (nvme_alloc_ns_head in Linux 7.2). Once that
    one is deleted, each command of nvme-cli on the other paths acts on freed memory, and can hang for good.
    """
    controllers = _controllers(disk)
    expiring = (each.name for each in controllers if block.attribute(each, "ctrl_loss_tmo") not in {"", "off"})
    return list(expiring) if len(controllers) > 1 else []


def hides_paths(disk: str) -> bool:
    """Whether a namespace has several paths, and no command can be sent on a chosen one.

    The device file of a controller takes a command for a namespace only if it has no other namespace.
    """
    controllers = _controllers(disk)
    return len(controllers) > 1 and any(len(list(each.glob("nvme*n*"))) != 1 for each in controllers)


def require_one_host_id(disk: str) -> None:
    """Raise DeviceError if the storage takes this node's paths for different hosts."""
    if len(host_ids(disk)) > 1:
        why = f"this node's paths to {disk} use different host ids, so a key would hold for some of them only"
        raise DeviceError(why, "put one UUID into /etc/nvme/hostid, and connect all paths anew")


def _document(output: str) -> dict[str, Any]:
    """The JSON object in an output, which may also hold warnings; empty if there is none."""
    try:
        found: dict[str, Any] = json.JSONDecoder().raw_decode(output, output.index("{"))[0]
    except (ValueError, RecursionError):
        return {}
    return found


def parse(disk: str, output: str, own_hosts: Collection[str] = ()) -> Reading:
    """The reading in a reservation report. Pure."""
    report = _document(output)
    entries, kind, count = report.get("regctlext", report.get("regctls", [])), report.get("rtype"), report.get("regctl")
    if not (isinstance(kind, int) and isinstance(count, int) and isinstance(entries, list)):
        return Reading(disk, error=_NOT_UNDERSTOOD)
    if not all(isinstance(each, dict) and isinstance(each.get("rkey"), int) for each in entries):
        return Reading(disk, error=_NOT_UNDERSTOOD)
    if count != len(entries):
        return Reading(disk, error=f"it has {count} registrations, and nvme-cli has listed {len(entries)}")
    if kind not in {0, _ALL_REGISTRANTS}:
        return Reading(disk, error=f"another program has reserved it with type {kind}")
    if kind and not entries:
        return Reading(disk, error="the reservation keeps changing")
    keys = frozenset(each["rkey"] for each in entries)
    host_key = next((each["rkey"] for each in entries if str(each.get("hostid")) in own_hosts), None)
    return Reading(disk, keys, reserved=bool(kind), host_key=host_key)


class Nvme(Transport):
    """For the table nvme_reservations."""

    tool = NVME_CLI

    def _report(self, path: str) -> Answer:
        """Fabrics have host ids of 128 bits, which need the extended form. PCIe may have 64."""
        extended = self._run(path, f"{NVME_CLI.read} --eds")
        return self._run(path, NVME_CLI.read) if extended.outcome is Outcome.UNSUPPORTED else extended

    def _capabilities(self, path: str) -> int:
        found = _document(self._send(path, "id-ns -o json")).get("rescap")
        if not isinstance(found, int):
            raise tools.failure(Answer(Outcome.FAILED, text=_NOT_UNDERSTOOD), NVME_CLI)
        return found

    def read(self, path: str) -> Reading:
        """One report has the keys and the reservation."""
        answer = self._report(path)
        return parse(path, answer.output, host_ids(path)) if answer.ok else Reading(path, error=answer.text)

    def lack(self, path: str) -> str:
        """By the field rescap."""
        if not (capabilities := self._capabilities(path)):
            return "the storage offers none for it (Linux's own target needs version 6.13, and resv_enable)"
        return "" if capabilities >> _ALL_REGISTRANTS & 1 else 'it lacks the type "write exclusive, all registrants"'

    def _persistence(self, path: str) -> Persistence:
        capable = bool(self._capabilities(path) & 1)
        return Persistence(capable, capable and bool(_document(self._report(path).output).get("ptpls")))

    def renew(self, path: str, key: int) -> Answer:
        """It leaves the persistence as it is."""
        return self._run(path, f"resv-register --rrega=2 --crkey={key} --nrkey={key}")

    def try_writes(self, disk: str) -> dict[str, Answer]:
        """Flush, which the standard counts among the writes that a reservation refuses."""
        device, controllers = block.in_sysfs(disk), _controllers(disk)
        if device is None or len(controllers) <= 1 or hides_paths(disk):
            return {path: self._run(path, "flush") for path in block.paths(disk)}
        command = f"flush --namespace-id={block.attribute(block.leaves(device)[0], 'nsid')}"
        return {path: self._run(path, command) for path in (block.device_node(each.name) for each in controllers)}

    def register(self, disk: str, key: int, reading: Reading) -> list[Answer]:
        """A key that the host id has already is replaced: the rules have seen that it is not another node's."""
        require_one_host_id(disk)
        arguments = NVME_CLI.register.format(key=key)
        if reading.host_key not in {None, key}:
            arguments = f"resv-register --rrega=2 --crkey={reading.host_key} --nrkey={key}"
        path = reading.paths[0].disk
        kept = self.persistence([path])
        answer = self._run(path, f"{arguments} --cptpl=3" if kept and kept.capable else arguments)
        return [] if answer.ok else [answer]
