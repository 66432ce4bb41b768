"""What the service manager is told arrives, also where it takes nothing for a while; and nobody waits for it."""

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
    """Other services say so much that nothing more is taken."""
    other = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with other, contextlib.suppress(BlockingIOError):
        while True:
            other.sendto(b"WATCHDOG=1", path)


def heard(manager: socket.socket) -> list[str]:
    """What has come since the last time, but for what others say."""
    said = []
    with contextlib.suppress(BlockingIOError):
        while True:
            said += manager.recv(4096).decode().split("\n")
    return [each for each in said if each != "WATCHDOG=1"]


async def until(manager: socket.socket, *wanted: str) -> None:
    said: list[str] = []
    async with asyncio.timeout(PATIENCE):
        while said != list(wanted):
            await asyncio.sleep(0.01)
            said += heard(manager)


def test_ready_and_the_line_arrive_once_however_busy_the_manager_was(manager: socket.socket) -> None:
    async def run() -> None:
        ours = ServiceManager(lambda: "OK")
        fill(os.environ["NOTIFY_SOCKET"])
        ours.ready()
        ours.schedule_update()
        await asyncio.sleep(0.05)
        assert heard(manager) == [], "there was no room"
        await until(manager, "READY=1", "STATUS=OK")
        ours.ready()
        ours.schedule_update()
        await asyncio.sleep(0.05)
        assert heard(manager) == [], "each is said once"
        ours.close()

    asyncio.run(run())


def test_a_line_waits_while_more_happens_and_not_for_ever(manager: socket.socket, monkeypatch) -> None:
    async def run() -> None:
        ours, loop = ServiceManager(iter(("OK", "CHANGING")).__next__), asyncio.get_running_loop()
        ours.schedule_update()
        await until(manager, "STATUS=OK")
        began = loop.time()
        async with asyncio.timeout(PATIENCE):
            while not heard(manager):
                ours.schedule_update()
                await asyncio.sleep(0)
        assert loop.time() - began > 10 * notify.MIN_INTERVAL
        ours.close()

    monkeypatch.setattr(notify, "MAX_INTERVAL", 20 * notify.MIN_INTERVAL)
    asyncio.run(run())


def test_without_a_descriptor_nothing_fails_and_it_is_said_later(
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


def test_a_process_that_ends_waits_until_its_last_word_is_taken(manager: socket.socket) -> None:
    fill(os.environ["NOTIFY_SOCKET"])
    saying = threading.Thread(target=notify.notify, args=("READY=1", "STATUS=not needed"), kwargs={"wait": True})
    saying.start()
    saying.join(0.1)
    assert saying.is_alive()
    said = heard(manager)  # it may come while there is still something to read
    saying.join(PATIENCE)
    assert said + heard(manager) == ["READY=1", "STATUS=not needed"]


def test_without_a_manager_nothing_is_said_and_nothing_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        ours = ServiceManager(lambda: pytest.fail("nobody reads a line"))
        ours.ready()
        ours.schedule_update()
        await asyncio.sleep(0.05)
        ours.close()

    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    asyncio.run(run())
    assert notify.notify("READY=1", wait=True)
