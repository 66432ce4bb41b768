"""The replicated table as older versions of the group protocol compute it, loaded from the repository's history.

Old and new daemons replicate one table, so both must compute the same table from the same messages. The old functions
come from the released commit and are loaded next to the current ones. Messages between them go through the wire
encoding.
"""

import importlib
import os
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from libo2cb.moved import Moved
from ocfs2_controld.core.driver import Rules
from ocfs2_controld.group.reconcile import Alone
from protocol import group
from protocol.group import to_json
from tests.releases import RELEASES

ROOT: Final = Path(__file__).parents[2]
USED: Final = "cd970a4"
"""The released commit that uses version 1.0."""
BY_MINOR: Final = {1: "0b6eca3"} | {release.group_minor: release.commit for release in RELEASES}
"""A commit for each minor version of the group protocol. No release had 1.1."""
_PACKAGES: Final = ("libo2cb", "protocol", "ocfs2_controld")
_LATER_NAMES: Final = {
    "ocfs2_controld.change": "ocfs2_controld.group.reconcile",
    "ocfs2_controld.table": "ocfs2_controld.core.table",
    "codec": "protocol.group.codec",
}
"""Where the modules are since version 1.3."""


class NoHistory(Exception):
    """The checkout is not a clone of the repository, or is a shallow one."""


def unpack(into: Path, commit: str = USED, *, whole: bool = False) -> None:
    """Extract the old daemons' source into a directory, or the whole tree.

    Raises:
        NoHistory: the commit is not available. Tests skip then.
        RuntimeError: the same in CI, which must not pass without the tests beside earlier releases.
    """
    paths = () if whole else (*_PACKAGES, "o2cb_controld")
    packed = subprocess.run(["git", "-C", str(ROOT), "archive", commit, *paths], capture_output=True, check=False)
    if packed.returncode:
        why = packed.stderr.decode(errors="replace").strip()
        if os.environ.get("CI"):
            raise RuntimeError(f"CI needs the release {commit} ({why}): give it a clone with the whole history")
        raise NoHistory(why)
    into.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", str(into)], input=packed.stdout, check=True)


def load(tree: Path) -> Mapping[str, ModuleType]:
    """Import the old modules that compute the table and the handshake, by name, without replacing the current ones."""

    def ours() -> dict[str, ModuleType]:
        return {name: m for name, m in sys.modules.items() if name.partition(".")[0] in _PACKAGES}

    today, finders = ours(), list(sys.meta_path)
    for name in today:
        del sys.modules[name]
    sys.path.insert(0, str(tree))
    sys.meta_path.remove(Moved)  # in the old tree the old names are real modules
    try:
        names = {name: name for name in (*_LATER_NAMES, "protocol.group", "protocol.handshake", "protocol.identity")}
        if (tree / "ocfs2_controld" / "group").is_dir():
            names |= _LATER_NAMES
        else:
            names["codec"] = "protocol.group"
        if (tree / "protocol" / "group" / "to_json.py").exists():
            names["codec"] = "protocol.group.to_json"
        return {name: importlib.import_module(module) for name, module in names.items()}
    finally:
        sys.path.remove(str(tree))
        for name in ours():
            del sys.modules[name]
        sys.modules.update(today)
        sys.meta_path[:] = finders


@dataclass(slots=True)
class Compared:
    """The current functions, each compared with the old one whenever an old daemon is in the membership change.

    Attributes:
        old: the old modules.
        new: the current `reconcile` and `apply`.
        changes: how many changes were compared.
        words: how many messages were compared.
    """

    old: Mapping[str, ModuleType]
    new: tuple[Any, Any]
    tables: dict[int, tuple[Any, Any]]
    changes: int = 0
    words: int = 0

    def _read(self, word: group.Message) -> Any:
        """The message that an old daemon decodes when a current one sends this."""
        assembler, found = self.old["protocol.group"].Assembler(), None
        for piece in group.encode(group.Envelope("c", (word,)), 1):
            found = assembler.feed(piece)
        assert found is not None
        return found.words[0]

    def _same(self, new: Any, old: Any) -> None:
        assert to_json._packed(new) == self.old["codec"]._packed(old)
        self.tables[id(new)] = new, old

    def reconcile(self, view: group.View, statements: Any, rules: Rules, alone: Alone) -> Any:
        """Compute a membership change with both versions, and compare the results."""
        outcome = self.new[0](view, statements, rules, alone)
        dlm = rules.replays_fenced
        if outcome.minor == self.old["protocol.group"].MINOR:
            messages = [self._read(s) for s in statements]
            more = {"rules": rules, "alone": alone} if outcome.minor >= 3 else {"dlm": dlm} if dlm else {}
            old = self.old["ocfs2_controld.change"].reconcile(messages[0].view, messages, **more)
            self.changes += 1
            assert outcome.change == old.change
            stale = getattr(old, ("put_out", "void", "void", "stale")[min(outcome.minor, 3)])
            assert [str(x) for x in outcome.stale] == [str(x) for x in stale]
            self._same(outcome.table, old.table)
        return outcome

    def apply(self, table: Any, ring: Any, sender: Any, word: Any) -> Any:
        """Apply a message with both versions, and compare the results."""
        after = self.new[1](table, ring, sender, word)
        if id(table) in self.tables:
            identity = self.old["protocol.identity"]
            life, at = identity.Life(sender.node, sender.boot), identity.Ring(ring.sequence, ring.representative)
            old = self.old["ocfs2_controld.table"].apply(self.tables[id(table)][1], at, life, self._read(word))
            self.words += 1
            self._same(after, old)
        return after
