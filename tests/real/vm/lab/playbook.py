"""Bare machines that see their LUNs, and the real Ansible, which reaches them over ssh.

They have neither corosync nor any package of OCFS2. Ansible runs on the host, within the guests' network namespace.
"""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from libo2cb.system.install import HERE
from tests.package import chroot
from tests.real.vm.lab import cache, mirror, pair, uml
from tests.real.vm.lab.guest import Done
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.system import System
from tests.real.vm.scsi.lab import Storage, of_storage_page
from tests.real.vm.scsi.lio import Lio
from tests.real.vm.scsi.lio_setup import IQN

PLAYBOOK: Final = HERE / "ansible/cluster.yml"
LUNS: Final = (Storage().device(0), Storage().device(1))
DEBIANS, NEWEST = "ansible-core==2.14.18", "ansible-core"
"""The version of Debian 12, and the newest for the Python that ANSIBLE_PYTHON names, or else for ours."""
PACKAGES: Final = (
    *("systemd-sysv", "udev", "dbus", "kmod", "procps", "ifupdown", "iproute2"),
    *("open-iscsi", "openssh-server", "python3"),
)
_LATER: Final = "install corosync sg3-utils ocfs2-tools python3-psutil python3-prometheus-client"


def archive(more: tuple[str, ...]) -> Path:
    """What the role installs for OCFS2 without the modules, and these packages."""
    return mirror.mirror("bookworm", PACKAGES, " ".join(("--no-install-recommends", _LATER, *more)))


def ansible(requirement: str) -> tuple[str, ...]:
    """The command ansible-playbook of this version."""
    python = os.environ.get("ANSIBLE_PYTHON", sys.executable) if requirement == NEWEST else sys.executable

    def make(new: Path) -> None:
        cache.run(python, "-m", "venv", str(new))
        cache.run(str(new / "bin/python"), "-m", "pip", "install", requirement)

    place = cache.entry(f"ansible-{cache.digest([python, requirement])}", make)
    return str(place / "bin/python"), str(place / "bin/ansible-playbook")


class Site:
    """The machines, and the control machine's directory.

    Attributes:
        nodes: those that are on, by number.
        package: the file that the inventory names.
    """

    def __init__(self, lab: VmLab, target: Lio, stack: ExitStack, archive: Path) -> None:
        self._lab, self._target, self._stack, self._archive = lab, target, stack, archive
        self.nodes: dict[int, System] = {}
        self.package = chroot.built("bookworm")
        self.home = lab.home / "control"
        self.home.mkdir()
        cache.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.home / "id"))
        cache.run(*lab.network.enter, "ip", "address", "add", "10.0.0.254/24", "dev", "net0-0")

    def install(self, *numbers: int, diskless: int = 0) -> None:
        """Boot new machines. Each takes the place of any earlier one with its number."""
        for number in numbers:
            self.nodes[number] = self._boot(number)  # a guest ends with the thread that has started it
        pair.both(numbers, lambda number: self._prepare(self.nodes[number], disks=number != diskless))

    def _boot(self, number: int) -> System:
        node = self._stack.enter_context(System(self._lab, number, "bookworm", PACKAGES, attach=self._target.attach))
        card = "auto {0}\niface {0} inet static\n  address {1}.{2}/24\n"
        cards = card.format("eth0", "10.0.0", number) + card.format("vec1", "10.8.1", number)
        files = {
            "/etc/network/interfaces": f"auto lo\niface lo inet loopback\n{cards}",
            "/etc/iscsi/initiatorname.iscsi": f"InitiatorName={IQN}:n{number}\n",
            "/root/.ssh/authorized_keys": (self.home / "id.pub").read_text(),
            **{path: text for path, text in pair.EQUIPMENT.items() if "writer" in path},
        }
        node.boot(files)
        return node

    def _prepare(self, node: System, *, disks: bool) -> None:
        mirror.use(node, self._archive)
        node.until("sleep 2; systemctl is-active multi-user.target")
        if disks:
            pair.run(node, of_storage_page("iscsi"))
            node.until(f"sleep 1; test -b {LUNS[0]} -a -b {LUNS[1]}")

    def inventory(self, *numbers: int, volumes: int = 1, diskless: int = 0, **of_hosts: dict[str, object]) -> None:
        """Write the inventory, with the hosts in this order. `of_hosts` has variables that differ, by host."""
        hosts = {
            f"n{it}": {"ansible_host": f"10.0.0.{it}", "ocfs2_id": it, "ocfs2_addresses": [f"10.0.0.{it}"]}
            | ({"ocfs2_diskless": True} if it == diskless else {})
            | of_hosts.get(f"n{it}", {})
            for it in numbers
        }
        points = zip(LUNS[:volumes], ("/srv/vm", "/srv/more"), strict=False)
        variables = {
            "ansible_user": "root",
            "ocfs2_cluster": "prod",
            "ocfs2_safe_writes": False,  # User-Mode Linux has no headers
            "ocfs2_package": str(self.package),
            "ocfs2_disks": LUNS[:volumes],
            "ocfs2_volumes": [{"device": device, "path": path, "format": True} for device, path in points],
        }
        (self.home / "inventory.yml").write_text(json.dumps({"ocfs2": {"hosts": hosts, "vars": variables}}))

    def play(self, *options: str, version: str = NEWEST, until: str = "", book: Path = PLAYBOOK) -> Done:
        """Run the playbook. It is killed as soon as it prints a line that matches `until`."""
        ssh = "-F /dev/null -o UserKnownHostsFile=/dev/null -o StrictHostKeyChecking=no -o ControlMaster=auto"
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_HOME": str(self.home),
            "ANSIBLE_SSH_ARGS": f"{ssh} -o ControlPersist=60s -o ServerAliveInterval=20",
            "ANSIBLE_PRIVATE_KEY_FILE": str(self.home / "id"),
            "ANSIBLE_ROLES_PATH": str(PLAYBOOK.with_name("roles")),
            "ANSIBLE_TIMEOUT": "30",
            "ANSIBLE_DISPLAY_SKIPPED_HOSTS": "false",
        }
        command = (*self._lab.network.enter, *ansible(version), "-i", "inventory.yml", *options, str(book))
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        begin, lines = time.monotonic(), []
        with subprocess.Popen(command, cwd=self.home, env=environment, text=True, process_group=0, **pipes) as process:
            for line in process.stdout:
                lines.append(line)
                print(
                    f"{time.monotonic() - begin:4.0f} {line[:3000].rstrip()}\n" * bool(line.strip()), end="", flush=True
                )
                if until and re.search(until, line):
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
                    break
        return Done(" ".join(command), process.returncode, "".join(lines), time.monotonic() - begin)


@contextmanager
def site(megabytes: int = 100, more: tuple[str, ...] = ()) -> Iterator[Site]:
    """Two blank LUNs, and no machine yet. `more` are further packages that apt can get."""
    with ExitStack() as stack:
        lab = stack.enter_context(VmLab.up("uml", uml.FASTEST, switch=True))
        images = [lab.disk, lab.home / "second"]
        for image in images:
            image.touch()
            os.truncate(image, megabytes << 20)
        yield Site(lab, stack.enter_context(closing(Lio(lab, images))), stack, archive(more))
