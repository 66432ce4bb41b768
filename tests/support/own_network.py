"""A network namespace for one test, on this machine's kernel."""

import ctypes
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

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
