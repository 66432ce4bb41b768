"""The tables [[fencing.device]] that stand for reservations. No program of such a name is run, or has to be installed.

Two names are those of ClusterLabs' agents, whose options are accepted as fence-agents 4.12 and 4.16 list them.
"""

from typing import Final

from libo2cb.fence.metadata import Metadata
from protocol.frozen import FrozenMap

SCSI: Final = "fence_scsi"
MULTIPATH: Final = "fence_mpath"
NVME: Final = "nvme_reservations"
"""The name for NVMe, which no program has."""

PLAIN_PREEMPT: Final = "plain_preempt"
"""The option with which a table's disks are treated like those of LIO; see lio.py."""

_COMMON: Final = dict.fromkeys(("devices", "key", "plug", "port", PLAIN_PREEMPT), "") | {
    "delay": "0",
    "power_wait": "0",
}
_TIMEOUTS: Final = {"login_timeout": "5", "power_timeout": "20", "shell_timeout": "3", "stonith_status_sleep": "1"}
_WITHOUT_EFFECT: Final = dict.fromkeys(
    (
        *("action", "debug", "debug_file", "disable_timeout", "help", "plug_separator", "quiet", "retry_on"),
        *("suppress_errors", "verbose", "verbose_level", "version"),
    ),
    "",
)
_SG_PROGRAMS: Final = {"sg_persist_path": "sg_persist", "sg_compare_and_write_path": "sg_compare_and_write"}
_OF_AGENTS: Final = _COMMON | _TIMEOUTS | _WITHOUT_EFFECT | _SG_PROGRAMS
_DEFAULTS: Final = {
    SCSI: _OF_AGENTS
    | dict.fromkeys(("aptpl", "corosync_cmap_path", "logfile", "readonly", "sg_turs_path"), "")
    | {"key_value": "id", "vgs_path": "/sbin/vgs"},
    MULTIPATH: _OF_AGENTS
    | dict.fromkeys(("store_path", "sudo", "sudo_path", "use_sudo"), "")
    | {"mpathpersist_path": "mpathpersist"},
    NVME: _COMMON | {"nvme_path": "nvme"},
}

BUILT_IN: Final = {
    name: Metadata(
        options=frozenset(options),
        unfences=True,
        given=True,
        name=name,
        spellings=FrozenMap({option: option for option in options}),
        defaults=FrozenMap({option: value for option, value in options.items() if value}),
    )
    for name, options in _DEFAULTS.items()
}
"""The metadata that an agent would print for each of these tables, by the file name in the key `agent`."""
