"""What the configuration and the state machine know reaches the code that acts on it."""

import asyncio
from unittest.mock import AsyncMock, MagicMock, call

import pytest

from libo2cb.choose import choose_setup
from libo2cb.config import parse
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.events import Event, log
from libo2cb.kernel.locks import LockDirectory
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.runtime import daemon
from o2cb_controld.runtime.kernel import KernelExecutor
from o2cb_controld.state import State
from protocol.identity import NodeIdentity

CONFIG = parse(
    """
    engine.kind = "corosync"
    kernel.driver = "dlm"
    cluster = {name = "shop", port = 7790}
    status.waiting = 4
    fencing = {kind = "command", command = ["true"]}
    """
)
NODE = NodeIdentity(2, "10.0.0.2", 7790, "n2")


@pytest.fixture
def outside(monkeypatch):
    """Stand-ins for the ports, the ordering socket and the detour."""
    found = MagicMock()
    found.ports.heartbeat = None
    found.ports.membership.close, found.DetourRunner.return_value.close = AsyncMock(), AsyncMock()
    for name in ("OrderingServer", "DetourRunner"):
        monkeypatch.setattr(daemon, name, getattr(found, name))
    return found


def live(outside, *actions):
    async def run():
        made = daemon.Daemon(CONFIG, outside.ports, Logger(Origin("o2cb_controld", "1")))
        for action in actions:
            made.perform(action)
        await made.close()
        return made

    return asyncio.run(run())


def test_the_state_machine_and_the_socket_get_the_configuration(outside):
    boots, setup = DRIVERS["dlm"].initial_entry_boots(), choose_setup(CONFIG)
    assert boots is not None
    assert live(outside)._state == State("dlm", 7790, "shop", 4, "command", setup, entry_boots=boots)
    assert outside.OrderingServer.call_args.args[:2] == (CONFIG.sockets, outside.ports.trusted)


@pytest.mark.parametrize(
    ("actions", "for_good"),
    [((do.Exit(0),), True), ((log(Event.REPLACED), do.Exit(0)), False), ((do.Exit(1),), False), ((), False)],
)
def test_the_detours_routes_stay_for_a_successor(outside, actions, for_good):
    live(outside, *actions)
    outside.DetourRunner.return_value.close.assert_awaited_once_with(for_good=for_good)


def test_corosync_gets_the_answer_to_its_shutdown_request(outside):
    live(outside, do.AnswerShutdown(3, False, "a volume is mounted"))
    outside.ports.membership.answer_shutdown.assert_called_once_with(3, False, "a volume is mounted")


@pytest.mark.parametrize("is_so", [True, False])
def test_the_kernel_is_told_which_node_is_local_and_whether_its_links_were_listed(tmp_path, is_so):
    tree = MagicMock(**{"read.return_value": (True, ()), "pins.return_value": (("F",),)})
    executor = KernelExecutor(tree, MagicMock(), LockDirectory(tmp_path))
    executor.carry_out(do.ReadKernel("shop"))
    if is_so:
        assert executor.carry_out(do.TryLock(2)) == ev.LockTaken(2)
    for action in (do.ListLinks(2, "n2"), do.MakeNode(NODE, is_so), do.RemoveNode(2, "n2")):
        executor.carry_out(action)
    executor.close()
    assert tree.mock_calls[1:] == [
        call.pins("shop", "n2", 2),
        call.add_node("shop", NODE, local=is_so),
        call.remove_node("shop", "n2", unlinked=is_so),
    ]
