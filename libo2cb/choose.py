"""The kernel, the mount table and the cluster engine that the configuration names: nothing is guessed.

An engine's code, and that of fs/dlm, is imported here, before a daemon is ready, or never.
"""

import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias, cast

from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import ChannelPort, MembershipPort
from libo2cb.errors import ConfigurationError, NotThere
from libo2cb.kernel.alive import DiskHeartbeat
from libo2cb.kernel.configfs import RealFs
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.kernel.node_tree import NodeTree, O2cbTree
from libo2cb.kernel.semaphores import RegionRefs, RegionSemaphores
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.refs import SandboxRefs
from libo2cb.sandbox.kernel.tree import SandboxFs
from libo2cb.status.setup import Setup

if TYPE_CHECKING:
    from libo2cb.kernel.dlm.calls import DlmFs

Mounts: TypeAlias = KernelMounts | SandboxMounts

_CLUSTERS: Final = "cluster"
"""The directory that ocfs2_nodemanager registers in configfs."""


def in_sandbox(config: Config) -> bool:
    """Whether a directory stands for the kernel: with the driver sandbox, and with dlm where kernel.root is said."""
    driver = traits(config.kernel.driver)
    return driver.simulated or (driver.lockspaces and config.kernel.root is not None)


def choose_kernel(config: Config, *, may_reset: bool = False) -> TreeKernel:
    """The kernel's cluster tree: a real one with the drivers links and classic, the home's with sandbox.

    Args:
        config: the configuration.
        may_reset: whether power_off shall work. A machine is reset only when a real engine has said who is alive: a
            real driver under the sandbox's engine refuses it with EPERM. In the sandbox the node's home is powered off.
    """
    if in_sandbox(config):
        home = sandbox_home(config)
        return TreeKernel(SandboxFs(home, _power_switch(home) if may_reset else None))
    real = may_reset and engine_kind(config.engine.kind).real_machines
    return TreeKernel(RealFs(str(config.kernel.tree / _CLUSTERS), real=real))


def boot_id(config: Config, kernel: TreeKernel) -> str:
    """The name of this life of the node.

    Raises:
        ConfigurationError: with the sandbox driver, kernel.root leads to no node that is on.
    """
    try:
        return kernel.boot_id()
    except NotThere as refusal:
        if not in_sandbox(config):
            raise
        raise ConfigurationError(
            f"kernel.root {config.kernel.root}",
            says="belongs to no node of a sandbox that is on",
            do="start the node with o2cb_sandbox, which starts its daemons, or correct kernel.root in controld.toml",
        ) from refusal


def choose_mounts(config: Config) -> Mounts:
    """The mount table that belongs to that kernel."""
    return SandboxMounts(sandbox_home(config) / "mounts") if in_sandbox(config) else KernelMounts()


def choose_refs(config: Config) -> RegionRefs:
    """The reference counts of that kernel's regions: semaphores, or in the sandbox the home's."""
    return SandboxRefs(sandbox_home(config)) if in_sandbox(config) else RegionSemaphores()


def choose_tree(config: Config, kernel: TreeKernel) -> NodeTree:
    """Where that kernel has the nodes: in fs/dlm with the driver dlm, else in o2cb.

    Args:
        config: the configuration.
        kernel: the tree of o2cb, which is not used with the driver dlm.
    """
    if traits(config.kernel.driver).lockspaces:
        from libo2cb.kernel.dlm.node_tree import DlmTree  # noqa: PLC0415 (no other driver needs it)

        return DlmTree(choose_dlm(config), config.cluster.port)
    return O2cbTree(kernel, choose_heartbeat(config))


def choose_dlm(config: Config) -> "DlmFs":
    """The fs/dlm of that kernel."""
    if in_sandbox(config):
        from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm  # noqa: PLC0415 (no real kernel needs it)

        return SandboxDlm(sandbox_home(config))
    from libo2cb.kernel.dlm.real import RealDlm  # noqa: PLC0415 (no other driver needs it)

    return RealDlm()


def lock_protocol(config: Config) -> str:
    """By which protocol the kernels' lock managers talk, as choose_tree sets them up; empty where others drive them."""
    return "tcp" if traits(config.kernel.driver).lockspaces else ""


def choose_heartbeat(config: Config) -> DiskHeartbeat | None:
    """Who tells which nodes beat on disk, with the classic driver; None where links say who lives."""
    return DiskHeartbeat() if traits(config.kernel.driver).disk_heartbeat else None


def sandbox_home(config: Config) -> Path:
    """The node's home with the driver sandbox: kernel.root is the directory "kernel" in it."""
    return config.kernel.tree.parent


def choose_setup(config: Config, environ: Mapping[str, str] = os.environ) -> Setup:
    """What is typed on this node, as far as that depends on engine and driver."""
    home = Path(config.engine.hub or "").parent
    ours = os.path.expanduser("~/.o2cb_sandbox")  # noqa: PTH111 (that of Path refuses a user without a home)
    known = Path(environ.get("O2CB_SANDBOX_HOME") or ours)
    named = engine_kind(config.engine.kind).in_sandbox and home != known
    return Setup(config.kernel.driver, config.engine.kind, config.engine.node or "", str(home) if named else "")


def _power_switch(home: Path) -> Callable[[str], None]:
    """What powers the node of this home off: a command in a session of its own, since this process ends by it."""
    command = (sys.executable, "-m", "libo2cb.sandbox.cli", "--home", str(home.parent), "kill", home.name)

    def switch(_why: str) -> None:
        # Its words are for people; this process's output is a log, of which other programs read each line.
        silent = subprocess.DEVNULL
        subprocess.Popen(command, stdin=silent, stdout=silent, start_new_session=True)  # noqa: S603 (our own command)

    return switch


def membership(config: Config, listener: str) -> MembershipPort:
    """The membership port of this node, not started.

    Args:
        config: the daemon's configuration.
        listener: name of the daemon.

    Raises:
        LibraryMissing: the engine's client libraries are not installed.
    """
    return cast("MembershipPort", _engine_port(config, engine_kind(config.engine.kind).membership, listener))


def channel(config: Config, listener: str) -> ChannelPort:
    """The channel of the daemons of this name, not started. Arguments and errors as for membership()."""
    return cast("ChannelPort", _engine_port(config, engine_kind(config.engine.kind).channel, listener))


def _engine_port(config: Config, where: str, listener: str) -> object:
    module, _, name = where.partition(":")
    values = [getattr(config.engine, key) for key in engine_kind(config.engine.kind).keys]
    return getattr(import_module(module), name)(*values, listener)
