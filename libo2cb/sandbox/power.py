"""Powering sandbox nodes on and off, and pausing them.

Fencing in the sandbox relies on the power-off. It returns only when every recorded process, identified by pid and start
time, is gone along with its children. It can be repeated, even after being killed halfway, and works without the hub.
"""

import contextlib
import fcntl
import os
import signal
import socket
import sys
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import psutil

from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox import store
from libo2cb.sandbox.engine.wire import Json
from libo2cb.sandbox.homes import (
    POLL_SECONDS,
    RECORD_ERRORS,
    TIMEOUT,
    NodeHome,
    Sandbox,
    SandboxError,
    load_record,
    power_lock,
    read_record,
    write_record,
)
from libo2cb.sandbox.hub_client import HubError, HubUnreachable, ask
from libo2cb.sandbox.kernel import tree as kernel
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.refs import SandboxRefs

_SOURCE: Final = Path(__file__).resolve().parents[2]
# The shell waits until its record is written, and exits if its parent dies first. exec keeps the pid and start time.
_WHEN_RECORDED: Final = 'read -r go && cd / && exec "$@" </dev/null'


def start(sandbox: Sandbox, name: str, daemons: Sequence[tuple[str, Sequence[str]]], address: str | None = None) -> str:
    """Power on a node: boot it, and start its simulated corosync and its daemons.

    Args:
        daemons: name and command line of each, started in this order; their output is appended to log/NAME.jsonl.
        address: a new address for the node.

    Returns:
        The boot id.

    Raises:
        SandboxError: the node is already on, or cannot be started.
        HubError: the hub refused or is not responding.
    """
    node = sandbox.existing(name)
    with power_lock(node, fcntl.LOCK_EX):
        if node.mark.exists():
            raise SandboxError(f"node {name} is already on; power it off first with: o2cb_sandbox kill {name}")
        _end(sandbox, node)  # clean up after an interrupted power-off
        if address is not None:
            ask(sandbox.hub, "readdress", node=name, address=address)
        boot = kernel.boot(node.root)
        ask(sandbox.hub, "boot", node=name, boot=boot)
        node.mark.write_text(boot + "\n")
        try:
            ask(sandbox.hub, "engine", node=name, do="start")
            for daemon, command in daemons:
                start_daemon(node, daemon, command)
        except (HubError, SandboxError):
            _end(sandbox, node)
            raise
    return boot


def start_again(sandbox: Sandbox, name: str, daemons: Sequence[tuple[str, Sequence[str]]]) -> list[str]:
    """Restart a node's exited daemons without rebooting it. Returns their names; empty if the node is off.

    Raises:
        SandboxError: a daemon cannot be started.
    """
    node = sandbox.existing(name)
    with power_lock(node, fcntl.LOCK_EX):
        if not node.mark.exists():
            return []
        running = {program for program, _ in live_processes(node)}
        ended = [(daemon, command) for daemon, command in daemons if daemon not in running]
        for daemon, command in ended:
            start_daemon(node, daemon, command)
    return [daemon for daemon, _ in ended]


def power_off(sandbox: Sandbox, name: str, unreceived: Iterable[str] = ()) -> tuple[bool, str]:
    """Power off a node and verify that it is off, even if it was off already.

    Args:
        unreceived: nodes whose last messages the survivors never got.

    Returns:
        Whether it was on, and a remark: "", or why the hub could not be notified.

    Raises:
        SandboxError: a process is still running, so the node must be assumed alive.
    """
    node = sandbox.existing(name)
    with power_lock(node, fcntl.LOCK_EX):
        was_on = node.mark.exists() or bool(_records(node))
        remark = _end(sandbox, node, unreceived)
    if Process.current() in (p for _, p in _records(node)):
        os.kill(os.getpid(), signal.SIGKILL)
    return was_on, remark


def pause(sandbox: Sandbox, name: str) -> None:
    """Pause a node: hang its simulated corosync, and send SIGSTOP to all its processes."""
    node = sandbox.existing(name)
    with power_lock(node, fcntl.LOCK_EX):
        if not node.mark.exists():
            raise SandboxError(f"node {name} is off; power it on with: o2cb_sandbox start {name}")
        ask(sandbox.hub, "engine", node=name, do="hang")
        _freeze(node)


