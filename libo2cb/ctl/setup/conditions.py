"""The conditions that the setups share. Each setup begins with one of the `for_` functions, so none can lack one."""

import asyncio
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from libo2cb.choose import in_sandbox
from libo2cb.command import common
from libo2cb.command.common import Failure, UsageError
from libo2cb.config import DEFAULT_PATH, Config, ConfigError, find_config, system_files
from libo2cb.ctl.check import corosync, o2cb
from libo2cb.ctl.inquiry import ask_engine
from libo2cb.ctl.setup import changes
from libo2cb.ctl.setup.o2cb import online_cluster
from libo2cb.drivers import traits
from libo2cb.engine.advice import IS_DISKLESS, SAMPLE, SAMPLE_DANGER, SET_UP_COROSYNC, UNDECLARE_DISKLESS, is_sample
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import EngineUp
from libo2cb.fence import pacemaker
from libo2cb.human import clean
from libo2cb.status.check_line import CheckLine
from libo2cb.volumes.fstab import CLUSTER_UNIT


def for_volume(option: str | None) -> tuple[Config, EngineUp]:
    """Begin `setup volume`. `option` is the value of --config, here and below."""
    require_root(option)
    config = common.configuration(option)
    _require_disk(config)
    _require_boot_mounts(config, option)
    return config, _running(cluster(config))


def for_reservations(option: str | None) -> tuple[Config, EngineUp | None]:
    """Begin `fence setup scsi` or `nvme`. These also work while a configured corosync is stopped."""
    config, engine = _for_fence(option)
    if engine_kind(config.engine.kind).classic_volumes:
        do = o2cb.RELEASE_THE_DISKS if o2cb.has_reservations(config) else "keep the heartbeat, or use a power device"
        raise Failure(f"nothing was changed, because {o2cb.NO_RESERVATIONS}; {do}")
    return config, None if isinstance(engine, CheckLine) else engine


def for_sbd(option: str | None) -> tuple[Config, EngineUp]:
    """Begin `fence setup sbd`."""
    config, engine = _for_fence(option)
    if in_sandbox(config):
        raise Failure("a node of a sandbox has no watchdog, and sbd would reset the machine that runs it")
    return config, _running(engine)


def for_o2cb(option: str | None) -> None:
    """Begin `setup o2cb`. Its cluster is O2CB's, so it does not matter what corosync has."""
    require_root(option)
    if option is not None and Path(option) != DEFAULT_PATH:
        raise UsageError(f"the services read {DEFAULT_PATH}, so this does not take another --config")
    _show(*online_cluster(Path("/")))


def require_root(option: str | None) -> None:
    """Refuse other users, before a disk or corosync refuses them with a misleading error. A sandbox needs no root."""
    with suppress(ConfigError):
        if os.geteuid() == 0 or in_sandbox(common.public_configuration(option)):
            return
    raise Failure("only root can change the setup of a node: run this again as root, or with sudo")


def cluster(config: Config) -> EngineUp | CheckLine:
    """Show the cluster's name and nodes, and refuse Debian's sample. Returns the cluster, or why it does not answer."""
    asked = asyncio.run(ask_engine(config))
    if not isinstance(asked, CheckLine):
        engine = asked[0]
        _show(engine.cluster, (node.name for node in engine.nodes))
        _refuse_sample(engine.cluster, (node.address for node in engine.nodes))
        return engine
    if config.engine.kind == "corosync":
        _check_written_cluster()
    return asked


def _check_written_cluster() -> None:
    """A corosync that does not run is judged by the file with which it will start."""
    written = corosync.parse(system_files.read(Path(corosync.CONF)))
    nodes = [found[1] for key in written if (found := re.fullmatch(r"(nodelist\.node\.\d+)\.ring0_addr", key))]
    if not written:
        why = f"corosync does not run, and {corosync.CONF} is missing or incomplete"
        raise Failure(f"nothing was changed, because {why}. Install corosync, {SET_UP_COROSYNC}")
    name, addresses = written.get("totem.cluster_name", ""), {node: written[f"{node}.ring0_addr"] for node in nodes}
    _show(f"{name} (corosync does not answer)", (written.get(f"{node}.name", addresses[node]) for node in nodes))
    _refuse_sample(name, addresses.values())


def _show(name: str, nodes: Iterable[str]) -> None:
    common.print_result(clean(f"cluster {name}: {' '.join(nodes)}") + "\n")


def _refuse_sample(name: str, addresses: Iterable[str]) -> None:
    if is_sample(name, addresses):
        raise Failure(f"nothing was changed, because {SAMPLE}: {SAMPLE_DANGER}. First {SET_UP_COROSYNC}")


def _running(engine: EngineUp | CheckLine) -> EngineUp:
    if isinstance(engine, CheckLine):
        raise Failure(f"nothing was changed, because this needs the running cluster: {engine.what}; {engine.do}")
    return engine


def _for_fence(option: str | None) -> tuple[Config, EngineUp | CheckLine]:
    require_root(option)
    config = common.configuration(option)
    if traits(config.kernel.driver).disk_heartbeat:
        raise Failure("kernel.driver is classic, which fences by its own disk heartbeat")
    _require_disk(config)
    engine = cluster(config)
    if pacemaker.fences(config.fencing.timeout):
        why = f"Pacemaker fences this cluster, and {pacemaker.TWO_FENCERS}"
        raise Failure(f"nothing was changed, because {why}. Instead, {pacemaker.USE_IT}")
    return config, engine


def _require_disk(config: Config) -> None:
    if config.node.diskless:
        raise Failure(f"nothing was changed, because {IS_DISKLESS}, and needs no setup; {UNDECLARE_DISKLESS}")


def _require_boot_mounts(config: Config, option: str | None) -> None:
    if in_sandbox(config):
        raise Failure("a sandbox has no disks and no fstab: mount with `o2cb_sandbox mount`")
    if not traits(config.kernel.driver).lockspaces:
        raise Failure(f'kernel.driver is "{config.kernel.driver}", and this needs "dlm": see other-drivers.md')
    if find_config(option) != DEFAULT_PATH:
        raise UsageError(f"the services read {DEFAULT_PATH}, so this does not take another configuration")
    if changes.unit_property(CLUSTER_UNIT, "LoadState") != "loaded":
        raise Failure(f"the line in fstab needs systemd and {CLUSTER_UNIT}: install the Debian package")
