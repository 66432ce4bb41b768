"""Every program refuses a Python that lacks a system call, in one line."""

import os
import tomllib
from importlib import import_module

import pytest

from tests.support.manual import ROOT

SCRIPTS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
ARGUMENTS = {"ocfs2_ctl": ["status"], "o2cb_sandbox": ["up"], "ocfs2_grow": ["/no/such"]}


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_python_without_pidfd_is_refused(name, monkeypatch, capsys, tmp_path):
    module, function = SCRIPTS[name].split(":")
    main = getattr(import_module(module), function)
    monkeypatch.setenv("O2CB_SANDBOX_HOME", str(tmp_path))
    monkeypatch.setenv("OCFS2_CONTROLD_CONFIG", str(tmp_path / "missing"))
    monkeypatch.delattr(os, "pidfd_open")
    try:
        code = main(ARGUMENTS.get(name, []))
    except SystemExit as end:
        code = end.code
    [line] = capsys.readouterr().err.splitlines()
    assert code
    assert "was built without os.pidfd_open: install" in line
