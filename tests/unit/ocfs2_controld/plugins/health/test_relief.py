"""When the caches are dropped and the search is slowed, and the children that do it.

A file stands in for drop_caches, and a program for the kernel's thread. tests/real/vm/test_large_cache.py has both.
"""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from libo2cb.events import Event
from libo2cb.kernel.dlm import recoverd
from libo2cb.programs import start_alone
from libo2cb.status import screens
from libo2cb.status.facts import Facts
from ocfs2_controld.core.plugin import PluginSpec
from ocfs2_controld.plugins.health import relief
from ocfs2_controld.plugins.health.last_step import LastStep, last_steps, next_drop, slows_search
from ocfs2_controld.plugins.health.relief import Relief
from ocfs2_controld.runtime.plugin_host import PluginSlot
from protocol.health import OF_GFS2, Kind, Problem
from tests.support.waiting import eventually
from tests.unit import samples
from tests.unit.ocfs2_controld.plugin_support import A, host_of, state_of

OCFS2, GFS2 = LastStep(4.0, "vm", 2, gfs2=False), LastStep(4.0, "web", 1, gfs2=True)


def test_only_a_long_last_step_of_one_of_our_lockspaces_drops_the_caches():
    others = [Problem(kind, ("vm",), seconds=900) for kind in Kind if kind is not Kind.RECOVERY_LAST_STEP]
    short, foreign = (Problem(Kind.RECOVERY_LAST_STEP, (name,), seconds=s) for name, s in (("vm", 2), ("db", 900)))
    assert next_drop(last_steps({1: others, 2: [short, foreign]}, {"vm"}), ()) is None
    long = Problem(Kind.RECOVERY_LAST_STEP, ("web",), detail=OF_GFS2, seconds=4)
    assert next_drop(last_steps({1: [long]}, {"web"}), ()).cause == GFS2


def test_pages_go_only_for_gfs2_and_one_drop_serves_all_steps_that_it_helps():
    young = LastStep(2.0, "web", 1, gfs2=True)
    first = next_drop([OCFS2, young], ())
    assert (first.pages, first.serves) == (False, {"vm"})
    assert next_drop([OCFS2, GFS2], first.serves).pages
    assert next_drop([OCFS2, GFS2], ()).serves == {"vm", "web"}
    assert next_drop([OCFS2, GFS2], {"vm", "web"}) is None


@pytest.mark.parametrize(
    ("seconds", "node", "processors", "slows"),
    [(4, 1, 2, True), (2, 1, 2, False), (4, 2, 2, False), (4, 1, 1, False), (600, 1, 2, False)],
)
def test_only_the_own_search_is_slowed_and_only_beside_a_second_processor(seconds, node, processors, slows):
    assert slows_search([LastStep(seconds, "vm", node, gfs2=False)], 1, processors, dropping=True) == slows


class Node:
    def __init__(self, root):
        self.file = root / "proc/sys/vm/drop_caches"
        self.file.parent.mkdir(parents=True)
        self.host = host_of((), root)
        self.context = PluginSlot(self.host, PluginSpec("test", "", bool, ""))
        self.relief = Relief(self.context, root)
        self.relief._processors = 2

    async def sees(self, *steps, searching=()):
        self.relief.update(state_of(A, vm=(1, 2), web=(1, 2)), steps, searching)
        if self.relief._dropping:
            await self.relief._dropping

    def events(self):
        return [entry.event for entry in self.host.logged]


@asynccontextmanager
async def running(root):
    node = Node(root)
    try:
        yield node
    finally:
        for task in node.relief._slowing.values():
            task.cancel()
    assert node.context.failure() is None


