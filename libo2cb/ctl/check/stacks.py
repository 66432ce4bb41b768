"""Other cluster stacks that would drive the same kernel. As a program it needs no configuration: for an installer."""

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from libo2cb.config import ConfigError, system_files
from libo2cb.drivers import traits
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.processes import Process, program_name
from libo2cb.status.check_line import EXIT_FAILED, CheckLine, failed

_REPLACE_AGENT: Final = (
    'keep the resource, and replace its agent: see "From Pacemaker" in /usr/share/doc/ocfs2-controld/docs/migration.md'
)
_ENABLE_DAEMONS: Final = "systemctl enable --now o2cb_controld ocfs2_controld"


def check_other_stacks(
    driver: str = "dlm", root: Path = Path("/"), *, classic_volumes: bool = False
) -> list[CheckLine]:
    """Each stack that is found, with how to migrate from it.

    Args:
        driver: kernel.driver. Only "dlm" takes the place of dlm_controld.
        root: the directory that has /etc, /sys and /var.
        classic_volumes: the engine runs on O2CB, so the service o2cb is needed instead.
    """
    try:
        found = list(_o2cb_at_boot(root) if classic_volumes else _o2cb(driver, root))
    except ConfigError as error:
        found = [failed("stacks", str(error), f"repair {error.path}")]
    if traits(driver).lockspaces:
        found += [*_pacemaker(root)] or _dlm_controld()  # Pacemaker would start its dlm_controld again
    return found


def o2cb_defaults(root: Path = Path("/")) -> dict[str, str]:
    """The settings that O2CB's init script will use at its next start.

    Raises:
        ConfigError: /etc/default/o2cb cannot be read.
    """
    return system_files.shell_values(system_files.read(root / "etc/default/o2cb"))


def _o2cb_is_enabled(root: Path) -> bool:
    wanted = o2cb_defaults(root).get("O2CB_ENABLED") == "true"
    return bool(wanted and [*root.glob("etc/systemd/system/*.wants/o2cb.*"), *root.glob("etc/rc[2-5S].d/S*o2cb")])


def _o2cb_at_boot(root: Path) -> Iterator[CheckLine]:
    if not _o2cb_is_enabled(root):
        do = "set O2CB_ENABLED=true in /etc/default/o2cb; systemctl enable o2cb"
        yield failed("stacks", "the service o2cb is not enabled, so the daemons have no cluster after a boot", do)


def _o2cb(driver: str, root: Path) -> Iterator[CheckLine]:
    online = sorted(root.glob("sys/kernel/config/cluster/*/node")) if traits(driver).lockspaces else []
    do = "ocfs2_ctl convert prints the steps from cluster.conf to corosync; to keep O2CB: ocfs2_ctl setup o2cb DEVICE"
    if online:
        yield failed("stacks", f"the o2cb stack has cluster {online[0].parent.name} in the kernel", do)
    elif _o2cb_is_enabled(root):
        off = "unmount its volumes here, whose users a stop would kill; then systemctl disable --now ocfs2 o2cb"
        yield failed("stacks", "the service o2cb is enabled", f"{off}; {do}" if traits(driver).lockspaces else off)


def _pacemaker(root: Path) -> Iterator[CheckLine]:
    try:
        cib = ET.fromstring(_text(root / "var/lib/pacemaker/cib/cib.xml"))  # noqa: S314 (Pacemaker's own file)
    except ET.ParseError:
        return
    for resource in cib.iter("primitive"):
        if resource.get("type") == "controld":
            name = resource.get("id")
            do = f"{_REPLACE_AGENT}; then {_ENABLE_DAEMONS}"
            yield failed("stacks", f"Pacemaker has the DLM resource {name}, which starts dlm_controld", do)
        elif (resource.get("class"), resource.get("type")) == ("ocf", "lvmlockd"):
            what = f"Pacemaker has the resource {resource.get('id')}, whose agent fails without dlm_controld"
            yield failed("stacks", what, _REPLACE_AGENT)


def _dlm_controld() -> Iterator[CheckLine]:
    for pid in procfs.pids():
        if program_name(pid) == "dlm_controld" and Process.of(pid):
            do = f"unmount, and stop LVM's lockspaces, on all nodes; systemctl disable --now dlm; {_ENABLE_DAEMONS}"
            yield failed("stacks", f"dlm_controld is running with pid {pid}", do)
            return


def _text(path: Path) -> str:
    try:
        return path.read_text("utf-8", "replace")
    except OSError:
        return ""


if __name__ == "__main__":
    lines = check_other_stacks()
    sys.stdout.writelines(f"{line.what}: {line.do}\n" for line in lines)
    sys.exit(EXIT_FAILED if lines else 0)
