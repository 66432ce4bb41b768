"""Answers `ocfs2_hb_ctl --check` of any node: how the cluster looks from here, and whether knocks come through."""

import asyncio
from contextlib import ExitStack, closing, suppress
from typing import Final

from libo2cb.check import words
from libo2cb.check.knock import Knocker
from libo2cb.check.words import CheckWord
from libo2cb.engine.port import ChannelEvent, Delivered
from libo2cb.wording import os_words
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State

MOST_CHECKS: Final = 256
"""At a time: two from each node. Further ones get no answer, and say so."""


class PeerCheck(Plugin):
    """Answers the cluster check. It probes only the address that the local nodelist has for the asking node."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._config = context.config
        self._channel = context.channel(words.CHANNEL)
        self._engine = Engine()
        self._knows = asyncio.Event()
        self._checks: dict[str, tuple[asyncio.Task[None], asyncio.Event]] = {}

    async def start(self) -> None:
        """Join the check's channel."""
        await self._channel.start(self.context.guard(self._hear))

    def update(self, state: State) -> None:
        """Keep the nodes."""
        if state.engine.up:
            self._engine = state.engine
            self._knows.set()

    async def close(self) -> None:
        """Leave it."""
        await self._channel.close()

    def _hear(self, event: ChannelEvent) -> None:
        if not isinstance(event, Delivered) or (said := CheckWord.decode(event.payload)) is None:
            return
        asker = said.asker
        if said.word == "heard" and asker in self._checks:
            self._checks[asker][1].set()
        elif said.word == "look" and asker not in self._checks and len(self._checks) < MOST_CHECKS:
            knocked = asyncio.Event()
            task = self.context.spawn(self._serve(event.sender.node, asker, knocked))
            task.add_done_callback(lambda _: self._checks.pop(asker))
            self._checks[asker] = task, knocked

    async def _serve(self, node: int, asker: str, knocked: asyncio.Event) -> None:
        with suppress(TimeoutError, ValueError), ExitStack() as stack:  # ValueError: too long for the channel
            async with asyncio.timeout(3 * words.ANSWER_SECONDS):
                await self._knows.wait()
                engine, knocker, trouble = self._engine, None, ""
                here, there = engine.node(engine.local), engine.node(node)
                if here and there and here is not there:
                    try:
                        knocker = Knocker(here.address, there.address, self._config.cluster.port)
                        stack.enter_context(closing(knocker))
                    except OSError as error:
                        trouble = os_words(error)
                answered = knocker is not None and await knocker.knock()
                settings = words.settings(self._config, engine.nodes, two_node=engine.two_node)
                view = CheckWord("look!", asker, answered, trouble, words.nodelist(engine.nodes), settings)
                self._channel.send(view.encode())
                await knocked.wait()
                self._channel.send(CheckWord("heard!", asker, knocker is not None and knocker.heard).encode())
