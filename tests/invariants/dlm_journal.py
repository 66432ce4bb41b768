"""Converts the journal of a sandbox's fs/dlm to facts: nodes, regions and links as with any driver, and more."""

import socket
from collections.abc import Iterable, Iterator, Mapping

from libo2cb.kernel.dlm.tracker import ACTIONS
from libo2cb.sandbox.kernel.dlm.parts import SETTINGS
from libo2cb.sandbox.kernel.journal import Entry
from tests.invariants.history import Kernel, Value

Found = tuple[Kernel, dict[str, Value]]


def facts(entries: Iterable[Entry], names: Mapping[str, str]) -> Iterator[tuple[int, Kernel, dict[str, Value]]]:
    """Time, kind and fields of each fact.

    Args:
        entries: the lines that were not undone.
        names: the node names, by the number that names their directory.
    """
    port = SETTINGS["tcp_port"]
    for entry in entries:
        if entry["path"].endswith("cluster/tcp_port") and not entry["errno"]:
            port = int(entry["value"])
        for kind, fields in (*_configured(entry, port), *_driven(entry)):
            if "name" in fields:
                fields["name"] = names.get(str(fields["name"]), fields["name"])
            yield entry["mono"], kind, fields | {"errno": entry["errno"]}


def _configured(entry: Entry, port: int) -> Iterator[Found]:
    """A node is complete once it has its address: its number is set by then, and the port is the cluster's."""
    made = entry["call"] == "mkdir"
    match entry["path"].split("/")[4:]:
        case ["comms", name]:
            yield Kernel.MAKE_NODE if made else Kernel.REMOVE_NODE, {"name": name}
        case ["comms", name, "addr"]:
            address = socket.inet_ntoa(entry["value"].encode("latin-1")[4:8])
            for attribute, value in (("ipv4_port", port), ("ipv4_address", address), ("num", name)):
                yield Kernel.SET_NODE, {"name": name, "attribute": attribute, "value": value}
        case ["comms", name, attribute]:
            yield Kernel.SET_NODE, {"name": name, "attribute": attribute, "value": entry["value"]}
        case ["spaces", fs]:
            yield Kernel.MAKE_REGION if made else Kernel.REMOVE_REGION, {"fs": fs}
        case ["spaces", fs, "nodes", name]:
            yield Kernel.LINK if made else Kernel.UNLINK, {"fs": fs, "name": name}


def _driven(entry: Entry) -> Iterator[Found]:
    match entry["call"], entry["path"].split("/"):
        case "write", ["kernel", "dlm", fs, "control"]:
            yield Kernel.START if int(entry["value"]) else Kernel.STOP, {"fs": fs}
        case "write", ["kernel", "dlm", fs, "event_done"]:
            yield Kernel.ANSWER, {"fs": fs, "result": int(entry["value"])}
        case "end", [fs]:
            yield Kernel.END, {"fs": fs}
        case "close_monitor", _:
            yield Kernel.CLOSE_MONITOR, {}
    for action, fs in entry.get("events", ()):
        yield Kernel.ASK, {"fs": fs, "what": ACTIONS[action].value}
    if "breaks" in entry:
        yield Kernel.HARM, {"why": entry["breaks"]}