def resume(sandbox: Sandbox, name: str) -> None:
    """Resume a paused node."""
    node = sandbox.existing(name)
    with power_lock(node, fcntl.LOCK_EX):
        ask(sandbox.hub, "engine", node=name, do="resume")
        for process in _node_processes(node):
            process.kill(signal.SIGCONT)


def live_processes(node: NodeHome) -> list[tuple[str, Process]]:
    """Return (program, process) for each recorded process of a node that is alive."""
    return [(r["program"], p) for r, p in _records(node) if p.alive()]


def start_daemon(node: NodeHome, daemon: str, command: Sequence[str], *, parks: bool = True) -> Process:
    """Start a node's daemon. With the dlm driver, ocfs2_controld gets a descriptor store unless `parks` is false.

    Raises:
        SandboxError: it could not be started.
    """
    log, record = node.log / f"{daemon}.jsonl", node.processes / f"{daemon}.json"
    if not (parks and daemon == "ocfs2_controld" and node.has_dlm()):
        return spawn(command, log, record, config=node.config)
    parked = _stored_descriptors(node)
    try:
        names = ":".join(name for name, _ in parked)
        variables = (f"NOTIFY_SOCKET={node.store}", f"LISTEN_FDS={len(parked)}", f"LISTEN_FDNAMES={names}")
        managed = ("env", *variables, "/bin/sh", "-c", 'export LISTEN_PID=$$; exec "$@"', "sh", *command)
        return spawn(managed, log, record, config=node.config, handed=[descriptor for _, descriptor in parked])
    finally:
        for _, descriptor in parked:
            os.close(descriptor)


def _stored_descriptors(node: NodeHome) -> list[tuple[str, int]]:
    """Return the descriptors in the node's store, starting the store if it is not running."""
    record = node.processes / "store.json"
    try:
        if (running := read_record(record)) is not None and running.alive():
            return store.fetch(str(node.store), TIMEOUT)
        node.store.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sock.bind(str(node.store))
            command = (sys.executable, "-I", "-S", store.__file__)
            spawn(command, node.log / "store.jsonl", record, config=node.config, handed=[sock.fileno()])
    except OSError as error:
        raise SandboxError(
            f"the descriptor store of {node.name} cannot be used ({error}); if the node is paused, resume it"
        ) from error
    return []


def spawn(
    command: Sequence[str], log: Path, record: Path, *, config: Path | None = None, handed: Sequence[int] = ()
) -> Process:
    """Start a process in its own session, and record it before it does anything.

    Args:
        command: its command line; the program is looked up in PATH.
        log: file that its output is appended to.
        record: path of its process record.
        config: exported in the environment, so that the tools it starts find the same configuration.
        handed: descriptors to pass to it, as numbers 3, 4 and so on.

    Raises:
        SandboxError: it could not be started.
    """
    environ = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, (str(_SOURCE), os.environ.get("PYTHONPATH"))))}
    if config is not None:
        environ["OCFS2_CONTROLD_CONFIG"] = str(config)
    log.parent.mkdir(parents=True, exist_ok=True)
    read, write = os.pipe()
    copies: list[int] = []
    try:
        # Duplicate them above the target numbers, so that dup2 overwrites none that is still needed.
        copies.extend(fcntl.fcntl(each, fcntl.F_DUPFD_CLOEXEC, store.FIRST_DESCRIPTOR + len(handed)) for each in handed)
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
        actions = (
            (os.POSIX_SPAWN_DUP2, read, 0),
            (os.POSIX_SPAWN_OPEN, 1, str(log), flags, 0o600),
            (os.POSIX_SPAWN_DUP2, 1, 2),
            *((os.POSIX_SPAWN_DUP2, copy, number) for number, copy in enumerate(copies, store.FIRST_DESCRIPTOR)),
        )
        shell = ("/bin/sh", "-c", _WHEN_RECORDED, "sh", *command)
        ignored = (signal.SIGPIPE, signal.SIGXFSZ)  # Python ignores them, and the child would inherit that
        pid = os.posix_spawn("/bin/sh", shell, environ, file_actions=actions, setsid=True, setsigdef=ignored)
        process = Process.of(pid)
        if process is None:
            raise SandboxError(f"{command[0]} exited before it could be recorded; see {log}")
        write_record(record, process, record.stem, session=True)
        os.write(write, b"go\n")
    except OSError as error:
        raise SandboxError(f"cannot start {' '.join(command)}: {error.strerror}") from error
    finally:
        for descriptor in (read, write, *copies):
            os.close(descriptor)
    return process


