"""Reads what the product's commands have printed, from the results that the role's tasks register. Pure."""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

Object = dict[str, Any]
_REMARK: Final = re.compile(r"(?im)^(?:warning:|note:|.* pves[hm] ).*")
"""Matches the lines of a setup that the operator should read: warnings, notes, and commands for Proxmox VE."""
_VARIABLES: Final = {
    "--cache-survives": "ocfs2_cache_survives: true",
    "--cache-is-volatile": "cache_survives = false under [fencing] in controld.toml",
    "--without-safe-writes": "ocfs2_safe_writes: false",
}
"""What the inventory has in place of a flag."""


def is_ready(output: str, names: Sequence[str]) -> bool:
    """Return whether `ocfs2_ctl status --json` shows ready daemons, with quorum and these nodes."""
    status = json.loads(output or "{}")
    # While a new node moves to its id, ocfs2_controld is ready, but o2cb_controld is about to restart it.
    reports = (status.get("o2cb"), status.get("ocfs2"))
    if not all(report and report["ready"] and report["engine"]["quorate"] for report in reports):
        return False
    return all(status["node_states"].get(name) == "online" for name in names)


def changed_on(hosts: Sequence[str], hostvars: Mapping[str, Any], variable: str) -> list[str]:
    """Return the hosts on which the task that has registered this variable has changed something."""
    return [host for host in hosts if hostvars[host].get(variable, {}).get("changed")]


def volume_work(hosts: Sequence[str], hostvars: Mapping[str, Any]) -> Object:
    """Return the volumes whose dry run has found changes, by host.

    A volume is under `new` if it needs a format, an activation or a change to a file, and otherwise under `begun`.
    """
    work: Object = {"begun": {host: [] for host in hosts}, "new": {host: [] for host in hosts}, "formats": False}
    for host in hosts:
        for result in hostvars[host].get("ocfs2_needs", {}).get("results", ()):
            changes = json.loads(result["stdout"])["changes"]
            programs = {each["command"][0] for each in changes if each["command"]}
            formats = any(program.startswith("mkfs") for program in programs)
            # The dry run for an inactive logical volume ends with its activation.
            is_new = formats or "lvchange" in programs or any(each["file"] for each in changes)
            if is_new:
                work["new"][host].append(result["item"])
            elif changes:
                work["begun"][host].append(result["item"])
            work["formats"] |= formats
    adds = any(work["new"].values())
    return {**work, "adds": adds, "any": adds or any(work["begun"].values())}


def summary(result: Mapping[str, Any]) -> Object:
    """Return the JSON that a command has printed. If it has printed none, the result's `error` says why."""
    try:
        printed = json.loads(result.get("stdout", ""))
    except ValueError:
        printed = {"error": result.get("stderr") or result.get("msg") or "ocfs2_ctl has printed no result"}
    return {"changed": False, "error": None, "lines": [], **printed}


def setup_outcome(loop: Mapping[str, Any], *, shown: Mapping[str, Any] | None = None) -> Object:
    """Return the `notes` and `errors` of a loop of setups, without the notes of the loop `shown`.

    A setup whose own check fails has done its work. The role's last task reports that failure.
    """
    results = loop.get("results", ())
    old = setup_outcome(shown)["notes"] if shown else ()
    notes = dict.fromkeys(line for it in results for line in _REMARK.findall(it.get("stderr", "")) if line not in old)
    errors = (f"{error}." for it in results if (error := summary(it)["error"]))
    return {"notes": list(map(_for_the_role, notes)), "errors": list(map(_for_the_role, errors))}


def _for_the_role(text: str) -> str:
    for flag, variable in _VARIABLES.items():
        text = text.replace(flag, f"{flag} (set {variable})")
    return text


def check_outcome(result: Mapping[str, Any], objection: str) -> Object:
    """Return the `notes` and `errors` of `ocfs2_ctl check`. The errors begin with any objection to the disks."""
    outcome = _outcome(result, lambda line: line["grade"] == "wrong")
    if objection:
        outcome["errors"].insert(0, f"Fencing and volumes are left as they are, because {objection}.")
    return outcome


def validation_outcome(result: Mapping[str, Any], *, formats: bool, in_use: bool) -> Object:
    """Return the `notes` and `errors` of `ocfs2_ctl validate`.

    Args:
        formats: the run is about to format a disk.
        in_use: some host has a lockspace.
    """

    def is_error(line: Object) -> bool:
        if line["grade"] == "skipped":
            # The test of the storage is skipped beside another volume, and on some arrays. The drill covers it.
            return formats and line["topic"] != "storage"
        # A dead path must not keep a restored node from the volumes that the others use.
        can_wait = in_use and not formats and line["topic"] not in {"storage", "network"}
        return line["grade"] == "wrong" and not can_wait

    return _outcome(result, is_error)


def _outcome(result: Mapping[str, Any], is_error: Callable[[Object], bool]) -> Object:
    printed = summary(result)
    outcome: Object = {"notes": [], "errors": [printed["error"]] if printed["error"] else []}
    for line in printed["lines"]:
        if line["grade"] != "fine":
            outcome["errors" if is_error(line) else "notes"].append(_sentence(line))
    return outcome


def _sentence(line: Object) -> str:
    grade = {"wrong": "Failed", "skipped": "Not checked"}.get(line["grade"], "Note")
    return f"{grade}: {line['what']}." + (f" Do: {line['do']}." if line["do"] else "")


class FilterModule:
    """The class through which Ansible finds the filters of this file."""

    def filters(self) -> dict[str, Callable[..., object]]:
        """Return the filters, by name."""
        found = (is_ready, changed_on, volume_work, summary, setup_outcome, check_outcome, validation_outcome)
        return {f"ocfs2_{each.__name__}": each for each in found}
