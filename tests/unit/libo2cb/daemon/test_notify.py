"""Notifications reach the service manager even if it is busy for a while, and never block the daemon."""

import asyncio
import contextlib
import os
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from libo2cb.daemon import notify
from libo2cb.daemon.notify import ServiceManager

PATIENCE = 20.0


@pytest.fixture
def manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    """A service manager's socket."""
    monkeypatch.setattr(notify, "MIN_INTERVAL", 0.01)
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.bind(str(tmp_path / "notify"))
        sock.setblocking(False)
        yield sock


def fill(path: str) -> None:
    """Fill the socket's queue, as other services might."""
    other = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with other, contextlib.suppress(BlockingIOError):
        while True:
            other.sendto(b"WATCHDOG=1", path)


def notifications(manager: socket.socket) -> list[str]:
    """The notifications since the last call, without the filler."""
    messages = []
    with contextlib.suppress(BlockingIOError):
        while True:
            messages += manager.recv(4096).decode().split("\n")
    return [each for each in messages if each != "WATCHDOG=1"]


async def until(manager: socket.socket, *wanted: str) -> None:
    messages: list[str] = []
    async with asyncio.timeout(PATIENCE):
        while messages != list(wanted):
            await asyncio.sleep(0.01)
            messages += notifications(manager)


def test_ready_and_status_arrive_once_although_the_manager_was_busy(manager: socket.socket) -> None:
    async def run() -> None:
        ours = ServiceManager(lambda: "OK")
        fill(os.environ["NOTIFY_SOCKET"])
        ours.ready()
        ours.schedule_update()
        await asyncio.sleep(0.05)
        assert notifications(manager) == [], "the queue should have been full"
        await until(manager, "READY=1", "STATUS=OK")
        ours.ready()
        ours.schedule_update()
        await asyncio.sleep(0.05)
        assert notifications(manager) == [], "each should be sent once"
        ours.close()

    asyncio.run(run())


def test_status_update_is_delayed_under_load_but_not_forever(manager: socket.socket, monkeypatch) -> None:
    async def run() -> None:
        ours, loop = ServiceManager(iter(("OK", "CHANGING")).__next__), asyncio.get_running_loop()
        ours.schedule_update()
        await until(manager, "STATUS=OK")
        began = loop.time()
        async with asyncio.timeout(PATIENCE):
            while not notifications(manager):
                ours.schedule_update()
                await asyncio.sleep(0)
        assert loop.time() - began > 10 * notify.MIN_INTERVAL
        ours.close()

    monkeypatch.setattr(notify, "MAX_INTERVAL", 20 * notify.MIN_INTERVAL)
    asyncio.run(run())


def test_notification_is_retried_after_a_descriptor_shortage(
    manager: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_socket(*_: object) -> socket.socket:
        raise OSError(24, "Too many open files")

    async def run() -> None:
        ours = ServiceManager(lambda: "OK")
        with monkeypatch.context() as patch:
            patch.setattr(socket, "socket", no_socket)
            ours.ready()
        await until(manager, "READY=1", "STATUS=OK")
        ours.close()

    asyncio.run(run())


def test_final_notification_blocks_until_it_is_accepted(manager: socket.socket) -> None:
    fill(os.environ["NOTIFY_SOCKET"])
    saying = threading.Thread(target=notify.notify, args=("READY=1", "STATUS=not needed"), kwargs={"wait": True})
    saying.start()
    saying.join(0.1)
    assert saying.is_alive()
    output = notifications(manager)  # it may arrive while the queue is being read
    saying.join(PATIENCE)
    assert output + notifications(manager) == ["READY=1", "STATUS=not needed"]


def test_nothing_is_sent_or_awaited_without_a_manager(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        ours = ServiceManager(lambda: pytest.fail("no status line should be built"))
        ours.ready()
        ours.schedule_update()
        await asyncio.sleep(0.05)
        ours.close()

    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    asyncio.run(run())
    assert notify.notify("READY=1", wait=True)


@pytest.mark.parametrize("hangs", [False, True])
def test_status_is_not_built_during_a_long_step_unless_that_hangs(manager: socket.socket, monkeypatch, hangs) -> None:
    """No event is handled while the STARTs of a recovery are made, so the daemon would look idle."""
    answers = []

    def working() -> bool:
        answers.append(hangs or len(answers) < 3)
        return answers[-1]

    async def run() -> None:
        ours = ServiceManager(iter(("OK", "RECOVERED")).__next__, working)
        ours.schedule_update()
        await until(manager, "STATUS=OK")
        answers.clear()
        ours.schedule_update()
        await until(manager, "STATUS=RECOVERED")
        assert answers[:4] == [True, True, True, hangs]
        ours.close()

    monkeypatch.setattr(notify, "MAX_INTERVAL", 10 * notify.MIN_INTERVAL)
    asyncio.run(run())
