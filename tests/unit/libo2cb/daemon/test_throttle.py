"""Unprivileged users share a small part of the time fairly, and never delay root."""

import asyncio
import socket

from libo2cb.daemon import logs, throttle
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.daemon.server import RecordServer
from libo2cb.daemon.throttle import Throttle
from libo2cb.events import Event, log
from protocol.framing import encode
from tests.support.waiting import eventually


def test_users_take_turns_within_their_share(monkeypatch):
    clock, done = [0.0], []
    monkeypatch.setattr(throttle, "monotonic", lambda: clock[0])

    def work(uid):
        clock[0] += 0.001
        done.append(uid)

    async def run():
        limiter = Throttle()
        for uid in [1000] * 20 + [1001]:
            limiter.submit(uid, lambda uid=uid: work(uid))
        while len(done) < 21:
            clock[0] += 0.02
            await asyncio.sleep(0.005)

    asyncio.run(run())
    assert done.index(1001) <= 4
    assert throttle.SHARE * clock[0] + throttle.BURST + 0.001 >= 21 * 0.001


class Collector(list):
    def opened(self, _connection):
        pass

    closed = opened

    def record(self, _connection, text, _descriptor):
        self.append(text)


def test_a_server_serves_root_while_a_user_waits_and_loses_no_record(tmp_path, monkeypatch):
    clock, got = [0.0], Collector()
    monkeypatch.setattr(throttle, "monotonic", lambda: clock[0])
    monkeypatch.setattr(throttle, "MAX_PAUSE", 0.01)

    async def run():
        server = RecordServer(got, str(tmp_path / "socket"))
        server.listen()
        with socket.socket(socket.AF_UNIX) as user, socket.socket(socket.AF_UNIX) as root:
            privileged, server.privileged = server.privileged, frozenset()
            user.connect(server.name)
            user.send(encode(b"first"))
            await eventually(lambda: len(got) >= 1)
            server.throttle.charge(1)
            user.send(encode(b"second") + encode(b"third"))
            server.privileged = privileged
            root.connect(server.name)
            root.send(encode(b"root") * 50)
            await eventually(lambda: len(got) >= 51)
            clock[0] += 1
            await eventually(lambda: len(got) >= 53)
        server.close()

    asyncio.run(asyncio.wait_for(run(), 60))
    assert got == [b"first", *[b"root"] * 50, b"second", b"third"]


def test_invalid_requests_cannot_flush_the_log(monkeypatch):
    logger = Logger(Origin("test", "1"))
    logger.close()
    for _ in range(6000):
        logger.write(log(Event.VIOLATION, "warning", peer="pid 7", cause="garbage"))
    assert logger.ring.text().count(b"garbage") == logs.MAX_VIOLATIONS
    monkeypatch.setattr(logs, "VIOLATION_SECONDS", 1e-9)
    logger.write(log(Event.VIOLATION, "warning", peer="pid 7", cause="garbage"))
    assert f"count={6000 - logs.MAX_VIOLATIONS} ".encode() in logger.ring.text()
