"""Large packets towards an array, which a listener in a network namespace of the test's own stands for."""

import asyncio
import select
import socket
import struct
import subprocess
from array import array

import pytest

from libo2cb.ctl.validation import portals
from libo2cb.ctl.validation.portals import Connection
from libo2cb.kernel.network import syn_probe
from tests.support.own_network import in_a_namespace

SO_ATTACH_FILTER = 26


def drop_segments_over(listener, size):
    """Load the length; if it is greater, return nothing, and otherwise all."""
    code = ((0x80, 0, 0, 0), (0x25, 0, 1, size), (0x06, 0, 0, 0), (0x06, 0, 0, 0xFFFF))
    program = array("B", b"".join(struct.pack("HBBI", *each) for each in code))
    listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", len(code), program.buffer_info()[0]))


@pytest.mark.parametrize(("address", "header"), [("192.0.2.1", 20), ("2001:db8::1", 40)])
@pytest.mark.parametrize(
    ("arrays_mtu", "passes", "interface", "grade", "text"),
    [
        (9000, 9000, "", None, ""),
        (9000, 9000, "lo", None, ""),
        (1500, 1500, "", None, ""),
        (9000, 8999, "", "wrong", "packets of 9000 bytes are lost from n1 to the array"),
        (1500, 1499, "", "wrong", "those of 1280 bytes arrive"),
        (9000, 60, "", "note", "SYNs with data"),
        (9000, 9000, "gone", "note", "No such device"),
    ],
)
def test_only_the_loss_of_packets_that_a_write_would_send_fails(
    monkeypatch, *, address, header, arrays_mtu, passes, interface, grade, text
):
    monkeypatch.setattr(syn_probe, "PAUSE", 0.01)

    def test():
        subprocess.run(("ip", "link", "set", "lo", "mtu", "9000"), check=True)
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as portal:
            portal.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, arrays_mtu - header - 20)
            drop_segments_over(portal, passes - header)
            portal.bind((address, 3260))
            portal.listen()
            lines = asyncio.run(portals.probe_portals("n1", [Connection(address, address, 3260, interface)]))
            assert [(it.grade, text in it.what, "MTU" in it.do) for it in lines] == [(grade, True, True)] * bool(grade)
            assert not select.select([portal], [], [], 0)[0], "the array has seen a connection"

    in_a_namespace(test)


ISCSI = {
    "session1/iscsi_session/session1/state": "LOGGED_IN",
    "session1/connection1:0/iscsi_connection/connection1:0/address": "10.8.1.100",
    "session1/connection1:0/iscsi_connection/connection1:0/port": "3260",
    "scsi_host/host2/proc_name": "iscsi_tcp",
    "iscsi_host/host2/ipaddress": "10.8.1.1",
    "iscsi_host/host2/netdev": "(null)",
}
NVME = {"session1/disk/device/nvme0/transport": "tcp"}
OF_NVME = "session1/disk/device/nvme0/address"


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (ISCSI, [("10.8.1.1", "10.8.1.100", 3260, "")]),
        (ISCSI | {"iscsi_host/host2/netdev": "eth1"}, [("10.8.1.1", "10.8.1.100", 3260, "eth1")]),
        (ISCSI | {"scsi_host/host2/proc_name": "bnx2i"}, []),
        (NVME | {OF_NVME: "traddr=fd::9,trsvcid=4420,host_iface=e,src_addr=fd::1"}, [("fd::1", "fd::9", 4420, "e")]),
        (NVME | {OF_NVME: "traddr=fd::9,trsvcid=4420"}, []),
        (NVME, []),
        ({}, []),
    ],
)
def test_the_disks_of_one_connection_are_probed_once(monkeypatch, tmp_path, files, expected):
    for name, text in files.items():
        (tmp_path / "host2" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "host2" / name).write_text(f"{text}\n")
    monkeypatch.setattr(portals.block, "in_sysfs", lambda _: tmp_path / "host2/session1/disk")
    assert portals.connections(["/dev/sda", "/dev/sdb"]) == expected
