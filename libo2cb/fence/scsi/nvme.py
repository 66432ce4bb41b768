"""The reservation commands for NVMe, which are sent with nvme-cli.

A registration belongs to the host id, so it holds for all paths and outlasts a connection. With the kernel's native
multipath a namespace has one device file, and the kernel chooses the path of each command.
"""

import json
from collections.abc import Collection
from pathlib import Path
from typing import Any, Final

from libo2cb.fence.runner import TEXT_CHARACTERS
from libo2cb.fence.scsi import tools
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.tools import NVME_CLI, Answer, Outcome, Persistence
from libo2cb.fence.scsi.transport import Transport
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks import block

_ALL_REGISTRANTS: Final = 5
"""The reservation type "write exclusive, all registrants". It is also the number of its bit in the capabilities."""
_ENTRIES: Final = ("registrantext", "registrants", "regctlext", "regctls")
"""The names of the list of registrations in a report: extended and short in nvme-cli 3, and the same in version 2."""
_JSON: Final = " -o json"
_NOT_UNDERSTOOD: Final = "the answer is incomplete or not understood"


def is_namespace(disk: str) -> bool:
    """Whether a device is an NVMe namespace, or lies on one."""
    device = block.in_sysfs(disk)
    return device is not None and lies_on_namespace(device)


def lies_on_namespace(device: Path) -> bool:
    """Whether a device, given by its directory in sysfs, is an NVMe namespace or lies on one."""
    return any(leaf.name.startswith("nvme") for leaf in block.leaves(device))


def identity(disk: str) -> str:
    """A namespace's world-wide identifier; empty if it is not there."""
    device = block.in_sysfs(disk)
    return block.attribute(block.leaves(device)[0], "wwid") if device else ""


def fabric_controllers(disk: str) -> list[Path]:
    """The sysfs directories of the controllers that reach a namespace over a fabric. Only those have a host id."""
    device = block.in_sysfs(disk)
    return controllers_of(device) if device else []


def controllers_of(device: Path) -> list[Path]:
    """Like `fabric_controllers`, for a device that is given by its directory in sysfs."""
    # With native multipath, "device" leads to the subsystem, which has a link to each controller.
    parents = [leaf / "device" for leaf in block.leaves(device)]
    found = (each.resolve() for parent in parents for each in (parent, *parent.glob("nvme*")))
    return sorted(each for each in found if block.attribute(each, "hostid"))


def host_ids(disk: str) -> set[str]:
    """The host ids under which this node's controllers reach a namespace, spelt as in a report."""
    return {block.attribute(each, "hostid").replace("-", "") for each in fabric_controllers(disk)}


def expiring_controllers(disk: str) -> list[str]:
    """The names of the controllers that the kernel deletes if their path stays down; empty with a single path.

    A namespace keeps a pointer into the controller that found it first (nvme_alloc_ns_head in Linux 7.2). Once that
    one is deleted, each command of nvme-cli on the other paths acts on freed memory, and can hang for good.
    """
    controllers = fabric_controllers(disk)
    expiring = (each.name for each in controllers if block.attribute(each, "ctrl_loss_tmo") not in {"", "off"})
    return list(expiring) if len(controllers) > 1 else []


def hides_paths(disk: str) -> bool:
    """Whether a namespace has several paths, and no command can be sent on a chosen one.

    The device file of a controller takes a command for a namespace only if it has no other namespace.
    """
    controllers = fabric_controllers(disk)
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
    """Parse a reservation report of nvme-cli. Pure."""
    report = _document(output)
    entries: object = next((report[name] for name in _ENTRIES if name in report), [])
    kind, count = report.get("rtype"), report.get("regstrnt", report.get("regctl"))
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
    """The reservation commands for NVMe, which serve a fence device with the agent nvme_reservations."""

    tool = NVME_CLI

    def _query(self, path: str, arguments: str) -> Answer:
        """Run a command that only reads, and prints JSON.

        Newer versions of nvme-cli print its errors as JSON too, in several layouts and not always with the status code.
        So the command is then repeated for plain text.
        """
        answer = self._run(path, arguments)
        if answer.outcome is not Outcome.FAILED or not (error := _document(answer.output)):
            return answer
        plain = tools.run(path, self._program, NVME_CLI, arguments.replace(_JSON, ""), self._timeout, once=True)
        return answer._replace(text=json.dumps(error)[:TEXT_CHARACTERS]) if plain.ok else plain

    def _report(self, path: str) -> Answer:
        """Get the reservation report. Fabrics have host ids of 128 bits, and need its extended form; PCIe may not."""
        extended = self._query(path, f"{NVME_CLI.read} --eds")
        return self._query(path, NVME_CLI.read) if extended.outcome is Outcome.UNSUPPORTED else extended

    def _capabilities(self, path: str) -> int:
        if not (answer := self._query(path, f"id-ns{_JSON}")).ok:
            raise tools.failure(answer, NVME_CLI)
        found = _document(answer.output).get("rescap")
        if not isinstance(found, int):
            raise tools.failure(Answer(Outcome.FAILED, text=_NOT_UNDERSTOOD), NVME_CLI)
        return found

    def read(self, path: str) -> Reading:
        """Read the keys and the reservation, which come in one report."""
        answer = self._report(path)
        return parse(path, answer.output, host_ids(path)) if answer.ok else Reading(path, error=answer.text)

    def lack(self, path: str) -> str:
        """Why the namespace has no reservations that we can use, by its field rescap; empty if it has."""
        if not (capabilities := self._capabilities(path)):
            return "the storage offers none for it (Linux's own target needs version 6.13, and resv_enable)"
        return "" if capabilities >> _ALL_REGISTRANTS & 1 else 'it lacks the type "write exclusive, all registrants"'

    def _persistence(self, path: str) -> Persistence:
        capable = bool(self._capabilities(path) & 1)
        return Persistence(capable, capable and bool(_document(self._report(path).output).get("ptpls")))

    def renew(self, path: str, key: int) -> Answer:
        """Replace our key by itself, without changing whether the keys survive a power loss."""
        return self._run(path, f"resv-register --rrega=2 --crkey={key} --nrkey={key}")

    def try_writes(self, disk: str) -> dict[str, Answer]:
        """Send a Flush, which the standard counts among the writes that a reservation refuses."""
        device, controllers = block.in_sysfs(disk), fabric_controllers(disk)
        if device is None or len(controllers) <= 1 or hides_paths(disk):
            return {path: self._run(path, "flush") for path in block.paths(disk)}
        command = f"flush --namespace-id={block.attribute(block.leaves(device)[0], 'nsid')}"
        return {path: self._run(path, command) for path in (block.device_node(each.name) for each in controllers)}

    def register(self, disk: str, key: int, reading: Reading) -> list[Answer]:
        """Register the key for this node's host id.

        Any key that it has is replaced: the rules have seen that it is not another node's.
        """
        require_one_host_id(disk)
        arguments = NVME_CLI.register.format(key=key)
        if reading.host_key not in {None, key}:
            arguments = f"resv-register --rrega=2 --crkey={reading.host_key} --nrkey={key}"
        path = reading.paths[0].disk
        kept = self.persistence([path])
        persists = kept and kept.capable and self._agent.option("aptpl") != "0"
        answer = self._run(path, f"{arguments} --cptpl=3" if persists else arguments)
        return [] if answer.ok else [answer]
