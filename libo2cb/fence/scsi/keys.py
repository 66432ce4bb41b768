"""Derives a node's reservation key from the configuration. Where fence_scsi would derive one, this derives the same."""

import hashlib
import re
import shlex
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path
from typing import Final

from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.runner import execute
from libo2cb.fence.scsi.tools import MPATHPERSIST, NVME_CLI, SG_PERSIST, tool_of
from libo2cb.fence.secret_file import DeviceError

AGENT_KEY_FILE: Final = Path("/var/run/cluster.key")
"""The file in which Debian's fence_scsi notes the key that it has registered."""
NOBODYS_KEY: Final = 0x6F63_6673_3274_6573
"""A key that no node has, for the test of PREEMPT AND ABORT.

It is longer than a derived key, and is refused as an option.
"""
_KEY: Final = re.compile(r"(0x)?0*[1-9a-f][0-9a-f]{0,15}", re.IGNORECASE)
_CMAP_BYTES: Final = 1 << 20


def hashed(cluster: str, node: str) -> int:
    """The key for key_value = "hash". It depends on the two names alone."""
    return int(_digest(cluster) + _digest(node), 16)


def _digest(name: str) -> str:
    return hashlib.md5(name.encode("utf-8", "surrogateescape"), usedforsecurity=False).hexdigest()[:4]


def positional(agent: FenceAgent) -> bool:
    """Whether the key comes from the node's position in the nodelist, which shifts when a node is removed."""
    return tool_of(agent) is SG_PERSIST and not agent.option("key") and agent.option("key_value") != "hash"


def noted_by_agent() -> int:
    """The key with which fence_scsi was last switched on in this boot; 0 if it was not."""
    try:
        return int(AGENT_KEY_FILE.read_text(), 16)
    except (OSError, ValueError):
        return 0


class Keys:
    """Derives keys for one state of the nodelist. It may block, to ask corosync for the positions.

    Args:
        local: one of this node's agents.
        cluster: the cluster's name; empty to ask corosync.
        timeout: seconds for that.
    """

    def __init__(self, local: FenceAgent, cluster: str, timeout: float) -> None:
        self._cmapctl = local.option("corosync_cmap_path") or "/usr/sbin/corosync-cmapctl"
        self._given = cluster
        self._timeout = timeout

    def of(self, agents: Iterable[FenceAgent]) -> int:
        """The key of the node that these agents fence; 0 without agents.

        Raises:
            DeviceError: it cannot be derived.
        """
        tables = list(agents)
        # A node has one key. NVMe disks that are added to a cluster take the one that it has on its SCSI disks.
        deciding = [each for each in tables if tool_of(each) is not NVME_CLI or each.option("key")] or tables
        keys = {self._of(agent): agent.node for agent in deciding}
        if len(keys) > 1:
            why = f"the tables for {next(iter(keys.values()))} give it different keys"
            raise DeviceError(why, "give it the same option key in all its tables in controld.toml")
        return next(iter(keys), 0)

    def _of(self, agent: FenceAgent) -> int:
        options = agent.options
        name = options.get("nodename") or options.get("plug") or options.get("port") or agent.node
        key = options.get("key")
        # To fence_mpath the plug is the key. It is the node's name by default, which is seldom a number.
        if not key and tool_of(agent) is MPATHPERSIST and (name != agent.node or _KEY.fullmatch(name)):
            key = name
        if key:
            if not _KEY.fullmatch(key):
                why = f'the key "{key}" of {agent.node} is not a hexadecimal number of 1 to 16 digits other than 0'
                raise DeviceError(why, "correct it in controld.toml")
            if int(key, 16) == NOBODYS_KEY:
                raise DeviceError(
                    f'the key "{key}" of {agent.node} is kept for tests', "choose another in controld.toml"
                )
            return int(key, 16)
        if positional(agent):
            return int(f"{_digest(self._cluster)}{self._position(name):04d}", 16)
        return hashed(self._cluster, name)

    @cached_property
    def _cluster(self) -> str:
        return self._given or self._ask("totem.cluster_name").partition("(str) = ")[2].strip()

    @cached_property
    def _nodelist(self) -> str:
        return self._ask("nodelist")

    def _position(self, name: str) -> int:
        for field in ("name", r"ring\d_addr"):
            if found := re.search(rf"(?m)\.(\d{{1,10}})\.{field} \(str\) = {re.escape(name)}$", self._nodelist):
                return int(found[1])
        raise DeviceError(f"{name} has no key, because the nodelist has no such name", "correct plug in controld.toml")

    def _ask(self, prefix: str) -> str:
        result = execute("corosync-cmapctl", (*shlex.split(self._cmapctl), prefix), self._timeout, kept=_CMAP_BYTES)
        if not result.ok:
            raise DeviceError(f"corosync-cmapctl: {result.text}", "start corosync")
        return result.output
