"""Layout of a sandbox directory, with each node's configuration, process records and power lock.

    DIR/hub.sock hub.jsonl hub.log hub.lock hub.json nodes.json
    DIR/n1/config/controld.toml     the node's configuration
    DIR/n1/kernel/ mounts/          its simulated kernel and mount table
    DIR/n1/run/                     its daemons' sockets and locks; the file `on` has the boot id while the node is on
    DIR/n1/run/processes/           one record for each process that a power-off must kill
    DIR/n1/log/                     its daemons' logs, and the journals of the kernel and the mount table
    DIR/n1/power.lock               exclusive to change the power state; shared to register a process

Powering nodes on and off is in power.py.
"""

import contextlib
import fcntl
import json
import os
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from libo2cb.config import ConfigError
from libo2cb.config.reading import parse_toml, read_text
from libo2cb.files import replace_file
from libo2cb.kernel.tasks.processes import Process
from protocol.frozen import frozen

SUN_PATH: Final = 108
TIMEOUT: Final = 10.0
"""Seconds to wait for killed processes to exit, for a lock, or for the hub to answer."""
POLL_SECONDS: Final = 0.005
RECORD_ERRORS: Final = (OSError, ValueError, KeyError, TypeError)


class SandboxError(Exception):
    """A sandbox operation failed. The message says what failed, why, and what to do."""


@frozen
class NodeHome:
    """The directory of one node.

    Attributes:
        root: DIR/NAME.
    """

    root: Path

    @property
    def name(self) -> str:
        """The node's name."""
        return self.root.name

    @property
    def config(self) -> Path:
        """Its configuration file."""
        return self.root / "config" / "controld.toml"

    @property
    def run(self) -> Path:
        """Its run directory."""
        return self.root / "run"

    @property
    def clients(self) -> Path:
        """The socket of ocfs2_controld."""
        return self.run / "clients.sock"

    @property
    def ordering(self) -> Path:
        """The socket of o2cb_controld."""
        return self.run / "ordering.sock"

    @property
    def store(self) -> Path:
        """The socket of its file descriptor store."""
        return self.run / "store.sock"

    def has_dlm(self) -> bool:
        """Return whether the node is configured with the dlm driver. Errors in the file are left to the daemons."""
        try:
            return bool(parse_toml(read_text(self.config), self.config)["kernel"]["driver"] == "dlm")
        except (ConfigError, KeyError, TypeError):
            return False

    @property
    def mark(self) -> Path:
        """A file that exists while the node is on and contains its boot id."""
        return self.run / "on"

    @property
    def processes(self) -> Path:
        """The directory of its process records."""
        return self.run / "processes"

    @property
    def mounts(self) -> Path:
        """The directory of its mount table."""
        return self.root / "mounts"

    @property
    def log(self) -> Path:
        """The directory of its logs."""
        return self.root / "log"

    def make(self) -> None:
        """Create the directories."""
        for d in (self.config.parent, self.root / "kernel", self.mounts, self.processes, self.log):
            d.mkdir(parents=True, exist_ok=True)


@frozen
class Sandbox:
    """The directory of a sandbox.

    Attributes:
        root: DIR, absolute.
    """

    root: Path

    @property
    def hub(self) -> Path:
        """The hub's socket."""
        return self.root / "hub.sock"

    @property
    def history(self) -> Path:
        """The hub's event log."""
        return self.root / "hub.jsonl"

    @property
    def plan(self) -> Path:
        """The cluster definition."""
        return self.root / "nodes.json"

    @property
    def hub_record(self) -> Path:
        """The hub's process record."""
        return self.root / "hub.json"

    def node(self, name: str) -> NodeHome:
        """Return a node's directory, which need not exist."""
        return NodeHome(self.root / name)

    def existing(self, name: str) -> NodeHome:
        """Return the directory of an existing node.

        Raises:
            SandboxError: there is no such node.
        """
        names = [p.parent.parent.name for p in sorted(self.root.glob("*/config/controld.toml"))]
        if name not in names:
            have = (
                f"its nodes are {', '.join(names)}" if names else "it has no nodes; create them with: o2cb_sandbox up"
            )
            raise SandboxError(f'the sandbox {self.root} has no node "{name}": {have}')
        return self.node(name)

    def check_room(self, names: Iterable[str]) -> None:
        """Check that all socket paths in this directory fit into sun_path.

        Raises:
            SandboxError: the directory's path is too long.
        """
        sockets = [self.hub, *(s for n in names for s in (self.node(n).clients, self.node(n).ordering))]
        longest = max(sockets, key=lambda p: len(os.fsencode(p)))
        excess = len(os.fsencode(longest)) + 1 - SUN_PATH
        if excess > 0:
            raise SandboxError(
                f"the directory {self.root} is {excess} bytes too long: its socket {longest} would not fit into the "
                f"{SUN_PATH} bytes of a Unix socket's name. Use a shorter one: o2cb_sandbox --home /tmp/sandbox up"
            )


