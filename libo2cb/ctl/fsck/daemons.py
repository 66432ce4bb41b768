"""Asks the daemons of all nodes about a volume, through this node's."""

import socket
import uuid
from collections.abc import Iterable
from typing import Any, NamedTuple

from libo2cb.choose import in_sandbox
from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.status.schema import Ocfs2Report
from libo2cb.volumes.index import Volume
from libo2cb.wording import os_error_text
from protocol import damage
from protocol.damage import Answer, Damage, Request


class Replies(NamedTuple):
    """The answer of each node that has given one, and the open reports of damage to the volume."""

    answers: dict[int, Answer]
    reports: list[Damage]


def keep_records(config: Config) -> bool:
    """Whether the daemons of this setup watch the kernel for damage."""
    return traits(config.kernel.driver).lockspaces and not in_sandbox(config)


def lockspace_of(volume: Volume) -> str:
    """The name by which the daemons know a volume."""
    return volume.uuid if isinstance(volume, Superblock) else volume.label.partition(":")[2]


def report(config: Config) -> Ocfs2Report:
    """The status report of this node's ocfs2_controld. Raises Failure."""
    answer = common.ask_for(Ocfs2Report, config)
    if not isinstance(answer, Ocfs2Report):
        raise Failure(f"{answer.daemon} does not answer: {answer.why}; {answer.do}")
    return answer


def ask(config: Config, lockspace: str, ends: Iterable[Damage] = (), **more: Any) -> Replies:
    """Ask all nodes about a volume, and end the reports in `ends`. Raises Failure if no node has answered.

    `more` has further fields of the Request.
    """
    request = Request(uuid.uuid4().hex, lockspace, tuple(each.id for each in ends), **more)
    try:
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as stream:
            connection.settimeout(damage.ANSWER_SECONDS + common.REPORT_TIMEOUT)
            connection.connect(str(config.sockets.run / damage.SOCKET))
            connection.sendall(damage.encode(request) + b"\n")
            lines = stream.readlines()
    except OSError as error:
        do = "see ocfs2_ctl status; after an update: ocfs2_ctl replace"
        raise Failure(f"cannot ask ocfs2_controld about the volume: {os_error_text(error)}; {do}") from None
    messages = list(map(damage.decode, lines))
    answers = {it.node: it for it in messages if isinstance(it, Answer)}
    if not answers or lines[-1] != b"\n":
        raise Failure("no node has answered: see ocfs2_ctl status, and run this again")
    return Replies(answers, [it for it in messages if isinstance(it, Damage)])


def unsaved(replies: Replies) -> list[str]:
    """A warning for each node that could not write its record of damaged volumes to its disk."""
    return [f"nodeid {node} {it.unsaved}; it keeps trying" for node, it in replies.answers.items() if it.unsaved]
