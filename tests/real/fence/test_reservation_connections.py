"""What the daemon remembers between two readings of a disk."""

import asyncio

from libo2cb.fence.scsi import nvme
from libo2cb.fence.scsi.rules import Registration
from libo2cb.fence.scsi.tables import NVME
from ocfs2_controld.plugins.reservations.connections import Connections
from tests.real.fence.pair import Machine
from tests.real.fence.storage import Storage


def test_a_host_id_stays_another_nodes_after_its_fence(tmp_path, monkeypatch):
    storage, connections = Storage(tmp_path, NVME), Connections(tmp_path)

    def host_key(host, keys):
        monkeypatch.setattr(nvme, "host_ids", lambda _: {host})
        storage.luns[0].set(keys=keys, holder="n3")
        (reading,) = asyncio.run(connections.read(Machine(storage, 2).disks, Registration(2)))
        return reading.host_key

    assert host_key("n1", {"n1": 1, "n3": 3}) == host_key("n1", {"n3": 3}) == 1
    assert host_key("n2", {"n3": 3}) is None