def test_each_step_gets_one_drop_and_status_and_the_log_say_why(tmp_path):
    async def play():
        async with running(tmp_path) as node:
            for _ in range(3):
                await node.sees(OCFS2)
            assert (node.file.read_text(), node.events()) == ("2\n", [Event.CACHE_DROP_BEGUN, Event.CACHE_DROPPED])
            assert "lock recovery on n2" in dict(node.host.logged[0].fields)["cause"]
            await node.sees()
            shown = screens.status(Facts(samples.o2cb(), samples.ocfs2(cache_drop=node.relief.last_drop())))
            [line] = (line for line in shown if line.startswith("this node dropped the cached inodes"))
            assert line.endswith("to shorten a long lock recovery of vm on n2")
            await node.sees(OCFS2, GFS2)
            assert (node.file.read_text(), node.events().count(Event.CACHE_DROPPED)) == ("3\n", 2)

    asyncio.run(play())


def test_no_drop_piles_up_behind_that_of_an_earlier_daemon(tmp_path):
    async def play():
        async with running(tmp_path) as node:
            with start_alone(("sh", "-c", "kill -STOP $$"), node.file) as hanging:
                try:
                    await node.sees(OCFS2)
                    assert (node.file.read_text(), node.events()) == ("", [])
                    assert hanging.args[0].startswith("@"), "a shutdown would wait for it"
                finally:
                    hanging.kill()
            await node.sees(OCFS2)
            assert node.file.read_text() == "2\n"

    asyncio.run(play())


def test_a_drop_that_fails_is_logged_once_with_the_command(tmp_path):
    async def play():
        async with running(tmp_path) as node:
            node.file.mkdir()
            await node.sees(GFS2)
            await node.sees(GFS2)
            assert (node.events(), node.relief.last_drop()) == ([Event.CACHE_DROP_FAILED], None)
            assert "echo 3 >/proc/sys/vm/drop_caches" in dict(node.host.logged[0].fields)["cause"]

    asyncio.run(play())


@pytest.fixture
def thread(tmp_path, monkeypatch):
    """Many hosts admit no thread with SCHED_DEADLINE, so this chrt gives it SCHED_BATCH instead."""
    script = f'[ $1 = --deadline ] && shift 5 && set -- --batch "$@"\nexec {shutil.which("chrt")} "$@"'
    (tmp_path / "chrt").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "chrt").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(recoverd, "_SCHED_DEADLINE", os.SCHED_BATCH)
    with subprocess.Popen(("cat",), stdin=subprocess.PIPE) as process:
        yield process.pid


def has_policy(pid, policy):
    return eventually(lambda: os.sched_getscheduler(pid) == policy)


@pytest.mark.parametrize("end", ["the step", "the drop", "a peer's drop"])
def test_the_search_is_slowed_until_the_step_or_the_last_drop_ends(tmp_path, thread, monkeypatch, end):
    async def play():
        async with running(tmp_path) as node:
            await node.sees(GFS2, searching=[thread])
            await has_policy(thread, os.SCHED_BATCH)
            if end == "a peer's drop":
                node.relief.peer_is_dropping()
                await node.sees(GFS2, searching=[thread])
                assert node.relief._slowing.keys() == {thread}
                monkeypatch.setattr(relief, "PEER_DROP_SECONDS", 0)
                node.relief.peer_is_dropping()
            await node.sees(*[GFS2] * (end != "the step"), searching=[thread])
            await has_policy(thread, os.SCHED_OTHER)

    asyncio.run(play())


DAEMON = """
import os, sys
from libo2cb.kernel.dlm import recoverd
recoverd.slow_until_closed(int(sys.argv[1]), os.fdopen(os.pipe()[0], "rb"))
"""


@pytest.mark.parametrize("with_children", [False, True])
def test_the_thread_gets_its_policy_back_if_the_daemon_is_killed(thread, monkeypatch, with_children):
    monkeypatch.setattr(recoverd, "states", lambda _: {thread: "R"})

    async def play(daemon):
        try:
            await has_policy(thread, os.SCHED_BATCH)
        finally:
            (os.killpg if with_children else os.kill)(daemon.pid, signal.SIGKILL)
        if with_children:
            await Relief(None, Path("/")).start()
        await has_policy(thread, os.SCHED_OTHER)

    with subprocess.Popen((sys.executable, "-c", DAEMON, str(thread)), start_new_session=True) as daemon:
        asyncio.run(play(daemon))
