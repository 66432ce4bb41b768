"""Selects the kernel, mount table and membership layer that the configuration names. Nothing is autodetected.

The code for the membership layer, for fs/dlm and for the sandbox is imported here, and only if it is configured.
Every command imports this module, so the same goes for what only a few of them use.
"""

import os
import sys
from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias, cast

from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.errors import ConfigurationError, NotThere
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.kernel.node_tree import NodeTree, O2cbTree
from libo2cb.kernel.o2cb.configfs import RealFs
from libo2cb.kernel.o2cb.disk_heartbeat import DiskHeartbeat
from libo2cb.kernel.o2cb.timeouts import write_timeouts
from libo2cb.kernel.tree import TreeKernel
from libo2cb.status.setup import Setup

if TYPE_CHECKING:
    from libo2cb.engine.port import ChannelPort, MembershipPort
    from libo2cb.kernel.dlm.calls import DlmFs
    from libo2cb.kernel.o2cb.semaphores import RegionRefs
    from libo2cb.sandbox.kernel.mounts import SandboxMounts

Mounts: TypeAlias = "KernelMounts | SandboxMounts"

_CLUSTERS: Final = "cluster"
"""The directory that ocfs2_nodemanager registers in configfs."""


def in_sandbox(config: Config) -> bool:
    """Whether a directory simulates the kernel: with the sandbox driver, or with dlm if kernel.root is set."""
    driver = traits(config.kernel.driver)
    return driver.simulated or (driver.lockspaces and config.kernel.root is not None)


def choose_kernel(config: Config, *, may_reset: bool = False) -> TreeKernel:
    """Return the kernel's cluster tree: the real one, or in the sandbox the one in the node's directory.

    Args:
        may_reset: whether power_off is allowed. A machine is reset only on the basis of real cluster membership, so a
            real driver with simulated corosync refuses with EPERM. In the sandbox, the simulated node is powered off.
    """
    if in_sandbox(config):
        from libo2cb.sandbox.kernel.tree import SandboxFs

        home = sandbox_home(config)
        return TreeKernel(SandboxFs(home, _power_switch(home) if may_reset else None))
    real = may_reset and engine_kind(config.engine.kind).real_machines
    return TreeKernel(RealFs(str(config.kernel.tree / _CLUSTERS), real=real))


def boot_id(config: Config, kernel: TreeKernel) -> str:
    """Return this node's boot id.

    Raises:
        ConfigurationError: in the sandbox, kernel.root does not belong to a running node.
    """
    try:
        return kernel.boot_id()
    except NotThere as refusal:
        if not in_sandbox(config):
            raise
        raise ConfigurationError(
            f"kernel.root {config.kernel.root}",
            says="does not belong to a running sandbox node",
            do="start the node with o2cb_sandbox, which starts its daemons, or correct kernel.root in controld.toml",
        ) from refusal


def choose_mounts(config: Config) -> Mounts:
    """Return the mount table of the configured kernel. Volumes that O2CB serves itself are left out."""
    if engine_kind(config.engine.kind).classic_volumes:
        return KernelMounts(fstypes=())
    if in_sandbox(config):
        from libo2cb.sandbox.kernel.mounts import SandboxMounts

        return SandboxMounts(sandbox_home(config) / "mounts")
    return KernelMounts()


def choose_refs(config: Config) -> "RegionRefs":
    """Return the reference counts of the kernel's regions: semaphores, or their sandbox equivalent."""
    if in_sandbox(config):
        from libo2cb.sandbox.kernel.refs import SandboxRefs

        return SandboxRefs(sandbox_home(config))
    from libo2cb.kernel.o2cb.semaphores import RegionSemaphores

    return RegionSemaphores()


def choose_tree(config: Config, kernel: TreeKernel) -> NodeTree:
    """Return the kernel's node entries: those of fs/dlm with the dlm driver, otherwise those of o2cb.

    Args:
        kernel: the o2cb tree, unused with the dlm driver.
    """
    if traits(config.kernel.driver).lockspaces:
        from libo2cb.kernel.dlm.node_tree import DlmTree

        keep_stack = engine_kind(config.engine.kind).classic_volumes
        return DlmTree(choose_dlm(config), config.cluster.port, keep_stack=keep_stack)
    return O2cbTree(kernel, choose_heartbeat(config), partial(write_timeouts, kernel, wanted=config.o2cb.given))


def choose_dlm(config: Config) -> "DlmFs":
    """Return the interface to fs/dlm, real or simulated."""
    if in_sandbox(config):
        from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm

        return SandboxDlm(sandbox_home(config))
    from libo2cb.kernel.dlm.real import RealDlm

    return RealDlm()


def lock_protocol(config: Config) -> str:
    """Return the kernel DLM's transport protocol, as choose_tree configures it; empty with other drivers."""
    return "tcp" if traits(config.kernel.driver).lockspaces else ""


def choose_heartbeat(config: Config) -> DiskHeartbeat | None:
    """Return the disk heartbeat reader with the classic driver; None with drivers that use member entries."""
    return DiskHeartbeat() if traits(config.kernel.driver).disk_heartbeat else None


def sandbox_home(config: Config) -> Path:
    """Return the node's sandbox directory. kernel.root is its subdirectory "kernel"."""
    return config.kernel.tree.parent


def choose_setup(config: Config, environ: Mapping[str, str] = os.environ) -> Setup:
    """Return the driver and membership settings that determine which commands are suggested on this node."""
    home = Path(config.engine.hub or "").parent
    ours = os.path.expanduser("~/.o2cb_sandbox")  # noqa: PTH111 (Path.expanduser fails without a home directory)
    known = Path(environ.get("O2CB_SANDBOX_HOME") or ours)
    named = engine_kind(config.engine.kind).in_sandbox and home != known
    return Setup(config.kernel.driver, config.engine.kind, config.engine.node or "", str(home) if named else "")


def _power_switch(home: Path) -> Callable[[str], None]:
    """Return a function that powers off this sandbox node. Its command gets a new session, as it kills this process."""
    import subprocess

    command = (sys.executable, "-m", "libo2cb.sandbox.cli", "--home", str(home.parent), "kill", home.name)

    def switch(_why: str) -> None:
        # Discard the command's output: this process's output is a log that other programs parse line by line.
        silent = subprocess.DEVNULL
        subprocess.Popen(command, stdin=silent, stdout=silent, start_new_session=True)  # noqa: S603 (our own command)

    return switch


def membership(config: Config, listener: str) -> "MembershipPort":
    """Return this node's membership interface, not yet started.

    Args:
        listener: the daemon's name.

    Raises:
        LibraryMissing: corosync's client libraries are not installed.
    """
    kind = engine_kind(config.engine.kind)
    options: dict[str, object] = {}
    if kind.dlm_addresses and traits(config.kernel.driver).lockspaces:
        from libo2cb.kernel.dlm.nodes import DlmNodes

        options = {"dlm": True, "other_cluster": DlmNodes(choose_dlm(config)).other_cluster}
    return cast("MembershipPort", _engine_port(config, kind.membership, listener, **options))


def channel(config: Config, listener: str) -> "ChannelPort":
    """Return the CPG group of the daemons with this name, not yet started. Arguments and errors: see membership()."""
    return cast("ChannelPort", _engine_port(config, engine_kind(config.engine.kind).channel, listener))


def _engine_port(config: Config, where: str, listener: str, **options: object) -> object:
    module, _, name = where.partition(":")
    kind = engine_kind(config.engine.kind)
    values = [config] if kind.takes_config else [getattr(config.engine, key) for key in kind.keys]
    return getattr(import_module(module), name)(*values, listener, **options)
