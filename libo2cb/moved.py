"""Old names of modules, functions, classes and constants, so that programs written against a release keep working.

This is the only place where an old name may appear. When you rename something:

- a module that moves gets a line in MOVED. The old name gives the same module as the new one, also to `python -m`;
- a module that is split gets a line in SPLIT;
- a public name of `libo2cb` or `protocol` gets a line in RENAMED.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import InspectLoader, Loader
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Final

_ROOMS: Final = {
    "client": "connection join manager",
    "daemon": "machine",
    "kernel": "error_table heartbeat inotify limits locks mount_port mounts nodes processes semaphores superblock"
    " verbose",
}
_DAEMON: Final = "cli logs memory notify pidfile server signals stream threads units units.__main__"

MOVED: Final = {
    **{f"libo2cb.{name}": f"libo2cb.{room}.{name}" for room, names in _ROOMS.items() for name in names.split()},
    **{f"libo2cb.service.{name}": f"libo2cb.daemon.{name}" for name in _DAEMON.split()},
    "libo2cb.engine.choose": "libo2cb.choose",
    "libo2cb.engine.model": "libo2cb.sandbox.engine.model",
    "libo2cb.engine.sandbox": "libo2cb.sandbox.engine.ports",
    "libo2cb.engine.switchboard": "libo2cb.sandbox.engine.switchboard",
    "libo2cb.engine.values": "libo2cb.sandbox.engine.values",
    "libo2cb.engine.wire": "libo2cb.sandbox.engine.wire",
    "libo2cb.kernel.choose": "libo2cb.choose",
    "libo2cb.kernel.home": "libo2cb.sandbox.kernel.home",
    "libo2cb.kernel.journal": "libo2cb.sandbox.kernel.journal",
    "libo2cb.kernel.rules": "libo2cb.sandbox.kernel.rules",
    "libo2cb.kernel.sandbox": "libo2cb.sandbox.kernel.tree",
    "libo2cb.report_client": "libo2cb.client.report",
    "libo2cb.sandbox.mount_journal": "libo2cb.sandbox.kernel.mount_journal",
    "libo2cb.sandbox.mounts": "libo2cb.sandbox.kernel.mounts",
    "libo2cb.sandbox.refs": "libo2cb.sandbox.kernel.refs",
    "libo2cb.service": "libo2cb.daemon",
    "libo2cb.service.client": "libo2cb.daemon.ordering",
    "libo2cb.service.report": "libo2cb.status.schema",
    "libo2cb.service.report_groups": "libo2cb.status.schema_groups",
    "libo2cb.service.report_parts": "libo2cb.status.schema_parts",
    "libo2cb.service.ring": "libo2cb.daemon.logs",
    "libo2cb.tools.facts": "libo2cb.status.facts",
    "libo2cb.tools.human": "libo2cb.status.human",
    "libo2cb.tools.screens": "libo2cb.status.screens",
    "libo2cb.tools.verdict": "libo2cb.status.verdict",
    "libo2cb.check.knock": "libo2cb.check.syn_probe",
    "libo2cb.check.words": "libo2cb.check.messages",
    "libo2cb.config_fencing": "libo2cb.config.fencing",
    "libo2cb.config_problems": "libo2cb.config.problems",
    "libo2cb.config_syntax": "libo2cb.config.syntax",
    "libo2cb.config_text": "libo2cb.config.text",
    "libo2cb.config_values": "libo2cb.config.values",
    "o2cb_controld.daemon": "o2cb_controld.runtime.daemon",
    "o2cb_controld.documents": "o2cb_controld.runtime.queries",
    "o2cb_controld.ending": "o2cb_controld.shutdown",
    "o2cb_controld.hands": "o2cb_controld.runtime.kernel",
    "o2cb_controld.ledger": "o2cb_controld.lock_requests",
    "o2cb_controld.lives": "o2cb_controld.drivers.dlm",
    "o2cb_controld.mind": "o2cb_controld.controller",
    "o2cb_controld.peers": "o2cb_controld.runtime.ordering_server",
    "o2cb_controld.reasons": "o2cb_controld.status.reasons",
    "o2cb_controld.remedies": "o2cb_controld.status.remedies",
    "o2cb_controld.report": "o2cb_controld.status.report",
    "o2cb_controld.waits": "o2cb_controld.status.waits",
    "ocfs2_controld.actions": "ocfs2_controld.core.actions",
    "ocfs2_controld.calls": "ocfs2_controld.group.kernel_calls",
    "ocfs2_controld.change": "ocfs2_controld.group.reconcile",
    "ocfs2_controld.clients": "ocfs2_controld.runtime.client_server",
    "ocfs2_controld.daemon": "ocfs2_controld.runtime.daemon",
    "ocfs2_controld.devices": "ocfs2_controld.runtime.mount_table",
    "ocfs2_controld.dlm": "ocfs2_controld.drivers.dlm",
    "ocfs2_controld.dlm.admission": "ocfs2_controld.drivers.dlm.admission",
    "ocfs2_controld.dlm.echo": "ocfs2_controld.group.echo",
    "ocfs2_controld.dlm.forgetting": "ocfs2_controld.drivers.dlm.recovery",
    "ocfs2_controld.dlm.hands": "ocfs2_controld.drivers.dlm.kernel",
    "ocfs2_controld.dlm.lockspaces": "ocfs2_controld.drivers.dlm.lockspaces",
    "ocfs2_controld.dlm.presence": "ocfs2_controld.drivers.dlm.monitor",
    "ocfs2_controld.dlm.state": "ocfs2_controld.drivers.dlm.state",
    "ocfs2_controld.dlm_tool": "ocfs2_controld.plugins.dlm_tool",
    "ocfs2_controld.dlm_tool.listing": "ocfs2_controld.plugins.dlm_tool.listing",
    "ocfs2_controld.dlm_tool.server": "ocfs2_controld.plugins.dlm_tool.server",
    "ocfs2_controld.dlm_tool.sides": "ocfs2_controld.plugins.registry",
    "ocfs2_controld.dlm_tool.status": "ocfs2_controld.plugins.dlm_tool.status",
    "ocfs2_controld.doing": "ocfs2_controld.runtime.executor",
    "ocfs2_controld.errands": "ocfs2_controld.runtime.tasks",
    "ocfs2_controld.events": "ocfs2_controld.core.events",
    "ocfs2_controld.evictions": "ocfs2_controld.core.votes",
    "ocfs2_controld.explain": "ocfs2_controld.status.reasons",
    "ocfs2_controld.fence_command": "libo2cb.fence.methods.command",
    "ocfs2_controld.fence_watch": "ocfs2_controld.fence.monitor",
    "ocfs2_controld.fencing": "ocfs2_controld.fence.coordinator",
    "ocfs2_controld.groupwork": "ocfs2_controld.group.phases",
    "ocfs2_controld.grow": "ocfs2_controld.plugins.grow",
    "ocfs2_controld.grow.lvm": "ocfs2_controld.plugins.grow.lvm",
    "ocfs2_controld.grow.round": "ocfs2_controld.plugins.grow.round",
    "ocfs2_controld.grow.side": "ocfs2_controld.plugins.grow.plugin",
    "ocfs2_controld.hands": "ocfs2_controld.drivers.links.kernel",
    "ocfs2_controld.holders": "ocfs2_controld.drivers.links.process_watch",
    "ocfs2_controld.locks": "ocfs2_controld.group.node_locks",
    "ocfs2_controld.neighbour": "ocfs2_controld.runtime.ordering_client",
    "ocfs2_controld.plocks": "ocfs2_controld.plugins.plocks",
    "ocfs2_controld.plocks.book": "ocfs2_controld.plugins.plocks.table",
    "ocfs2_controld.plocks.device": "ocfs2_controld.plugins.plocks.device",
    "ocfs2_controld.plocks.file": "ocfs2_controld.plugins.plocks.file",
    "ocfs2_controld.plocks.held": "ocfs2_controld.plugins.plocks.held",
    "ocfs2_controld.plocks.journal": "ocfs2_controld.plugins.plocks.journal",
    "ocfs2_controld.plocks.listing": "ocfs2_controld.plugins.plocks.listing",
    "ocfs2_controld.plocks.mind": "ocfs2_controld.plugins.plocks.manager",
    "ocfs2_controld.plocks.outbox": "ocfs2_controld.plugins.plocks.outbox",
    "ocfs2_controld.plocks.peers": "ocfs2_controld.plugins.plocks.peers",
    "ocfs2_controld.plocks.records": "ocfs2_controld.plugins.plocks.records",
    "ocfs2_controld.plocks.side": "ocfs2_controld.plugins.plocks.plugin",
    "ocfs2_controld.plocks.spans": "ocfs2_controld.plugins.plocks.spans",
    "ocfs2_controld.ports": "ocfs2_controld.runtime.ports",
    "ocfs2_controld.questions": "ocfs2_controld.runtime.queries",
    "ocfs2_controld.remedies": "ocfs2_controld.status.remedies",
    "ocfs2_controld.report": "ocfs2_controld.status.report",
    "ocfs2_controld.rival": "ocfs2_controld.plugins.dlm_guard",
    "ocfs2_controld.rival.mind": "ocfs2_controld.plugins.dlm_guard.guard",
    "ocfs2_controld.rival.side": "ocfs2_controld.plugins.dlm_guard.plugin",
    "ocfs2_controld.room": "ocfs2_controld.mount.limits",
    "ocfs2_controld.services": "ocfs2_controld.drivers.links.holders",
    "ocfs2_controld.sessions": "ocfs2_controld.mount.clients",
    "ocfs2_controld.sides": "ocfs2_controld.core.plugin",
    "ocfs2_controld.table": "ocfs2_controld.core.table",
    "ocfs2_controld.voice": "ocfs2_controld.runtime.transport",
    "ocfs2_controld.waits": "ocfs2_controld.status.waits",
    "ocfs2_controld.witness": "ocfs2_controld.plugins.peer_check",
}
"""Old module to new module."""

SPLIT: Final = {
    f"ocfs2_controld.{old}": tuple(f"ocfs2_controld.{name}" for name in new.split())
    for old, new in {
        "channel": "group.delivery group.eviction group.log group.stop group.views",
        "mind": "controller group.membership timers",
        "state": "core.cluster core.filesystem core.settings core.state core.step",
        "usage": "drivers.links.mounts mount.requests",
    }.items()
}
"""Old module to the modules that share its contents now."""

RENAMED: Final[dict[str, dict[str, str]]] = {
    "libo2cb.check.messages": {"CheckWord": "CheckMessage", "has_witness": "answers_peer_check"},
    "libo2cb.check.syn_probe": {"Knocker": "SynProbe", "KNOCKS": "TRIES"},
    "protocol.group": {
        "MOST": "MAX_DOCUMENT",
        "MOST_GROUPS": "MAX_GROUPS",
        "MOST_LIVES": "MAX_LIVES",
        "PIECE": "MAX_PIECE",
        "Word": "Message",
        "GroupWord": "GroupMessage",
    },
    "libo2cb.tools.mount_options": {"strange": "unknown_option"},
}
"""Current module to {old name: new name}. A new name that is in another module is written "module:name"."""


class Moved:
    """An import finder that knows the old names."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, _target: ModuleType | None = None) -> ModuleSpec | None:
        """Return a spec for an old module, or for a current one that has old names; None for any other."""
        if name in RENAMED:
            spec = PathFinder.find_spec(name, path)
            if spec is not None and spec.origin is not None:
                spec.loader = _RenamingLoader(name, spec.origin)
            return spec
        if name in SPLIT:
            return ModuleSpec(name, _MergingLoader(SPLIT[name]))
        if name not in MOVED:
            return None
        if any(old.startswith(f"{name}.") for old in MOVED):
            # An old package stays a module of its own, since its submodules went to several new packages.
            return ModuleSpec(name, _MergingLoader((MOVED[name],)), is_package=True)
        return ModuleSpec(name, _AliasLoader(MOVED[name]))