def end(processes: Iterable[Process]) -> None:
    """Kill processes and wait until they are gone.

    Raises:
        SandboxError: a process did not exit in time.
    """
    left = list(processes)
    for process in left:
        process.kill()
    deadline = time.monotonic() + TIMEOUT
    while left := [p for p in left if p.alive()]:
        if time.monotonic() > deadline:
            raise SandboxError(
                f"{', '.join(str(p) for p in left)} did not die within {TIMEOUT:.0f} s of SIGKILL: the node must be"
                " assumed to be alive. Find out why (ps -o pid,stat,wchan), and try again"
            )
        time.sleep(POLL_SECONDS)


def _end(sandbox: Sandbox, node: NodeHome, unreceived: Iterable[str] = ()) -> str:
    """Power off a node and return the remark for `power_off`. The caller holds the power lock."""
    family = _freeze(node)  # from here on, no process of the node runs
    lived = node.mark.exists() or bool(family)
    remark = _ask_hub(sandbox, "power_off", node=node.name, unreceived=list(unreceived)) if lived else ""
    while family:
        end(family)
        family = _node_processes(node)  # children forked while the node was being stopped
    if (node.root / "kernel" / "boot_id").exists():
        kernel.clear(node.root)
    if (node.root / "kernel" / "dlm").exists():
        DlmHome(node.root).clear()
    SandboxMounts(node.mounts).clear()
    SandboxRefs(node.root).clear()
    if lived:
        remark = _ask_hub(sandbox, "dead", node=node.name) or remark
    node.mark.unlink(missing_ok=True)
    for path in node.processes.glob("*.json"):
        if read_record(path) != Process.current():
            path.unlink()
    return remark


def _ask_hub(sandbox: Sandbox, op: str, **fields: object) -> str:
    try:
        ask(sandbox.hub, op, patience=2.0, **fields)
    except HubUnreachable as error:
        return f"but {error}"
    except HubError as error:
        return f"but the hub refused the change: {error}"
    return ""


def _freeze(node: NodeHome) -> set[Process]:
    """Send SIGSTOP to all processes of a node, including any forked meanwhile, and return them."""
    frozen: set[Process] = set()
    while new := _node_processes(node) - frozen:
        for process in new:
            process.kill(signal.SIGSTOP)
        frozen |= new
    return frozen


def _node_processes(node: NodeHome) -> set[Process]:
    """Return a node's live processes except the caller: recorded ones, their children, and its daemons' sessions."""
    found: set[Process] = set()
    sessions: set[int] = set()
    for record, root in _records(node):
        if root.alive():
            found.add(root)
            with contextlib.suppress(psutil.Error):
                found |= {p for c in psutil.Process(root.pid).children(recursive=True) if (p := Process.of(c.pid))}
        # A session id is not reused as a pid while any member of the session is alive.
        if record["session"] and Process.of(root.pid) in (None, root):
            sessions.add(root.pid)
    for pid in procfs.pids():
        with contextlib.suppress(OSError):
            if os.getsid(pid) in sessions and (process := Process.of(pid)):
                found.add(process)
    return found - {Process.current()}


def _records(node: NodeHome) -> list[tuple[Json, Process]]:
    result = []
    for path in sorted(node.processes.glob("*.json")):
        try:
            result.append(load_record(path))
        except FileNotFoundError:  # another command has just removed it, which it does only once the process is gone
            continue
        except RECORD_ERRORS as error:
            raise SandboxError(
                f"{path} does not identify its process, so node {node.name} cannot be verified to be off; find that"
                " process, kill it, and remove the file"
            ) from error
    return result
