"""What ocfs2_controld knows of the reservations, in a file of the run directory. It lasts until the node reboots.

The disk cannot tell whether a missing key was ever registered in this boot, so the next daemon needs this record.
Fences and tests read it too. Only the daemon's plugin writes it.
"""

import json
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from libo2cb.fence.scsi.rules import Cluster, Node, Registration
from protocol.frozen import frozen

FILE: Final = "reservations.json"
VERSION: Final = 1


@frozen
class Record:
    """The file's content.

    Attributes:
        boot: the id of the boot that it belongs to.
        own: this node's registration.
        cluster: the nodes and their keys.
        locked_out: the ids of the absent nodes whose key is gone.
        returned: the names of those whose key has come back, until an operator has taken note.
    """

    boot: str
    own: Registration
    cluster: Cluster
    locked_out: frozenset[int] = frozenset()
    returned: frozenset[str] = frozenset()


def save(run_dir: Path, record: Record) -> None:
    """Replace the file.

    Raises:
        OSError: it cannot be written. The previous record stays.
    """
    new = run_dir / f"{FILE}.new"
    new.write_text(json.dumps({"version": VERSION, **asdict(record)}, default=sorted))
    new.replace(run_dir / FILE)


def _as_set(value: Any) -> Any:
    return frozenset(value) if isinstance(value, list) else value


def load(run_dir: Path | None) -> Record | None:
    """The record; None if there is no usable one."""
    if run_dir is None:
        return None
    try:
        data = json.loads((run_dir / FILE).read_bytes())
        own, cluster = data["own"], data["cluster"]
        nodes = tuple(Node(**{name: _as_set(value) for name, value in node.items()}) for node in cluster["nodes"])
        disks, lost, blank = frozenset(own["disks"]), frozenset(own["lost"]), frozenset(own.get("blank", ()))
        registration = Registration(own["key"], disks, lost, own["fenced"], blank, own.get("offered", False))
        absent = frozenset(data.get("locked_out", ())), frozenset(data.get("returned", ()))
        return Record(data["boot"], registration, Cluster(**cluster | {"nodes": nodes}), *absent)
    except (OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError):
        return None