@frozen
class NodeSettings:
    """The settings that `up` writes into each node's configuration.

    Attributes:
        fencing: command (powers off the sandbox node), manual, or none, which is unsafe.
        port: TCP port of the cluster.
        mount: seconds that a MOUNT may wait.
        grace: seconds that a daemon may be absent.
        join_delay: seconds that a starting cluster waits for nodes that it has not seen.
        driver: the kernel interface to simulate: links or dlm.
        join: with dlm, seconds that a join may wait inside the kernel.
    """

    fencing: str = "command"
    port: int = 7777
    mount: float = 300.0
    grace: float = 30.0
    join_delay: float = 30.0
    driver: str = "links"
    join: float = 10.0


def write_config(sandbox: Sandbox, name: str, settings: NodeSettings) -> None:
    """Create a node's directory and write its configuration."""
    node = sandbox.node(name)
    node.make()
    command = [sys.executable, "-m", "libo2cb.sandbox.cli", "--home", str(sandbox.root), "kill"]
    tables: dict[str, dict[str, object]] = {
        "cluster": {"port": settings.port},
        "engine": {"kind": "sandbox", "hub": str(sandbox.hub), "node": name},
        "kernel": {"driver": "sandbox", "root": str(node.root / "kernel")},
        "sockets": {"clients": str(node.clients), "ordering": str(node.ordering), "run": str(node.run)},
        "fencing": {"kind": settings.fencing},
        "log": {"format": "json"},
        "timeouts": {"mount": settings.mount, "grace": settings.grace, "join_delay": settings.join_delay},
    }
    if settings.driver == "dlm":
        tables["kernel"]["driver"] = "dlm"
        tables["timeouts"]["join"] = settings.join
    if settings.fencing == "command":
        tables["fencing"] |= {"command": command, "timeout": 20.0}
    lines = ["# Written by o2cb_sandbox up."]
    for table, keys in tables.items():
        # JSON strings, numbers and lists of strings are also valid TOML.
        lines += ["", f"[{table}]", *(f"{k} = {json.dumps(v, ensure_ascii=False)}" for k, v in keys.items())]
    node.config.write_text("\n".join(lines) + "\n")


def register_process(home: Path, program: str = "client", process: Process | None = None) -> None:
    """Register a process to be killed when the node is powered off.

    Every process that acts for a node, other than its daemons, must call this first. Waits while the node's power state
    is changing. Also removes the records of clients that have exited.

    Args:
        home: the node's directory, DIR/NAME.
        program: a name to display.
        process: the process; by default the current one.

    Raises:
        SandboxError: the node is off; the caller must not continue.
    """
    node = NodeHome(home)
    with power_lock(node, fcntl.LOCK_SH):
        if not node.mark.exists():
            raise SandboxError(f"node {node.name} is off; power it on with: o2cb_sandbox start {node.name}")
        who = process or Process.current()
        for path in node.processes.glob("*.json"):
            try:
                fields, known = load_record(path)
                leads_session = fields["session"]
            except RECORD_ERRORS:  # another client has removed it, or it is damaged, which a power-off reports
                continue
            # A daemon's record is kept until power-off, as children may survive in its session.
            if not leads_session and not known.alive():
                path.unlink(missing_ok=True)
        write_record(node.processes / f"{program}-{who.pid}.json", who, program, session=False)


def load_record(path: Path) -> tuple[dict[str, Any], Process]:
    """Return a record's fields and its process, from one read. Raises one of RECORD_ERRORS if it cannot."""
    fields = json.loads(path.read_bytes())
    return fields, Process(int(fields["pid"]), int(fields["started"]))


def read_record(path: Path) -> Process | None:
    """Return the process in a record, or None if the record is missing or invalid."""
    try:
        return load_record(path)[1]
    except RECORD_ERRORS:
        return None


def write_record(path: Path, process: Process, program: str, *, session: bool) -> None:
    """Write a process record. With `session`, the process leads a session whose members are killed along with it."""
    plain = {"pid": process.pid, "started": process.started, "program": program, "session": session}
    replace_file(path, json.dumps(plain) + "\n", draft=path.with_name(f".{path.name}.{os.getpid()}"))


@contextlib.contextmanager
def power_lock(node: NodeHome, how: int) -> Iterator[None]:
    """Hold a node's power lock.

    Args:
        how: LOCK_EX to change the power state, LOCK_SH to rely on it.

    Raises:
        SandboxError: timed out waiting for the lock.
    """
    deadline = time.monotonic() + 2 * TIMEOUT
    with (node.root / "power.lock").open("a") as lock:
        while True:
            try:
                fcntl.flock(lock, how | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if time.monotonic() > deadline:
                    raise SandboxError(
                        f"the power of node {node.name} has been changing for {2 * TIMEOUT:.0f} s; find the process"
                        f" responsible with: fuser {node.root / 'power.lock'}"
                    ) from None
                time.sleep(POLL_SECONDS)
        yield
