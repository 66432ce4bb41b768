"""A probe that has been dropped must end, or it goes on reporting a blocked port."""

import asyncio

import pytest

from ocfs2_controld.plugins.health.ports import PortTester


@pytest.mark.parametrize("turns", range(4))
def test_a_ping_that_is_cancelled_just_as_it_comes_back_is_cancelled(turns):
    """asyncio.wait_for of Python 3.11 returns the result then, and forgets the cancellation."""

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
