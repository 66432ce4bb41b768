"""Connects that get no answer, on this machine's kernel, in a network namespace of the test's own."""

import ctypes
import errno
import select
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from libo2cb.kernel import tcp

CLONE_NEWNET = 0x40000000
# Whatever is sent to these networks is lost. The kernel adds its own local route for an IPv6 address only later.
NETWORK = """
link set lo up
address add 192.0.2.1/32 dev lo
address add 2001:db8::1/128 dev lo nodad
route add local 2001:db8::1 dev lo
link add lost up type veth peer name other
link set lost arp off
link set other up
route add 192.0.2.0/24 dev lost src 192.0.2.1
route add 2001:db8::/64 dev lost
"""


def in_a_namespace(test):
    def run():
        if ctypes.CDLL(None).unshare(CLONE_NEWNET):  # affects only this thread
            pytest.skip("needs root, for a network namespace")
        done = subprocess.run(("ip", "-batch", "-"), input=NETWORK, text=True, capture_output=True, check=False)
        if done.returncode:
            pytest.skip(f"no test network: {done.stderr}")
        test()

    with ThreadPoolExecutor(1) as thread:
        thread.submit(run).result()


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