class _RenamingLoader(SourceFileLoader):
    """Loads a module as usual, and adds its old names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        renamed = RENAMED[self.name]

        def from_elsewhere(old: str) -> object:
            # Imported on first use: the other module may well import this one.
            if old not in renamed:
                raise AttributeError(f"module {self.name!r} has no attribute {old!r}")
            other, _, new = renamed[old].partition(":")
            return getattr(import_module(other), new)

        vars(module).update({old: getattr(module, new) for old, new in renamed.items() if ":" not in new})
        vars(module)["__getattr__"] = from_elsewhere


class _MergingLoader(Loader):
    """Fills a module of its own with the contents of several others."""

    def __init__(self, parts: Sequence[str]) -> None:
        self._parts = parts

    def exec_module(self, module: ModuleType) -> None:
        for part in self._parts:
            contents = vars(import_module(part))
            vars(module).update({name: value for name, value in contents.items() if not name.startswith("__")})


class _AliasLoader(Loader):
    """Returns the module of the new name itself."""

    def __init__(self, new: str) -> None:
        self._new = new
        self._spec: ModuleSpec | None = None

    def create_module(self, _spec: ModuleSpec) -> ModuleType:
        module = import_module(self._new)
        self._spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._spec  # the import system has just replaced it with the old name's spec

    def get_code(self, _name: str) -> CodeType | None:
        """Return the code that `python -m` runs."""
        from importlib.util import find_spec  # noqa: PLC0415 (costs time, and only `python -m` needs it)

        spec = find_spec(self._new)
        return spec.loader.get_code(self._new) if spec and isinstance(spec.loader, InspectLoader) else None


sys.meta_path.insert(0, Moved)
