"""Debian's dlm_tool against the daemons of a sandbox. Its sockets have fixed names, so n1 has a network of its own."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator

import pytest

from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import DAEMONS, OCFS2, Lab, until
from tests.real.vm.lab import cache
from tests.real.vm.lab.stock import THEIRS

pytestmark = [pytest.mark.slow, pytest.mark.process]

NOBODY = ("-S", "65534", "-G", "65534")


class ToolLab(Lab):
    def prefix(self, name: str) -> tuple[str, ...]:
        return ("unshare", "-n") if name == "n1" else ()

    def inside(self, *command: str) -> str:
        enter = ("nsenter", "-n", "-t", str(self["n1"].process(OCFS2).pid))
        tools = self.sandbox.root / "tools"  # as the working directory: other users cannot follow its path
        environment = {**os.environ, "LD_LIBRARY_PATH": "."}
        done = subprocess.run(
            (*enter, *command), cwd=tools, env=environment, capture_output=True, text=True, check=False, timeout=120
        )
        assert done.returncode >= 0
        return done.stdout + done.stderr

    def tool(self, line: str, user: tuple[str, ...] = ()) -> str:
        return self.inside(*user, "./dlm_tool", *line.split())

    def shows(self, line: str, pattern: str) -> str:
        return until(f"dlm_tool {line} shows {pattern}", lambda: re.search(pattern, self.tool(line))).string


@pytest.fixture(scope="module")
def lab() -> Iterator[ToolLab]:
    if os.geteuid() or subprocess.run(("unshare", "-n", "true"), check=False).returncode:
        pytest.skip("needs root and a network namespace")
    try:
        debian = cache.unpacked(*THEIRS)
    except cache.Unavailable as why:
        pytest.skip(str(why))
    with ToolLab.up(2, NodeSettings(driver="dlm", fencing="manual", join=120), daemons=False) as lab:
        tools, config = lab.sandbox.root / "tools", lab["n1"].home.config
        tools.mkdir()
        tools.chmod(0o755)
        for file in (*debian.rglob("dlm_tool"), *debian.rglob("libdlm*.so.3")):
            shutil.copy(file, tools)
        config.write_text(config.read_text().replace("[sockets]\n", "[sockets]\ndlm_tool = true\n"))
        for node in lab.nodes.values():
            for daemon in DAEMONS:
                node.start(daemon)
        for node in lab.nodes.values():
            node.ready()
        for node in lab.nodes.values():
            node.begin_lockspace("join", "lvm_global").check()
        yield lab


def test_any_user_can_query(lab):
    lab.shows("ls", r"flags +0x0+ \n.*\nmembers +1 2 \n\n")
    assert "name          lvm_global\nid            0x12aabd2d\n" in lab.tool("ls", NOBODY)
    assert "nodeid 2 member 1 failed 0 start 1" in lab.tool("ls -n lvm_global")
    assert "members" not in lab.tool("ls other")
    assert re.match(r"cluster nodeid 1 quorate 1 ring seq (\d+) \1\n.*\nnode 1 M.*\nnode 2 M", lab.tool("status"))
    assert "group_started fs=lvm_global" in lab.tool("dump")
    assert lab.tool("dump", NOBODY).strip() == "only root may read the log"
    assert "enable_fencing=1" in lab.tool("dump_config")
    assert lab.tool("plocks lvm_global") == ""
    assert "only root" in lab.tool("plocks lvm_global", NOBODY)


def test_run_command_is_refused(lab):
    assert "failed" in lab.tool("run true")
    until("it is refused", lambda: any("not served" in it["cause"] for it in lab["n1"].lines(OCFS2, "violation")))


CROWD = """
import os, socket
os.seteuid(65534)
held = [socket.socket(socket.AF_UNIX) for _ in range(400)]
for n, each in enumerate(held):
    each.connect("\\0dlmc_query_sock")
    try:
        each.send(b"x" * (200 - n))
    except ConnectionError:
        pass
os.seteuid(0)
os.system("./dlm_tool ls")
"""


def test_garbage_and_silence_of_a_user_do_not_keep_root_out(lab):
    assert "lvm_global" in lab.inside(sys.executable, "-c", CROWD)


def test_only_root_can_acknowledge_a_fence_and_only_of_a_failed_node(lab):
    lab.tool("fence_ack 2")
    lab.tool("fence_ack two")
    until("it is refused", lambda: any('"two"' in it["cause"] for it in lab["n1"].lines(OCFS2, "violation")))
    lab.power_off("n2")
    waiting = r"kern_stop\n.*\nmembers +1 2 \nnew change +member 1 joined 0 remove 1 failed 1.*\n.*wait fencing\n"
    lab.shows("ls", waiting)
    lab.shows("status", r"fence_pid 0 \nfence 2 nodedown(?s:.*)node 2 X")
    lab.tool("fence_ack 2", NOBODY)
    lab["n1"].event(OCFS2, "violation", cause="only root may send fence_ack")
    assert re.search(waiting, lab.tool("ls"))
    lab.tool("fence_ack 2")
    lab.shows("ls", r"flags +0x0+ \n.*\nmembers +1 \n\n")
    assert re.search(r"node 2 X .* fence [1-9]\d* at 1 ", lab.tool("status"))
