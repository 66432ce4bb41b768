"""A channel member for tests to kill: `python -m tests.engine.member ENGINE [HUB NODE] LISTENER WORD`.

ENGINE is sandbox, with its hub and the node's name; o2cb, with its directory and the node's number; or corosync, for
the local one. It sends WORD as soon as it has joined, prints "joined", and then receives forever. On o2cb a thread
writes the message, so it prints only after the delivery.
"""

import asyncio
import sys
from pathlib import Path

from libo2cb.engine.corosync.channel import CorosyncChannel
from libo2cb.engine.o2cb.ports import O2cbChannel
from libo2cb.engine.port import ChannelEvent, ChannelMembers, ChannelPort, Delivered
from libo2cb.sandbox.engine.ports import SandboxChannel
from tests.engine.o2cb import session_of


async def receive(channel: ChannelPort, word: str) -> None:
    def sink(event: ChannelEvent) -> None:
        if isinstance(event, ChannelMembers) and event.joined:
            channel.send(word.encode())
        if isinstance(event, Delivered if isinstance(channel, O2cbChannel) else ChannelMembers):
            print("joined", flush=True)

    await channel.start(sink)
    await asyncio.Event().wait()


def main(engine: str, *arguments: str) -> None:
    *where, listener, word = arguments
    if engine == "o2cb":
        channel = O2cbChannel(session_of(Path(where[0]), int(where[1])), listener)
    elif engine == "sandbox":
        channel = SandboxChannel(where[0], where[1], listener)
    else:
        channel = CorosyncChannel(listener)
    asyncio.run(receive(channel, word))


if __name__ == "__main__":
    main(*sys.argv[1:])
