"""Asks corosync for its members, and the daemons of those for their settings. It needs no local daemon."""

import asyncio
import os
from collections.abc import Collection, Mapping
from contextlib import suppress

from libo2cb import choose
from libo2cb import peer_check as messages
from libo2cb.config import Config
from libo2cb.engine.port import (
    ChannelEvent,
    ChannelMembers,
    Delivered,
    EngineDown,
    EngineUp,
    Members,
    MembershipEvent,
    ShutdownAsked,
)
from libo2cb.errors import O2cbError
from libo2cb.peer_check import CheckMessage
from libo2cb.status.check_line import CheckLine, failed
from protocol import backing


async def ask_engine(config: Config) -> tuple[EngineUp, Members] | CheckLine:
    """Configuration and members, or why they cannot be read."""
    setup = choose.choose_setup(config)
    events: asyncio.Queue[MembershipEvent] = asyncio.Queue()
    try:
        port = choose.membership(config, messages.CHANNEL)
    except O2cbError as error:
        return failed("engine", error.head(), error.do)
    await port.start(events.put_nowait)
    engine = None
    try:
        async with asyncio.timeout(messages.ANSWER_SECONDS):
            while True:
                match event := await events.get():
                    case EngineDown():
                        return failed("engine", event.reason, setup.start_engine)
                    case EngineUp():
                        engine = event
                    case Members() if engine:
                        return engine, event
                    case ShutdownAsked():
                        port.answer_shutdown(event.question, True, "")
    except TimeoutError:
        return failed(
            "engine", f"{config.engine.kind} does not answer within {messages.ANSWER_SECONDS:g} s", setup.revive_engine
        )
    finally:
        await port.close()


class Inquiry:
    """Sends the check's questions to the daemons, and collects their answers.

    Args:
        local: this node's number.
        detection: how long corosync may deliver nothing because a node has failed.
    """

    def __init__(self, config: Config, local: int, detection: float = 0.0) -> None:
        self._timeout = messages.ANSWER_SECONDS + detection
        self.channel = choose.channel(config, messages.CHANNEL)
        self._me = (local, os.getpid())
        self._events: asyncio.Queue[ChannelEvent] = asyncio.Queue()
        self._present: set[int] | None = None
        self.backings: dict[str, dict[int, tuple[backing.Backing, ...]]] = {}
        """By lockspace and node, what the daemons have sent of their disks."""

    async def join(self) -> None:
        """Join the CPG group, and learn which nodes have a daemon in it."""
        await self.channel.start(self._events.put_nowait)
        with suppress(TimeoutError):
            async with asyncio.timeout(self._timeout):
                while self._present is None:
                    await self._next()

    async def ask(self, word: str, nodes: Collection[int], *, disks: bool = False) -> dict[int, CheckMessage]:
        """Ask a question; the answers of those of these nodes that reply in time."""
        asker = "/".join(map(str, self._me))
        answers: dict[int, CheckMessage] = {}
        self.channel.send(CheckMessage(word, asker, disks).encode())
        with suppress(TimeoutError):
            async with asyncio.timeout(self._timeout):
                while any(n in nodes and n not in answers for n in self._present or ()):
                    if isinstance(event := await self._next(), Delivered):
                        answer = CheckMessage.decode(event.payload)
                        if answer and (answer.word, answer.asker) == (f"{word}!", asker):
                            answers[event.sender.node] = answer
                        elif answer and (answer.word, answer.asker) == ("disks!", asker):
                            self._keep_backings(event.sender.node, answer)
        return answers

    def _keep_backings(self, node: int, answer: CheckMessage) -> None:
        for fs, encoded in answer.backings.items():
            with suppress(TypeError, KeyError):
                self.backings.setdefault(fs, {})[node] = backing.from_json(encoded)

    async def _next(self) -> ChannelEvent:
        event = await self._events.get()
        if isinstance(event, ChannelMembers):
            self._present = {m.node for m in event.members if (m.node, m.pid) != self._me}
        return event


async def peer_settings(config: Config, engine: EngineUp, members: Collection[int]) -> dict[str, Mapping[str, str]]:
    """The settings with which the daemons of the other members run, by name; as far as they answer."""
    names = {node.number: node.name for node in engine.nodes if node.number in members and node.number != engine.local}
    views = await peer_views(config, engine, members)
    return {names[number]: view.settings for number, view in views.items() if number in names}


async def peer_views(config: Config, engine: EngineUp, members: Collection[int]) -> dict[int, CheckMessage]:
    """What the daemons of these members say of their nodes, by number; as far as they answer."""
    inquiry = Inquiry(config, engine.local, engine.detection)
    try:
        await inquiry.join()
        views = await inquiry.ask("look", members)
        await inquiry.ask("heard", views)  # until then they would ignore a further check by this process
    finally:
        await inquiry.channel.close()
    return views
