"""The plugin on two sandbox nodes, called as ocfs2_grow calls it. Guests test real logical volumes."""

import asyncio
import os
from contextlib import AsyncExitStack
from errno import EINVAL, EIO

import pytest

from libo2cb.client.connection import Connection
from libo2cb.engine.port import ChannelMember
from ocfs2_controld.plugins.grow.plugin import VolumeRefresh
from protocol import framing, grow
from tests.engine.hubs import PATIENCE, running_hub
from tests.support.waiting import until
from tests.unit.ocfs2_controld.plugin_support import context_on, state_of


@pytest.mark.slow
def test_the_answer_of_another_node_reaches_the_command():
    async def play():
        async with running_hub(2) as hub, AsyncExitStack() as stack:
            sides = []
            for node in (1, 2):
                (run := hub.home / f"run{node}").mkdir()
                sides.append(side := VolumeRefresh(context_on(hub, node, run)))
                stack.push_async_callback(side.close)
                await side.start()
                side.update(state_of(ChannelMember(node, os.getpid()), vm=(2,)))

            def ask(volume, lockspace, request=None):
                until("both are in the CPG group", lambda: len(sides[0]._members) == 2)
                with Connection(str(hub.home / "run1" / grow.SOCKET), frozenset({os.geteuid()})) as connection:
                    connection.send(framing.encode(grow.text(request or grow.Refresh(volume, 1, lockspace, "lvm_vg"))))
                    answer = connection.wait("REFRESH", PATIENCE)
                return answer.code, answer.text

            volume = "LVM-" + "a" * 64
            assert await asyncio.to_thread(ask, volume, "other") == (0, "n1, n2")
            why = "n2 cannot refresh it: it has the filesystem mounted, but not from this logical volume"
            assert await asyncio.to_thread(ask, volume, "vm") == (EIO, why)
            assert (await asyncio.to_thread(ask, "vg/lv", "vm"))[0] == EINVAL
            assert await asyncio.to_thread(ask, "", "", grow.Measure("A" * 32, 1, "other")) == (0, "n1, n2")
            why = "n2 cannot confirm the new size: it uses the filesystem, but the device is not known"
            assert await asyncio.to_thread(ask, "", "", grow.Measure("A" * 32, 1, "vm")) == (EIO, why)

    asyncio.run(play())
