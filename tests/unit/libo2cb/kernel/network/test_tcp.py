"""Connects that get no answer, on this machine's kernel, in a network namespace of the test's own."""

import errno
import select
import socket
from contextlib import ExitStack

import pytest

from libo2cb.kernel.network import tcp
from tests.support.own_network import in_a_namespace


@pytest.mark.parametrize("network", ["192.0.2.", "2001:db8::"])
@pytest.mark.parametrize("can_destroy", [True, False])
def test_only_the_connects_to_that_address_and_port_are_aborted(monkeypatch, network, can_destroy):
    if not can_destroy:
        monkeypatch.setattr(tcp, "_destroy", lambda *_: False)

    def test():
        with ExitStack() as stack:
            sockets = []
            for target in ((f"{network}2", 7777), (f"{network}2", 7777), (f"{network}2", 22), (f"{network}3", 7777)):
                sockets.append(
                    stack.enter_context(socket.socket(socket.AF_INET6 if ":" in network else socket.AF_INET))
                )
                sockets[-1].setblocking(False)
                assert sockets[-1].connect_ex(target) == errno.EINPROGRESS

            tcp.abort_connects(f"{network}2", 7777)

            for each in sockets[:2]:
                assert select.select([], [each], [], 30)[1]
                assert each.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in (errno.ECONNABORTED, errno.ECONNRESET)
            assert not select.select([], sockets[2:], [], 0)[1]

    in_a_namespace(test)
