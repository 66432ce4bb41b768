"""What the commands share: configuration, the daemons' reports, the kernel's state, output and errors."""

import argparse
import errno
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn, TypeVar

from libo2cb import choose
from libo2cb.client.report import TIMEOUT, Unanswered, ask_report, server_uids
from libo2cb.command.no_answer import explain
from libo2cb.config import Config, find_config, load, public
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.errors import NotThere, O2cbError
from libo2cb.human import clean
from libo2cb.kernel.disks.superblock import Superblock, relabel_command, relabel_offline_command
from libo2cb.kernel.dlm.calls import CLUSTER, Calls, DlmFs
from libo2cb.kernel.dlm.node_tree import DlmTree
from libo2cb.kernel.mounts import MountTable
from libo2cb.kernel.tree import TreeKernel
from libo2cb.status.facts import Facts, KernelNode, KernelView, NoAnswer
from libo2cb.status.schema import O2cbReport, Ocfs2Report
from libo2cb.wording import errno_text

O2CB: Final = "o2cb_controld"
OCFS2: Final = "ocfs2_controld"
UUID_DIGITS: Final = 32
REPORT_TIMEOUT: Final = 5.0
"""Seconds to wait for a report that the user asked for."""
SHORT_TIMEOUT: Final = 1.0
"""Seconds to wait for a report that only explains another wait."""
STACK: Final = "cman"

R = TypeVar("R", O2cbReport, Ocfs2Report)


class UsageError(Exception):
    """The command line is invalid."""


class Arguments(argparse.ArgumentParser):
    """A parser that raises UsageError, because each command has its own exit code for a usage error.

    Abbreviations are refused: "--y" must not confirm a fence, and a new option must not change what an old one means.
    """

    def __init__(self, command: str) -> None:
        super().__init__(command, add_help=False, allow_abbrev=False)

    def error(self, message: str) -> NoReturn:
        """Raise UsageError."""
        raise UsageError(message)


class Failure(Exception):
    """A command has failed. The text is the message for the user.

    Attributes:
        code: the exit code; None for the command's default.
    """

    def __init__(self, sentence: str, code: int | None = None) -> None:
        super().__init__(sentence)
        self.code = code


def print_stderr(command: str, sentence: str) -> None:
    """Print one line on stderr. A closed stderr is ignored."""
    with suppress(OSError, ValueError):
        sys.stderr.write(f"{command}: {clean(sentence)}\n")
        sys.stderr.flush()


def print_result(text: str) -> None:
    """Print the command's result on stdout, followed by a newline.

    Raises:
        BrokenPipeError: the reader has closed the pipe.
        Failure: any other write error.
    """
    try:
        sys.stdout.write(f"{text}\n")
        sys.stdout.flush()
    except BrokenPipeError:
        raise
    except OSError as error:
        raise Failure(f"cannot write to stdout: {errno_text(error.errno or errno.EIO)}") from error


def require_nonempty(text: str, what: str) -> str:
    """Return the argument, or raise UsageError if it is empty, as a script's unset variable is."""
    if not text:
        raise UsageError(f"the {what} is empty")
    return text


def own_namespace(namespace: str | None) -> None:
    """Raise Failure if mount(8) or umount(8) passed -N."""
    if namespace is not None:
        raise Failure(
            f"-N {namespace}: other mount namespaces are not supported, because the daemons cannot see their mounts;"
            " omit -N"
        )


def print_error(command: str, error: Exception) -> None:
    """Print each line of an error on stderr."""
    for line in str(error).splitlines():
        print_stderr(command, line)


def configuration(option: str | None, environ: Mapping[str, str] = os.environ) -> Config:
    """Load the configuration from --config, $OCFS2_CONTROLD_CONFIG or the default path, in that order.

    Raises:
        ConfigError: the file is missing or invalid.
        UsageError: --config is empty.
        Failure: this user may not read it.
    """
    if public.is_closed(path := _config_path(option, environ)):
        raise Failure(f"{path} can hold a secret, and is closed to you: run this as root, or with sudo")
    return load(path)


def public_configuration(option: str | None) -> Config:
    """As `configuration`, for the commands of any user. One who may not read the file gets it without [fencing]."""
    path = _config_path(option, os.environ)
    return public.load_public(path) if public.is_closed(path) else load(path)


def _config_path(option: str | None, environ: Mapping[str, str]) -> Path:
    if option is not None:
        require_nonempty(option, "FILE of --config")
    return find_config(option, environ)


