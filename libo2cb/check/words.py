"""What the check and the daemons of all nodes say to each other, on a channel of their own.

    check: look     each daemon knocks at the asker, and answers with its view
    check: knocks at each of them, then
    check: heard    each daemon answers whether that came through

A message is one JSON object. One of another version is passed over, and so are fields that are not known.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from typing import Final, Self

from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import ConfiguredNode
from libo2cb.fence.two_nodes import survivor

CHANNEL: Final = "ocfs2_check"
VERSION: Final = 1
ANSWER_SECONDS: Final = 30.0
"""For corosync, and for the daemons' answers to one question."""


@dataclass(frozen=True, slots=True)
class CheckWord:
    """A question, or its answer.

    Attributes:
        word: "look", "heard", or one of them with "!" for its answer.
        asker: "NODE/PID" of the check.
        yes: the knock was answered, or heard.
        trouble: why the daemon cannot knock.
        nodes: `nodelist` of who answers.
        settings: its `settings`.
    """

    word: str
    asker: str
    yes: bool = False
    trouble: str = ""
    nodes: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)

    def encode(self) -> bytes:
        """As it travels."""
        return json.dumps({"version": VERSION, **asdict(self)}).encode()

    @classmethod
    def decode(cls, payload: bytes) -> Self | None:
        """None for anything else."""
        try:
            said = json.loads(payload)
        except (ValueError, RecursionError):
            return None
        model = asdict(cls("", ""))
        if not isinstance(said, dict) or said.get("version") != VERSION:
            return None
        fits = all(type(said.get(name)) is type(value) for name, value in model.items())
        return cls(**{name: said[name] for name in model}) if fits else None


def has_witness(config: Config) -> bool:
    """Whether ocfs2_controld answers the check: where it runs, and kernels talk to each other."""
    driver = traits(config.kernel.driver)
    return engine_kind(config.engine.kind).real_machines and driver.mount_groups and not driver.simulated


def nodelist(nodes: Sequence[ConfiguredNode]) -> dict[str, str]:
    """Name and address by node id."""
    return {str(node.number): f"{node.name} at {node.address}" for node in nodes}


def settings(config: Config, nodes: Sequence[ConfiguredNode], *, two_node: bool) -> dict[str, str]:
    """The keys of the configuration that have to be the same on all nodes."""
    fencing, names = config.fencing, {node.number: node.name for node in nodes}
    found = {
        "cluster.port": str(config.cluster.port),
        "kernel.driver": config.kernel.driver,
        "fencing.kind": fencing.kind,
    }
    if two_node and fencing.way == "command":
        found["fencing.survivor"] = names.get(survivor(names, fencing.survivor or ""), "")
        found["fencing.delay"] = f"{fencing.head_start:g}"
    return found
