"""All plugins, in the order in which they start."""

from typing import Final

from libo2cb import choose
from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.fence.methods import method_for
from libo2cb.fence.stuck import fences_members
from libo2cb.peer_check import answers_peer_check
from ocfs2_controld.core.plugin import PluginSpec


def _real_dlm(config: Config) -> bool:
    return traits(config.kernel.driver).lockspaces and not choose.in_sandbox(config)


def _fences_stuck_nodes(config: Config) -> bool:
    return _real_dlm(config) and config.timeouts.stuck is not None and fences_members(config.fencing)


def _dlm_on_corosync(config: Config) -> bool:
    return traits(config.kernel.driver).lockspaces and engine_kind(config.engine.kind).dlm_controld


def _on_corosync(config: Config) -> bool:
    return engine_kind(config.engine.kind).real_machines


def _uses_corosync(config: Config) -> bool:
    return config.engine.kind == "corosync"


def _serves_dlm_tool(config: Config) -> bool:
    wanted = config.sockets.dlm_tool
    return _real_dlm(config) if wanted is None else wanted and traits(config.kernel.driver).lockspaces


def _tests_fencing(config: Config) -> bool:
    return method_for(config.fencing).testable


def _has_fence_devices(config: Config) -> bool:
    return bool(config.fencing.device)


def _needs_readiness(config: Config) -> bool:
    return method_for(config.fencing).needs_readiness


def _observes(config: Config) -> bool:
    return method_for(config.fencing).observes


PLUGINS: Final = (
    PluginSpec("plocks", "plugins.plocks.plugin:PlockPlugin", _real_dlm, "new POSIX locks fail with ENOLCK"),
    PluginSpec("dlm_tool", "plugins.dlm_tool.server:DlmToolServer", _serves_dlm_tool, "dlm_tool gets no answer"),
    PluginSpec("grow", "plugins.grow.plugin:VolumeRefresh", _real_dlm, "ocfs2_ctl grow cannot refresh logical volumes"),
    PluginSpec(
        "dlm_guard",
        "plugins.dlm_guard.plugin:DlmGuard",
        _dlm_on_corosync,
        "a dlm_controld on another node would go unnoticed",
        blocks_joins=True,
    ),
    PluginSpec(
        "backing",
        "plugins.backing.plugin:BackingReader",
        _real_dlm,
        "a copy of a volume could be mounted beside its original",
        blocks_joins=True,
    ),
    PluginSpec(
        "health",
        "plugins.health.plugin:KernelHealth",
        _real_dlm,
        "status does not see lost disks, blocked ports or stuck recovery, and joins are not tested",
    ),
    # After health, to whose part of the report it adds.
    PluginSpec(
        "stuck", "plugins.stuck.plugin:StuckNodes", _fences_stuck_nodes, "a node that hangs this one is not fenced"
    ),
    PluginSpec(
        "mount_guard",
        "plugins.mount_guard.plugin:MountGuard",
        _real_dlm,
        "a volume's panics could reboot this node again and again",
    ),
    PluginSpec(
        "damage",
        "plugins.damage.plugin:DamageRecord",
        _real_dlm,
        "damage to a volume is not remembered, and ocfs2_ctl fsck refuses",
    ),
    PluginSpec(
        "corosync_state",
        "plugins.corosync_state:CorosyncStateWatch",
        _uses_corosync,
        "status does not show whose corosync would exit at the next change of membership",
    ),
    PluginSpec(
        "quorum_device",
        "plugins.quorum_device:QuorumDeviceWatch",
        _on_corosync,
        "status does not show whether the quorum device votes",
    ),
    PluginSpec(
        "fence_monitor", "plugins.fence_devices.monitor:FenceMonitor", _tests_fencing, "fence devices are not tested"
    ),
    PluginSpec(
        "own_devices",
        "plugins.fence_devices.own_devices:OwnDevicesWatch",
        _tests_fencing,
        "this node cannot find out whether it was fenced, so its volumes may stay stopped after a partition",
    ),
    # After fence_monitor, to whose part of the report it adds.
    PluginSpec(
        "reservations", "plugins.reservations.plugin:Reservations", _has_fence_devices, "SCSI keys are not watched"
    ),
    PluginSpec(
        "array_outage",
        "plugins.array_outage.plugin:ArrayOutage",
        _real_dlm,
        "this node would go on after the array has lost its write cache or its keys",
    ),
    # These two serve any fence method. Status and logs know them by the first method that used them.
    PluginSpec(
        "sbd",
        "plugins.fence_devices.readiness:ReadinessWatch",
        _needs_readiness,
        "it is not known whether the other nodes could fence this one",
        blocks_joins=True,
    ),
    PluginSpec(
        "pacemaker", "plugins.fence_devices.pacemaker_history:HistoryWatch", _observes, "a node may be fenced twice"
    ),
    PluginSpec(
        "peer_check", "plugins.peer_check:PeerCheck", answers_peer_check, "the cluster check gets no answer from here"
    ),
    PluginSpec(
        "validation",
        "plugins.validation.plugin:Validation",
        answers_peer_check,
        "ocfs2_ctl validate leaves this node out",
    ),
)
