"""The messages between the check and the daemons of all nodes, on a CPG group of their own.

    check: look     each daemon probes the asking node's port, and answers with its nodelist and settings
                    If the check asks for it, each first sends one "disks!" for each of its filesystems.
    check: probes each of them, then
    check: heard    each daemon answers whether that probe arrived

A message is one JSON object. Other versions and unknown fields are ignored.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from typing import Final, Self

from libo2cb.config import Config
from libo2cb.config.scope import reconnect_seconds
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import ConfiguredNode
from libo2cb.fence.scsi import array
from libo2cb.fence.two_nodes import survivor
from libo2cb.kernel import safe_writes
from libo2cb.volumes import cached_disks, divergence
from libo2cb.volumes.safe_writes import needed, node_volumes
from protocol.json_messages import decode_versioned, read

CHANNEL: Final = "ocfs2_check"
VERSION: Final = 1
ANSWER_SECONDS: Final = 30.0
"""For corosync, and for the daemons' answers to one question."""
RECONNECT: Final = "timeouts.reconnect"
"""The one of `settings` that may differ between nodes."""
_LATER_FIELDS: Final = frozenset({"backings", "reboot", "caches"})
_MAX_CACHES: Final = 256
"""So many disks fit into a message. One that two nodes have in common is enough for the comparison."""


@dataclass(frozen=True, slots=True)
class CheckMessage:
    """A question, or its answer.

    Attributes:
        word: "look", "heard", or one of them with "!" for its answer.
        asker: "NODE/PID" of the check.
        yes: the probe was answered, or has arrived. In "look": the check wants the disks.
        trouble: why the daemon cannot probe.
        nodes: the `nodelist` of the answering node.
        settings: its `settings`.
        backings: in "disks!", by lockspace, as `protocol.backing` encodes them.
        reboot: its `reboot_obstacles`.
        caches: its `cache_answers`.
    """

    word: str
    asker: str
    yes: bool = False
    trouble: str = ""
    nodes: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)
    backings: dict[str, object] = field(default_factory=dict)
    reboot: str = ""
    caches: dict[str, bool] = field(default_factory=dict)

    def encode(self) -> bytes:
        """The message as it is sent."""
        fields = {name: value for name, value in asdict(self).items() if value or name not in _LATER_FIELDS}
        return json.dumps({"version": VERSION, **fields}).encode()

    @classmethod
    def decode(cls, payload: bytes) -> Self | None:
        """The message in a payload; None if it is not one."""
        return decode_versioned(payload, VERSION, lambda fields: read(fields, cls, _LATER_FIELDS))


def answers_peer_check(config: Config) -> bool:
    """Whether ocfs2_controld answers the check: only where it runs on real machines with a real kernel."""
    driver = traits(config.kernel.driver)
    return engine_kind(config.engine.kind).real_machines and driver.mount_groups and not driver.simulated


def reboot_obstacles(config: Config) -> str:
    """Why this node could not mount its volumes writable after a reboot, with the remedy; empty if it could."""
    sentences, volumes = [], node_volumes()
    for found in divergence.of_volumes(config, volumes):
        sentences.append(f"{found.after_reboot}; do: {found.do}")
    for fstype in needed(config, volumes):
        for obstacle in safe_writes.obstacles_after_reboot(fstype):
            sentences.append(f"{obstacle.after_reboot}; do: {obstacle.do}")
    return "; ".join(sentences)


def cache_answers(config: Config) -> dict[str, bool]:
    """Whether this node takes the write cache of each of its disks to survive a crash, by the disk's identifier.

    Raises:
        ConfigError: fstab cannot be read.
    """
    disks = (*cached_disks.already_set_up(config.fencing), *cached_disks.of_shared_groups())
    identities = set(map(array.identity, filter(array.is_on_array, disks))) - {""}
    return dict.fromkeys(sorted(identities)[:_MAX_CACHES], bool(config.fencing.cache_survives))


def nodelist(nodes: Sequence[ConfiguredNode]) -> dict[str, str]:
    """Name and address by node id."""
    return {str(node.number): f"{node.name} at {node.address}" for node in nodes}


def settings(config: Config, nodes: Sequence[ConfiguredNode], *, two_node: bool) -> dict[str, str]:
    """The keys of the configuration that should be the same on all nodes."""
    fencing, names = config.fencing, {node.number: node.name for node in nodes}
    found = {
        "cluster.port": str(config.cluster.port),
        "kernel.driver": config.kernel.driver,
    }
    if not config.node.diskless:  # a key that one side leaves out is not compared
        found["fencing.kind"] = fencing.kind
        found[RECONNECT] = f"{0 if two_node else reconnect_seconds(config):g}"
    if fencing.is_automatic:  # whichever node fences goes by its own
        timeouts = (it for it in config.timeouts if it[0] not in {"mount", "join", "reconnect"})
        found |= {f"timeouts.{name}": "none" if value is None else f"{value:g}" for name, value in timeouts}
    if two_node and fencing.is_automatic:
        found["fencing.survivor"] = names.get(survivor(names, fencing.survivor or ""), "")
        found["fencing.delay"] = f"{fencing.survivor_delay:g}"
    return found
