"""Asks the daemons of all nodes for the steps of a validation, over their CPG group."""

import asyncio
import os
import uuid
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Self, TypeVar

from libo2cb import choose
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMembers, Delivered, EngineUp, Members
from libo2cb.peer_check import ANSWER_SECONDS
from libo2cb.status.check_line import CheckLine, Grade
from protocol import validation
from protocol.validation import Account, Clock, Findings, Request, Step

A = TypeVar("A", Clock, Account)


class Daemons:
    """The command's connection to the daemons of all nodes. Every method blocks.

    Attributes:
        engine: the cluster's configuration.
        members: its membership, when the command began.
        names: of the configured nodes, by id.
        present: the nodes whose daemon is in the group.
    """

    def __init__(self, config: Config, engine: EngineUp, members: Members, runner: asyncio.Runner) -> None:
        self.engine, self.members = engine, members
        self.names = {node.number: node.name for node in engine.nodes}
        self.present: frozenset[int] = frozenset()
        self._runner = runner
        self._channel = choose.channel(config, validation.CHANNEL)
        self._events: asyncio.Queue[ChannelEvent] = asyncio.Queue()
        self._patience = ANSWER_SECONDS + engine.detection
        self._joined = False

    @classmethod
    @contextmanager
    def joined(cls, config: Config, engine: EngineUp, members: Members) -> Iterator[Self]:
        """Join the CPG group for validations within the block. Raises Failure unless this node's daemon is in it."""
        with asyncio.Runner() as runner:
            daemons = cls(config, engine, members, runner)
            try:
                runner.run(daemons._join())
                if engine.local not in daemons.present:
                    do = "see ocfs2_ctl status; after an update: ocfs2_ctl replace"
                    raise Failure(f"ocfs2_controld on this node does not take part in validations; {do}")
                yield daemons
            finally:
                runner.run(daemons._channel.close())

    def name(self, node: int) -> str:
        """A node's name."""
        return self.names.get(node, f"nodeid {node}")

    async def _join(self) -> None:
        await self._channel.start(self._events.put_nowait)
        await self._receive(lambda: self._joined, lambda *_: None, self._patience)

    async def _receive(
        self, is_done: Callable[[], bool], take: Callable[[int, validation.Message | None], None], seconds: float
    ) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not is_done():
                    match await self._events.get():
                        case Delivered(sender, payload):
                            take(sender.node, validation.decode(payload))
                        case ChannelMembers(members):
                            me = (self.engine.local, os.getpid())
                            self.present, self._joined = (
                                frozenset(x.node for x in members if (x.node, x.pid) != me),
                                True,
                            )
                        case ChannelDown():
                            self.present = frozenset()
                        case _:
                            pass

    def _ask(
        self, request: Request, is_done: Callable[[], bool], take: Callable[[int, validation.Answer], None], wait: float
    ) -> None:
        def filtered(node: int, message: validation.Message | None) -> None:
            if isinstance(message, validation.Answer) and message.id == request.id:
                take(node, message)

        async def ask() -> None:
            self._channel.send(validation.encode(request))
            await self._receive(is_done, filtered, self._patience + wait)

        self._runner.run(ask())

    def ask_all(self, step: Step, kind: type[A], boot: str = "") -> dict[int, A]:
        """Ask all daemons for a step, and return the answers that come in time. `boot` names a drill's victim."""
        answers: dict[int, A] = {}

        def take(node: int, answer: validation.Answer) -> None:
            if isinstance(answer, kind):
                answers[node] = answer

        request = Request(uuid.uuid4().hex, step, self.engine.local, boot)
        self._ask(request, lambda: self.present <= answers.keys(), take, 0.0)
        return answers

    def ask_one(self, step: Step, node: int, seconds: float) -> tuple[list[CheckLine], bool] | None:
        """Ask one daemon for a step; return its results, and whether its turn as the victim was interrupted.

        The result is None if that daemon leaves, or takes too long.
        """
        parts: list[Findings] = []

        def take(sender: int, answer: validation.Answer) -> None:
            parts.extend([answer] if sender == node and isinstance(answer, Findings) else [])

        def is_complete() -> bool:
            return bool(parts) and not parts[-1].more

        request = Request(uuid.uuid4().hex, step, node)
        self._ask(request, lambda: is_complete() or node not in self.present, take, seconds)
        if not is_complete():
            return None
        try:
            return [_line(line) for part in parts for line in part.lines], parts[-1].interrupted
        except ValueError:
            return None


def _line(fields: Collection[str]) -> CheckLine:
    grade, topic, what, do = fields
    return CheckLine(Grade(grade), topic, what, do)
