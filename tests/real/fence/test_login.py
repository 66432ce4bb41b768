"""libiscsi's login in its child process, against a socket that answers as a target would, late or never."""

import socket
import struct
from contextlib import contextmanager
from pathlib import Path

import pytest

from libo2cb.fence.scsi import login, login_helper
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(
    login.why_unavailable() == login_helper.NO_LIBRARY, reason="this machine has no libiscsi (package libiscsi7)"
)
HEADER_BYTES = 48
SECRET = "made-up-for-a-test"  # noqa: S105
NAMES = {"target": "iqn.disks", "initiator": "iqn.N2", "oui": 0x00023D, "qualifier": 0x0102, "user": "", "secret": ""}


@contextmanager
def begun(heard=lambda _: None, **changes):
    """A login, its connection at the target, and the header and text of its first request."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        sent = login.Login({"portal": f"127.0.0.1:{server.getsockname()[1]}"} | NAMES | changes, heard)
        with server.accept()[0] as connection:
            header = connection.recv(HEADER_BYTES, socket.MSG_WAITALL)
            text = connection.recv((int.from_bytes(header[5:8]) + 3) & ~3, socket.MSG_WAITALL)
            yield sent, connection, header, text


def answer(connection, request, status):
    """Send a Login Response that ends the login (RFC 7143, 11.13)."""
    isid, task, sequence = request[8:14], request[16:20], request[24:28]
    flags = 0 if status else 0x87
    connection.sendall(struct.pack(">BB6x6sH4s8x4s4sH10x", 0x23, flags, isid, 1, task, sequence, sequence, status))


def test_a_login_has_the_victims_name_and_isid_and_waits_for_its_answer(monkeypatch):
    monkeypatch.setattr(login, "UNANSWERED_SECONDS", 0.1)
    heard = []
    with begun(heard.append) as (sent, connection, header, text):
        assert header[8:16] == bytes.fromhex("00023d000102 0000")
        assert {b"InitiatorName=iqn.N2", b"TargetName=iqn.disks", b"SessionType=Normal"} <= set(text.split(b"\0"))
        until("the login is sent", lambda: sent.connected_at)
        until("a keepalive is acknowledged", lambda: max(heard, default=0) > sent.connected_at + 0.5)
        assert (sent.is_unanswered, sent.wait(0)) == (True, False)
        answer(connection, header, 0)
        assert (sent.wait(60), sent.error) == (True, "")


def test_a_refusal_is_an_error_and_the_secret_is_in_no_argument(monkeypatch):
    monkeypatch.setattr(login, "UNANSWERED_SECONDS", 600)
    with begun(user="lab", secret=SECRET) as (sent, connection, header, text):
        assert b"AuthMethod=CHAP" in text
        for name in ("cmdline", "environ"):
            assert SECRET.encode() not in Path(f"/proc/{sent._process.pid}/{name}").read_bytes()
        answer(connection, header, 0x0201)
        assert sent.wait(60)
    assert ("Authentication failure" in sent.error, SECRET in sent.error, sent.is_unanswered) == (True, False, False)


@pytest.mark.parametrize("how", ["the connection is closed", "the process is killed"])
def test_nothing_but_an_answer_is_a_success(how):
    with begun() as (sent, connection, _, _):
        sent._process.kill() if how == "the process is killed" else connection.shutdown(socket.SHUT_RDWR)
        assert sent.wait(60)
    assert sent.error
