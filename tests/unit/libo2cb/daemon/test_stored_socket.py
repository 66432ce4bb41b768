"""A socket in the service manager's descriptor store: nobody can take its name between two runs."""

import os
import socket
import subprocess
import sys
import uuid
from contextlib import contextmanager

import pytest

from libo2cb.kernel.tasks.processes import connect_to_daemon, peer_credentials, socket_address

DAEMON = """
import asyncio, os, sys
from libo2cb.daemon.server import RecordServer

if len(sys.argv) > 2:
    os.dup2(int(sys.argv[2]), 3)
    os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDNAMES="clients")

async def main():
    RecordServer(None, sys.argv[1]).listen(park_as="clients")
    print("listening", flush=True)
    sys.stdin.read()
    os._exit(0)

asyncio.run(main())
"""


@contextmanager
def daemon(name, manager, *inherited):
    command = [sys.executable, "-c", DAEMON, name, *map(str, inherited)]
    environ = {**os.environ, "NOTIFY_SOCKET": manager.getsockname()}
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environ, pass_fds=inherited
    ) as run:
        assert run.stdout.readline() == b"listening\n"
        yield run


def test_the_name_stays_ours_and_clients_see_that_no_daemon_runs(tmp_path):
    name = f"@test-{uuid.uuid4()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        with daemon(name, manager):
            text, (parked,), _, _ = socket.recv_fds(manager, 999, 1)
            assert b"FDSTORE=1\nFDNAME=clients" in text
        with socket.socket(fileno=parked), socket.socket(socket.AF_UNIX) as other:
            with pytest.raises(OSError, match="in use"):
                other.bind(socket_address(name))
            with pytest.raises(ConnectionRefusedError):
                connect_to_daemon(other, name)
            with daemon(name, manager, parked) as second, socket.socket(socket.AF_UNIX) as client:
                connect_to_daemon(client, name)
                assert peer_credentials(client)[0] == second.pid
