"""The keys of controld.toml that have no effect with some engines and drivers. Pure.

Such a key is no error, because a file that an earlier release accepted has to load. `ocfs2_ctl check` notes it.
"""

from collections.abc import Iterator
from typing import Final

from libo2cb.config.model import Config
from libo2cb.drivers import traits

_OF_MOUNT_GROUPS: Final = ("fencing.", "timeouts.", "sockets.clients")
_OF_THE_DLM: Final = frozenset({"cluster.detour", "sockets.dlm_tool", "timeouts.join"})
_OF_THE_DLM_ON_DISKS: Final = frozenset({"cluster.same_disks", "timeouts.stuck"})
_OF_TWO_NODE: Final = frozenset({"fencing.survivor", "fencing.delay"})


def why_unused(config: Config, key: str) -> str:
    """The words that complete "KEY has no effect ..."; empty if the key applies to this engine and driver."""
    engine, driver = config.engine.kind, traits(config.kernel.driver)
    if key.startswith(_OF_MOUNT_GROUPS) and not driver.mount_groups:
        return f"with the driver {config.kernel.driver}, which runs no ocfs2_controld"
    if key in _OF_THE_DLM | _OF_THE_DLM_ON_DISKS and not driver.lockspaces:
        return f"with the driver {config.kernel.driver}, only with dlm"
    if key == "timeouts.stuck" and config.node.diskless:
        return "on a node without a shared disk"
    in_sandbox = driver.simulated or (driver.lockspaces and config.kernel.root is not None)
    if key in {*_OF_THE_DLM_ON_DISKS, "kernel.dirty_limit_mib", "kernel.safe_writes"} and in_sandbox:
        return "in a sandbox, which has no disks"
    if key == "cluster.detour" and engine != "corosync":
        return f"with the engine {engine}, which has no second link"
    if key in _OF_TWO_NODE and engine == "o2cb":
        return "with the engine o2cb, where O2CB chooses the survivor of a partition"
    return _why_no_reconnect(config) if key == "timeouts.reconnect" else ""


def _why_no_reconnect(config: Config) -> str:
    fencing = config.fencing
    if config.engine.kind == "o2cb":
        return "with the engine o2cb, where O2CB decides when a node has failed"
    if fencing.asks_pacemaker:
        return "with Pacemaker, which does not wait before it fences"
    if any(table.is_sbd for table in fencing.device):
        return "with sbd among the fence devices"
    return ""


def reconnect_seconds(config: Config) -> float:
    """Return timeouts.reconnect, or 0 where this file gives it no effect. corosync's two_node does the same."""
    return 0.0 if why_unused(config, "timeouts.reconnect") else config.timeouts.reconnect


def unused_keys(config: Config) -> Iterator[tuple[str, str]]:
    """Each key that differs from its default and has no effect, with the reason."""
    for table_name, table in config:
        for name, value in table:
            key = f"{table_name}.{name}"
            if value != type(table).model_fields[name].default and (why := why_unused(config, key)):
                yield key, why
