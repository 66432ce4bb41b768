"""The settings of a running O2CB cluster that `ocfs2_ctl setup o2cb` has to fit in with."""

import math
import shlex
from pathlib import Path
from typing import Final

from libo2cb.command.common import Failure
from libo2cb.config import parse, system_files
from libo2cb.config.text import lines_of, plain
from libo2cb.ctl.check.stacks import o2cb_defaults
from libo2cb.engine.o2cb.requirements import O2cbSetup
from libo2cb.engine.o2cb.witness import BEAT_SECONDS
from libo2cb.fence import shared_disk
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.superblock import Superblock

_GRACE_MARGIN: Final = 1.25
_THRESHOLD: Final = 31
_IDLE_MILLISECONDS: Final = 30000
"""These two are the defaults of O2CB."""


class RunningCluster:
    """The cluster that is online.

    Args:
        root: the directory that has /etc and /sys.
    """

    def __init__(self, root: Path, name: str) -> None:
        self._root = root
        self._tree = root / "sys/kernel/config/cluster" / name

    def _attribute(self, name: str) -> str:
        return system_files.read(self._tree / name).strip()

    @property
    def global_heartbeat(self) -> bool:
        """Whether it heartbeats on dedicated devices."""
        return self._attribute("heartbeat/mode") == "global"

    def longest_stall(self) -> float:
        """By the time-outs in the kernel, or by those of the next boot if they are longer."""
        at_boot = o2cb_defaults(self._root)

        def longest(attribute: str, variable: str, default: int) -> int:
            values = (self._attribute(attribute), at_boot.get(variable, ""))
            return max((int(value[:10]) for value in values if value.isdecimal()), default=default)

        dead = longest("heartbeat/dead_threshold", "O2CB_HEARTBEAT_THRESHOLD", _THRESHOLD) * BEAT_SECONDS
        idle = longest("idle_timeout_ms", "O2CB_IDLE_TIMEOUT_MS", _IDLE_MILLISECONDS) / 1000
        return O2cbSetup(self._tree.name, 0, (), frozenset(), dead, idle).longest_stall

    def require_fitting(self, device: str, volume: Superblock) -> None:
        """Raise Failure unless the control volume can be mounted at boot, and its heartbeat proves a node's death."""
        if volume.global_heartbeat != self.global_heartbeat:
            ours, its = ("global", "local") if self.global_heartbeat else ("local", "global")
            raise Failure(
                f"O2CB runs with {ours} heartbeat, but {device} was made for {its} heartbeat and cannot be mounted."
                " If no node of any cluster has it mounted, run on one node:"
                f" tunefs.ocfs2 --update-cluster-stack {shlex.quote(device)}"
            )
        regions = self._tree.glob("heartbeat/*/dev") if self.global_heartbeat else ()
        for path in (device, *(f"/dev/{system_files.read(each).strip()}" for each in regions)):
            disk = block.in_sysfs(path)
            if why := disk and (shared_disk.divergence(disk) or shared_disk.need_of_cluster(disk)):
                raise Failure(
                    f"{path} cannot carry the heartbeat that tells whether a node is dead: {why}. Use a plain shared"
                    " disk; without one, use corosync and a power device"
                )

    def fitted(self, text: str, path: Path) -> str:
        """A controld.toml with which the daemons serve this cluster.

        Raises:
            Failure: a setting that the administrator has made stands in the way.
        """
        config, lines, stall = parse(text, path), lines_of(plain(text)), self.longest_stall()
        port = str(config.cluster.port)
        if any(system_files.read(each).strip() == port for each in self._tree.glob("node/*/ipv4_port")):
            raise Failure(
                f"O2CB uses port {port}, which the DLM needs: give O2CB another ip_port in /etc/ocfs2/cluster.conf, or"
                f" write the file of docs/o2cb.md to {path} with another cluster.port, on all nodes"
            )
        if config.timeouts.grace > stall:
            return text
        setting = f"grace = {math.ceil(stall * _GRACE_MARGIN / 60) * 60}"
        why = f"O2CB's time-outs let the control volume block for {stall:.0f} s, and timeouts.grace must be longer"
        if line := lines.get(("timeouts", "grace")) or lines.get(("timeouts",)):
            raise Failure(f"{path} line {line}: {why}: write {setting} in [timeouts] on all nodes")
        return f"{text.rstrip()}\n\n[timeouts]\n# {why}.\n{setting}\n"