def uuid(text: str) -> str:
    """Normalise a UUID to 32 upper-case hexadecimal digits without dashes, or raise Failure."""
    digits = text.replace("-", "").upper()
    if len(digits) != UUID_DIGITS or set(digits) - set("0123456789ABCDEF"):
        raise Failure(f'"{text}" is not a UUID: expected {UUID_DIGITS} hexadecimal digits, as `mounted.ocfs2 -d` shows')
    return digits


def sandbox_home(config: Config) -> Path | None:
    """This node's sandbox directory, or None outside a sandbox. Raises Failure if the directory is missing."""
    if not choose.in_sandbox(config):
        return None
    home = choose.sandbox_home(config)
    if not (home / "kernel").is_dir():
        root = config.kernel.root
        raise Failure(f"kernel.root {root} is not in a sandbox: is the sandbox up (`o2cb_sandbox up`)?")
    return home


def enter_home(config: Config, program: str) -> Path | None:
    """Register this process with its sandbox node, and return the node's directory; None outside a sandbox.

    Powering the node off then ends this process too, as it would on a real machine.

    Raises:
        Failure: the node is off, or its directory is missing.
    """
    home = sandbox_home(config)
    if home is not None:
        from libo2cb.sandbox.homes import SandboxError, register_process  # noqa: PLC0415 (only a sandbox needs it)

        try:
            register_process(home, program)
        except SandboxError as error:
            raise Failure(str(error)) from error
        except OSError as error:
            why = errno_text(error.errno or errno.EIO)
            raise Failure(f"cannot enter the sandbox {home}: {why}; run this as the user who created it") from error
    return home


def ask_for(kind: type[R], config: Config, timeout: float = TIMEOUT) -> R | NoAnswer:
    """A daemon's report, or why there is none."""
    is_o2cb = issubclass(kind, O2cbReport)
    name = config.sockets.ordering if is_o2cb else config.sockets.clients
    try:
        return ask_report(kind, name, server_uids(config), timeout)
    except Unanswered as silence:
        return explain(config, silence)


def facts(config: Config, timeout: float = TIMEOUT) -> Facts:
    """Ask both daemons. If one does not answer, also read the kernel's state directly."""
    # The classic driver does not need ocfs2_controld.
    o2cb = ask_for(O2cbReport, config, timeout)
    ocfs2 = ask_for(Ocfs2Report, config, timeout) if traits(config.kernel.driver).mount_groups else None
    silent = tuple(answer for answer in (o2cb, ocfs2) if isinstance(answer, NoAnswer))
    return Facts(
        None if isinstance(o2cb, NoAnswer) else o2cb,
        None if isinstance(ocfs2, NoAnswer) else ocfs2,
        silent,
        kernel_view(config) if silent else None,
        setup=choose.choose_setup(config),
    )


def group_facts(config: Config, timeout: float = SHORT_TIMEOUT) -> Facts:
    """Ask only ocfs2_controld, with a short timeout, to show what a wait is waiting for."""
    report = ask_for(Ocfs2Report, config, timeout)
    setup = choose.choose_setup(config)
    return Facts(silent=(report,), setup=setup) if isinstance(report, NoAnswer) else Facts(ocfs2=report, setup=setup)


def kernel(config: Config) -> TreeKernel:
    """The configured cluster tree in configfs. Raises Failure if the sandbox directory is missing."""
    sandbox_home(config)
    return choose.choose_kernel(config)


def dlm_fs(config: Config) -> DlmFs:
    """The kernel's DLM, or the sandbox's. Raises Failure if the sandbox directory is missing."""
    sandbox_home(config)
    return choose.choose_dlm(config)


def kernel_view(config: Config) -> KernelView:
    """Read configfs and the mount table without the daemons. Errors are returned in `trouble`, never raised."""
    trouble: list[str] = []
    view = KernelView()
    mounts: tuple[tuple[str, str], ...] = ()
    try:
        view = _dlm_view(config) if traits(config.kernel.driver).lockspaces else _o2cb_view(config)
    except (O2cbError, OSError, Failure) as refusal:
        trouble.append(str(refusal))
    try:
        mounts = tuple((clean(device), clean(point)) for device, point in mounted(config))
    except (O2cbError, OSError, Failure) as error:
        trouble.append(f"the mount table: {error}")
    return replace(view, mounts=mounts, trouble=tuple(trouble))


def _o2cb_view(config: Config) -> KernelView:
    port = kernel(config)
    clusters = _clusters(config, port)
    nodes = (KernelNode(clean(n.name), n.number, n.address, n.port, n.local) for c in clusters for n in port.nodes(c))
    regions = ((fs, tuple(map(clean, port.links(c, fs)))) for c in clusters for fs in port.regions(c))
    return KernelView(tuple(map(clean, clusters)), tuple(nodes), tuple(regions))


