"""Applies mutations from tests/mutation to the controllers for the duration of a test."""

import ast
import importlib
import inspect
import sys
from collections.abc import Sequence

import pytest

from tests.mutation.catalog import MUTATIONS

_USERS = ("libo2cb", "o2cb_controld", "ocfs2_controld", "tests")


def apply_mutations(monkeypatch: pytest.MonkeyPatch, names: Sequence[str]) -> None:
    """Apply these mutations, each of which must lie inside a function.

    Raises:
        LookupError: there is no such mutation, or its text is not inside one function.
    """
    edits: dict[str, list[tuple[str, str]]] = {}
    for name in names:
        edit = next((m for m in MUTATIONS if m.name == name), None)
        if edit is None:
            raise LookupError(f"no mutation is named {name}")
        edits.setdefault(edit.file.removesuffix(".py").replace("/", "."), []).append((edit.old, edit.new))
    for module, texts in edits.items():
        _edit(monkeypatch, module, texts)


def _edit(monkeypatch: pytest.MonkeyPatch, name: str, texts: Sequence[tuple[str, str]]) -> None:
    module = importlib.import_module(name)
    before = inspect.getsource(module)
    after = before
    for old, new in texts:
        if after.count(old) != 1:
            raise LookupError(f"{name} does not contain this exactly once: {old}")
        after = after.replace(old, new)
    was, now = _functions(before), _functions(after)
    changed = {f: node for f, node in now.items() if ast.dump(node) != ast.dump(was[f])}
    if not changed:
        raise LookupError(f"the mutations of {name} are not inside a function")
    for function, node in changed.items():
        made: dict[str, object] = {}
        code = compile(ast.Module([node], []), str(module.__file__), "exec")
        exec(code, module.__dict__, made)  # noqa: S102 (our own text, and an edit of the catalog)
        if "." in function:
            monkeypatch.setattr(f"{name}.{function}", made[node.name])
            continue
        original = getattr(module, function)
        for user in [m for n, m in sys.modules.items() if n.partition(".")[0] in _USERS]:
            if vars(user).get(function) is original:
                monkeypatch.setattr(user, function, made[function])


def _functions(source: str) -> dict[str, ast.FunctionDef]:
    """A method has the name CLASS.METHOD."""
    body = ast.parse(source).body
    scopes = {"": body} | {f"{node.name}.": node.body for node in body if isinstance(node, ast.ClassDef)}
    return {at + node.name: node for at, nodes in scopes.items() for node in nodes if isinstance(node, ast.FunctionDef)}


__all__ = ["apply_mutations"]
