"""libdlmcontrol trusts the replies, so none may be larger than its buffers."""

from itertools import repeat

from libo2cb.engine.port import ChannelMember
from ocfs2_controld.plugins.dlm_tool import listing, server
from ocfs2_controld.plugins.dlm_tool.status import NodeTimes
from protocol.dlm_tool import HEADER, ToolCommand, ToolRequest
from tests.unit.ocfs2_controld.plugin_support import A, state_of


def test_reply_has_no_more_lockspaces_than_requested():
    state = state_of(A, **{f"space{n}": (1,) for n in range(1024)})
    answer = listing.answer(state, ToolRequest(ToolCommand.LOCKSPACES, data=128), len)
    assert (HEADER.unpack_from(answer)[5], len(answer)) == (128, 96 + 128 * 140)


def test_reply_has_at_most_64_nodes():
    state, times = state_of(*(ChannelMember(n, 1) for n in range(1, 129))), NodeTimes()
    times.update(state, 1)
    assert times.records(state, 2, 0).count(b"member=1") == 64


def test_long_texts_are_truncated_at_a_line_boundary():
    line = "x" * 999
    locks, log = server._head(repeat(line)), server._tail(f"{line}\n".encode() * 2000)
    assert 1_000_000 < len(log) <= len(locks) < 1 << 20
    assert locks.endswith(b"x\n(more locks than dlm_tool has room for)\n")
    assert set(log.decode().split()) == {line}