def _dlm_view(config: Config) -> KernelView:
    """The DLM names nodes by number, and its lockspaces take the place of heartbeat regions."""
    if choose.in_sandbox(config):
        _clusters(config, kernel(config))  # raises if the node is off
    calls = Calls(dlm_fs(config))
    try:
        cluster, port = calls.read(*CLUSTER, "cluster_name"), int(calls.read(*CLUSTER, "tcp_port"))
    except NotThere:
        return KernelView()
    nodes = (KernelNode(str(n.number), n.number, next(iter(n.addresses), "-"), port, n.local) for n in calls.nodes())
    return KernelView((clean(cluster),), tuple(nodes), tuple(DlmTree(calls.fs, port).links(cluster).items()))


def _clusters(config: Config, port: TreeKernel) -> list[str]:
    """The clusters in the kernel's tree.

    Raises:
        O2cbError: it cannot be read.
        Failure: there is no tree.
    """
    try:
        return port.clusters()
    except NotThere as refusal:
        if choose.in_sandbox(config):
            raise Failure(f"there is no kernel tree: node {config.engine.node} is off") from refusal
        root = config.kernel.tree
        raise Failure(
            f'{root} has no "cluster" directory: mount configfs there, and modprobe ocfs2_nodemanager'
        ) from refusal


def mount_table(config: Config) -> MountTable:
    """This node's mount table. Raises Failure if the sandbox directory is missing."""
    sandbox_home(config)
    return choose.choose_mounts(config)


def mounted(config: Config) -> list[tuple[str, str]]:
    """Device and mount point of each OCFS2 mount of this node.

    Raises:
        ServiceUnavailable: the table cannot be read.
        Failure: the sandbox home is not there.
    """
    return [(mount.source, mount.mount_point) for mount in mount_table(config).mounts()]


def check_driver(config: Config, program: str) -> None:
    """Raise Failure where OCFS2 mounts ask no daemon: there ocfs2-tools' `program` applies."""
    if engine_kind(config.engine.kind).classic_volumes:
        raise Failure(f"engine.kind is o2cb, so O2CB itself serves the OCFS2 volumes: use /sbin/{program}")
    if traits(config.kernel.driver).disk_heartbeat:
        raise Failure(
            f"kernel.driver is classic, which uses the disk heartbeat: use the {program} of ocfs2-tools, which is"
            f" /sbin/{program}"
        )


def labels(config: Config | None) -> tuple[str, ...]:
    """The cluster stacks that a volume's superblock may name."""
    return (
        traits(config.kernel.driver).stacks
        if config is not None and traits(config.kernel.driver).mount_groups
        else (STACK,)
    )


def check_stack(volume: Superblock, device: str, config: Config | None = None) -> None:
    """Refuse a volume whose cluster stack would make its clients bypass this daemon.

    "cman" is the only stack for which the clients of ocfs2-tools 1.8.7 always send MOUNT. With the dlm driver the
    kernel itself asks the daemon, so "pcmk" works too.

    Args:
        volume: the device's superblock.
        config: lets the advice fit this node.

    Raises:
        Failure: with the command that changes the volume's stack.
    """
    if volume.stack not in labels(config):
        label = volume.stack or "none"
        served = " or ".join(f'"{each}"' for each in labels(config))
        why = f'is formatted for the cluster stack "{label}", and only {served} is supported here'
    elif not volume.cluster:
        why = "names no cluster"
    else:
        return
    raise Failure(f"{device} {why}: {relabel(volume, device, config)}")


def relabel(volume: Superblock, device: str, config: Config | None) -> str:
    """Advice for a volume whose cluster stack or cluster name differs from this node's."""
    here = cluster_here(config) if config is not None else ""
    stack = volume.stack if volume.stack in labels(config) else STACK
    offline = relabel_offline_command(device, stack, here or volume.cluster or "CLUSTER")
    # ocfs2-tools cannot see a sandbox's cluster.
    if not volume.cluster or (config is not None and choose.in_sandbox(config)):
        return f"with no node using it, relabel it with `{offline}`"
    online = relabel_command(device)
    return f"with no node using it, relabel it with `{online}` or, with the cluster down, `{offline}`"


def cluster_here(config: Config) -> str:
    """The name of this node's cluster; empty if it is unknown."""
    with suppress(O2cbError, OSError, Failure):
        if traits(config.kernel.driver).lockspaces:
            return config.cluster.name or Calls(dlm_fs(config)).read(*CLUSTER, "cluster_name")
        return config.cluster.name or next(iter(kernel(config).clusters()), "")
    return ""
