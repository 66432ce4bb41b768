"""What a daemon imports before it is ready."""

import subprocess
import sys

import pytest

from libo2cb.imports import without


@pytest.mark.parametrize("daemon", ["o2cb_controld", "ocfs2_controld"])
def test_a_daemon_loads_no_openssl_and_no_console(daemon):
    code = f"""
import gc, sys
import {daemon}.__main__
print([name for name in ("_ssl", "_hashlib", "rich") if name in sys.modules], gc.isenabled())
import hashlib, ssl
print(hashlib.sha256(b"").hexdigest()[:4], bool(ssl.OPENSSL_VERSION))
"""
    found = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert found.stdout == "[] True\ne3b0 True\n"


def test_a_daemon_on_a_real_kernel_loads_nothing_of_the_sandbox():
    code = """
import importlib, pkgutil, sys
from libo2cb import choose
from libo2cb.config import Config, Engine, Kernel
for daemon in ("o2cb_controld", "ocfs2_controld"):
    for module in pkgutil.walk_packages(importlib.import_module(daemon).__path__, f"{daemon}."):
        importlib.import_module(module.name)
for driver in ("dlm", "classic"):
    config = Config(engine=Engine(kind="corosync"), kernel=Kernel(driver=driver))
    choose.choose_tree(config, choose.choose_kernel(config)), choose.choose_mounts(config), choose.choose_refs(config)
print([name for name in sys.modules if name.startswith("libo2cb.sandbox")])
"""
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "[]\n"


def test_hidden_modules_are_restored_afterwards(monkeypatch):
    monkeypatch.delitem(sys.modules, "this", raising=False)
    with without("this", "subprocess"):
        import subprocess as known  # noqa: PLC0415

        assert known is subprocess
        with pytest.raises(ImportError):
            import this  # noqa: F401, PLC0415
    assert "this" not in sys.modules
