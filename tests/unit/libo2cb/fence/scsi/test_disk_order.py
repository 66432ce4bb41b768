"""Two nodes that fence each other must begin with the same disk, or each could take one from the other."""

from types import SimpleNamespace

import pytest

from libo2cb.fence.scsi import disk
from libo2cb.fence.scsi.tools import SG_PERSIST


@pytest.mark.parametrize("identities", [("wwid1", "wwid2"), ("wwid2", "wwid1")])
def test_disks_have_the_same_order_under_any_names(monkeypatch, identities):
    monkeypatch.setattr(disk.block, "identity", dict(zip(("/none/a", "/none/b"), identities, strict=True)).get)
    monkeypatch.setattr(disk.tools, "tool_of", lambda _: SG_PERSIST)
    found = disk.disks_of([SimpleNamespace(options={"devices": "/none/a,/none/b"})], 1)
    assert [each.identity for each in found] == ["wwid1", "wwid2"]
