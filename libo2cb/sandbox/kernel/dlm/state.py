"""Pure functions on the fs/dlm model: JSON conversion, applying a call, and the resulting uevents and log lines."""

import errno
import json
from dataclasses import fields
from enum import Enum
from functools import lru_cache
from typing import Any, Final

from libo2cb.kernel.dlm.port import Waits
from libo2cb.kernel.dlm.tracker import WITHDRAW
from libo2cb.sandbox.kernel.dlm import tree
from libo2cb.sandbox.kernel.dlm.model import DlmKernel
from libo2cb.sandbox.kernel.dlm.parts import Comm, Fate, Link, Monitor, Space
from libo2cb.sandbox.kernel.rules import refuse
from protocol.frozen import FrozenMap, replace

KernelOutput = tuple[list[tuple[str, str]], list[str]]
"""Lockspace uevents and kernel log lines."""

_TEXT: Final = "latin-1"  # maps every byte to a character
_PARTS: Final = 8192


def to_text(kernel: DlmKernel) -> dict[str, Any]:
    """Convert a state for JSON. Each part is its own cached string, because a call changes one part in thousands."""
    return {
        "cluster": kernel.cluster,
        "name": kernel.name,
        "settings": dict(kernel.settings.items()),
        "mark": kernel.mark,
        "ours": kernel.ours,
        "monitor": kernel.monitor.value,
        "stack": kernel.stack,
        "comms": {name: _text(comm) for name, comm in kernel.comms.items()},
        "peers": {str(number): _text(addresses) for number, addresses in kernel.peers.items()},
        "links": {space: _text(links) for space, links in kernel.links.items()},
        "spaces": {name: _text(space) for name, space in kernel.spaces.items()},
    }


def from_text(plain: dict[str, Any]) -> DlmKernel:
    """Rebuild a state from the result of `to_text`."""
    return DlmKernel(
        cluster=plain["cluster"],
        name=plain["name"],
        settings=FrozenMap(plain["settings"]),
        mark=plain["mark"],
        ours=plain["ours"],
        monitor=Monitor(plain["monitor"]),
        stack=plain["stack"],
        comms=FrozenMap({name: _comm(text) for name, text in plain["comms"].items()}),
        peers=FrozenMap({int(number): _addresses(text) for number, text in plain["peers"].items()}),
        links=FrozenMap({space: _links(text) for space, text in plain["links"].items()}),
        spaces=FrozenMap({name: _space(text) for name, text in plain["spaces"].items()}),
    )


@lru_cache(_PARTS)
def _text(part: object) -> str:
    return json.dumps(_plain(part), separators=(",", ":"))


def _plain(value: object) -> object:
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, bytes):
        return value.decode(_TEXT)
    if isinstance(value, tuple):
        return [_plain(each) for each in value]
    if isinstance(value, FrozenMap):
        return {key: _plain(each) for key, each in value.items()}
    if isinstance(value, (Comm, Link, Space)):
        return [_plain(getattr(value, field.name)) for field in fields(value) if field.name != "slots"]
    return value


@lru_cache(_PARTS)
def _comm(text: str) -> Comm:
    number, addresses, local, mark = json.loads(text)
    return Comm(number, _bytes(addresses), local, mark)


@lru_cache(_PARTS)
def _addresses(text: str) -> tuple[bytes, ...]:
    return _bytes(json.loads(text))


def _bytes(texts: list[str]) -> tuple[bytes, ...]:
    return tuple(text.encode(_TEXT) for text in texts)


@lru_cache(_PARTS)
def _links(text: str) -> FrozenMap[str, Link]:
    return FrozenMap({name: _link(*plain) for name, plain in json.loads(text).items()})


def _link(number: int, weight: int, new: bool, known: bool, fate: str, *newer: int) -> Link:
    return Link(number, weight, new, known, Fate(fate), *newer)


@lru_cache(_PARTS)
def _space(text: str) -> Space:
    number, nodir, running, members, waits, *rest = json.loads(text)
    space = Space(number, nodir, running, tuple(_link(*m) for m in members), Waits(waits) if waits else None, *rest)
    return replace(space, to_replay=tuple(space.to_replay))


def execute(kernel: DlmKernel, call: str, path: str, more: dict[str, Any]) -> DlmKernel:
    """Apply a call in the form that the journal records, so that journals can be replayed. Returns the new state.

    Raises:
        OSError: the kernel's error; EAGAIN if another join or leave is in progress.
        UnsafeCall: see model.py.
    """
    names = tuple(name for name in path.split("/") if name)
    match call:
        case "mkdir":
            return tree.mkdir(kernel, names)
        case "rmdir":
            return tree.rmdir(kernel, names)
        case "write":
            return tree.write(kernel, names, more["value"].encode(_TEXT))
        case "open_monitor":
            return kernel.open_monitor()
        case "close_monitor":
            return kernel.close_monitor()
        case "end":
            return kernel.end(path)
        case _ if kernel.blocked and call not in {"took", "unmounting"}:
            raise refuse(errno.EAGAIN)
        case "join":
            return kernel.join(
                path, cluster=more["cluster"], stack=more["stack"], new_only=more["new_only"], gfs2="gfs2" in more
            )
        case "leave":
            return kernel.leave(path, withdraw="withdraw" in more)
    return kernel  # "took" and "unmounting" only record which program is working on the lockspace


def kernel_output(before: DlmKernel, after: DlmKernel) -> KernelOutput:
    """Return the uevents and log lines that the kernel emits for the change made by one call."""
    events: list[tuple[str, str]] = []
    log: list[str] = []
    for name, new in after.spaces.items():
        old = before.spaces.get(name)
        if old == new:
            continue
        waited = old.waits if old else None
        begins = None if waited else new.waits
        if old and new.ending and not old.ending and not waited and before.monitor is not Monitor.CLOSED:
            begins = Waits.LEAVE  # it took the answer that was spare
        if begins:
            events.append(("online" if begins is Waits.JOIN else WITHDRAW if new.withdrawn else "offline", name))
            log.append(f"dlm: {name}: {'joining' if begins is Waits.JOIN else 'leaving'} the lockspace group...")
        if (waited or begins) and not new.waits:
            log.append(f"dlm: {name}: group event done {new.result}")
        if new.running and not (old and old.running):
            log += [f"dlm: {name}: dlm_recover 1", f"dlm: {name}: dlm_recover 1 generation 1 done: 0 ms"]
        if new.joined and not (old and old.joined):
            log.append(f"dlm: {name}: join complete")
    log += [f"dlm: {name}: release_lockspace final free" for name in before.spaces.keys() - after.spaces.keys()]
    return events, log
