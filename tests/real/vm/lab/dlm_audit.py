"""Checks, from strace's output alone, whether a node's entry in fs/dlm was ever removed under a lockspace with it.

Each call counts at its worse moment. A lockspace runs from the entry of `control`=1 to the return of `control`=0, with
the nodes that were linked at its start: the kernel reads the links then, and never again.
"""

from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.real.vm.lab import trace
from tests.real.vm.lab.trace import Audit, Call

TREE: Final = "/sys/kernel/"
CLUSTER: Final = "config/dlm/cluster/"


def calls_of(out: Path) -> list[Call]:
    """The kernel calls of all daemons of one boot, by time of entry."""
    texts = [file.read_text(errors="surrogateescape") for file in out.glob("strace.*")]
    return sorted((call for text in texts for call in trace.read(text, TREE)), key=lambda call: call.entry)


def meaning(call: Call) -> tuple[str, str, str]:
    """What a call is (link, unlink, remove, stop, start, or ""), of which lockspace, and of which node."""
    match call.name, call.path.removeprefix(CLUSTER).split("/"):
        case "mkdir" | "rmdir", ["spaces", space, "nodes", node]:
            return "link" if call.name == "mkdir" else "unlink", space, node
        case "rmdir", ["comms", node]:
            return "remove", "", node
        case "write", ["dlm", space, "control"]:
            return "start" if call.what.strip() == "1" else "stop", space, ""
    return "", "", ""


def audit(calls: Iterable[Call]) -> Audit:
    """The removals of a node while a lockspace ran with it, or linked it."""
    moments = []
    for call in calls:
        verb = meaning(call)[0]
        if verb in ("stop", "unlink") and call.succeeded:
            moments.append((call.back, call))
        elif verb in ("start", "link") and call.error in ("", "KILLED"):
            moments.append((call.entry, call))
        elif verb == "remove":
            moments += [(call.entry, call), (call.back, call)]
    linked: dict[str, set[str]] = defaultdict(set)
    running: dict[str, set[str]] = defaultdict(set)
    violations, removals, links = {}, set(), 0
    for _, call in sorted(moments, key=lambda moment: moment[0]):
        match meaning(call):
            case "link", space, node:
                linked[space].add(node)
                links += 1
            case "unlink", space, node:
                linked[space].discard(node)
            case "start", space, _:
                running[space] |= linked[space]
            case "stop", space, _:
                running[space].clear()
            case _, _, node:
                removals.add(call)
                for how, spaces in (("links", linked), ("runs with", running)):
                    for space in (space for space, nodes in spaces.items() if node in nodes):
                        violations[call] = f"{call} at {call.entry:.6f}: {space} {how} node {node}"
    return Audit(tuple(violations.values()), len(removals), links, 0)
