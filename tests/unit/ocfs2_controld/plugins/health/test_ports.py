"""A cancelled probe must end, or it would keep reporting a blocked port."""

import asyncio

import pytest

from ocfs2_controld.plugins.health.ports import PortTester


@pytest.mark.parametrize("turns", range(4))
def test_a_ping_that_is_cancelled_as_its_reply_arrives_stays_cancelled(turns):
    """In Python 3.11, asyncio.wait_for returns the result in that case and drops the cancellation."""

    async def main():
        sent = []
        tester = PortTester(sent.append)

        async def probe():
            await tester.ping()
            await tester.ping()

        task = asyncio.create_task(probe())
        for _ in range(5):
            await asyncio.sleep(0)
        tester.ping_delivered(sent[0].serial)
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    asyncio.run(main())
