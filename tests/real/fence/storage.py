"""Disks that are files of persist.py, tables for them, and the agents that releases before 0.4 ran on them."""

import fcntl
import json
import sys
from pathlib import Path

import pytest

from libo2cb.fence.scsi.tables import MULTIPATH, NVME, SCSI
from tests.real.fence import persist
from tests.real.fence.agents import PACKAGES, script
from tests.real.vm.lab import cache

PYTHON_PACKAGES = PACKAGES[1:]
TOOLS = {SCSI: "sg", MULTIPATH: "mpath", NVME: "nvme"}
_AGENT = """#!{python} -S
import runpy, sys, syslog
sys.path[:0] = ["{agents}/usr/share/fence", "{libraries}/usr/lib/python3/dist-packages"]
syslog.syslog = lambda *_: None
main = runpy.run_path("{agents}/usr/sbin/{name}")["main"]
main.__globals__.update(is_block_device=lambda _: True, STORE_PATH="{home}/store")
main()
"""
"""The agent takes a file for a block device, and keeps its own files apart from those of other nodes."""


def storage_agents(release):
    """The files of the agents. Those of Debian 13 run with the Python of 12."""
    if release == 12:
        return cache.unpacked(*PACKAGES)
    packages = [cache.candidate(f"fence-agents-{name}", "trixie") for name in ("common", "scsi", "mpath")]
    name = f"fence-agents-{cache.digest(each.entry for each in packages)}"
    return cache.entry(name, lambda new: [cache.unpack(each, new) for each in packages])


class Lun:
    def __init__(self, path):
        self.path = path
        self.restart()

    def restart(self):
        """As a target that keeps no keys through a restart."""
        self.set(**persist.empty())

    def set(self, **fields):
        with self.path.open("a+") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0)
            state = json.loads(file.read() or "{}") | fields
            file.truncate(0)
            json.dump(state, file)

    def __getitem__(self, field):
        with self.path.open() as file:
            fcntl.flock(file, fcntl.LOCK_SH)
            return json.load(file)[field]

    def log_in_again(self, node):
        """The node's key, and the reservation if it holds it, stay with a connection that is gone."""
        old = f"{node} before {len(self['log'])}"
        keys = {old if each == node else each: key for each, key in self["keys"].items()}
        self.set(keys=keys, holder=old if self["holder"] == node else self["holder"])

    def writers(self, nodes):
        """Those of these initiators that can write."""
        return [node for node in nodes if self["holder"] is None or node in self["keys"]]

    def before(self, initiator, action, shell):
        """Run a line of shell just before this command arrives; the command fails if the line does."""
        script(Path(f"{self.path}.{initiator}.{action}"), shell)


class Storage:
    """LUNs, and for each node a table and a tool.

    Args:
        agent: the name in the table.
        release: of Debian, whose program of that name each node gets; None for no program.
    """

    def __init__(self, directory, agent=SCSI, release=None, luns=1):
        self.directory, self.agent, self._trees = directory, agent, None
        if release:
            try:
                agents, libraries = storage_agents(release), cache.unpacked(*PACKAGES)
                self._trees = {"agents": cache.compiled(agents), "libraries": cache.compiled(libraries)}
            except cache.Unavailable as why:
                pytest.skip(str(why))
        self.luns = [Lun(directory / f"{TOOLS[agent]}{number}") for number in range(luns)]

    def tool(self, initiator, agent=None):
        return f"{sys.executable} -S {persist.__file__} {TOOLS[agent or self.agent]} {initiator}"

    def program(self, local):
        """Where the agent of that node is, if it has one."""
        home = self.directory / local
        home.mkdir(exist_ok=True)
        program = home / self.agent
        if self._trees and not program.exists():
            program.write_text(_AGENT.format(python=sys.executable, name=self.agent, home=home, **self._trees))
            program.chmod(0o755)
        return program

    def table(self, local, node="*", initiator=None, **options):
        """A [[fencing.device]] of the file on the node `local`."""
        tool, sg_persist = self.tool(initiator or local), self.tool(initiator or local, SCSI)
        own = {
            SCSI: {"sg_persist_path": tool, "sg_turs_path": "/bin/true"},
            MULTIPATH: {"mpathpersist_path": tool, "sg_persist_path": sg_persist, "store_path": self.directory / local},
            NVME: {"nvme_path": tool},
        }
        options = {"devices": ",".join(str(lun.path) for lun in self.luns), **own[self.agent], **options}
        pairs = ", ".join(f"{name} = {json.dumps(value, default=str)}" for name, value in options.items())
        return f'[[fencing.device]]\nnode = "{node}"\nagent = "{self.program(local)}"\noptions = {{ {pairs} }}\n'

    def writers(self, nodes):
        """For each LUN, those of these nodes that can write to it."""
        return [lun.writers(nodes) for lun in self.luns]
