"""`o2cb_sandbox`: a whole cluster on this machine, with the real daemons, without root."""

import argparse
import fcntl
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final, TextIO

from libo2cb.command_line import SubcommandParser, parse_arguments
from libo2cb.errors import O2cbError
from libo2cb.interpreter import why_unsuitable
from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox import arguments, first_steps, power
from libo2cb.sandbox.arguments import DAEMONS, HOME
from libo2cb.sandbox.engine.wire import Json
from libo2cb.sandbox.homes import (
    POLL_SECONDS,
    TIMEOUT,
    NodeSettings,
    Sandbox,
    SandboxError,
    power_lock,
    read_record,
    register_process,
    write_config,
)
from libo2cb.sandbox.hub_client import HubError, HubUnreachable, ask
from libo2cb.sandbox.kernel.dlm import programs
from libo2cb.sandbox.plan import Plan

STREAMS: Final = tuple(f"{daemon}{stream}" for daemon in DAEMONS for stream in ("", ".membership", ".channel"))
"""The event streams of a node that `hold` can delay."""
MAX_NODES: Final = 244
"""The number of addresses from 10.0.0.11 to 10.0.0.254."""


Daemons = Sequence[tuple[str, Sequence[str]]]
_SOCKETS: Final = {"o2cb_controld": "ordering.sock", "ocfs2_controld": "clients.sock"}
_LOG_TAIL: Final = 1 << 16


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command. Exit codes: 0 success, 1 refused or failed (the message says what to do), 2 usage error."""
    options = parse_arguments(_parser(), argv)
    if why := why_unsuitable():
        return _fail(why)
    try:
        sandbox = Sandbox(arguments.home(options.home, getattr(options, "directory", None)))
    except SandboxError as error:
        return _fail(str(error))
    try:
        code: int = options.run(sandbox, options)
    except (SandboxError, HubError) as error:
        return _fail(str(error))
    except O2cbError as error:
        return _fail(error.sentence())
    except OSError as error:
        return _fail(f"{error.filename or sandbox.root}: {error.strerror or error}")
    return code


def _fail(text: str) -> int:
    _print(f"o2cb_sandbox: {text}", sys.stderr)
    return 1


def _print(text: str, to: TextIO | None = None) -> None:
    stream = to or sys.stdout
    try:
        print(text, file=stream, flush=True)
    except BrokenPipeError:
        # This command has just powered off the reader. Redirect, so that the flush at exit does not fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def _parser() -> argparse.ArgumentParser:
    default = arguments.default_home()
    parser = SubcommandParser(prog="o2cb_sandbox", description=__doc__)
    parser.add_argument("--home", help=f"the sandbox's directory (default: ${HOME}, else {default})")
    words = parser.add_subparsers(metavar="COMMAND", required=True)

    def word(name: str, run: Callable[[Sandbox, argparse.Namespace], int], text: str) -> argparse.ArgumentParser:
        made = words.add_parser(name, help=text, description=text)
        made.set_defaults(run=run, word=name)
        return made

    up = word("up", _up, "create and start a cluster")
    arguments.add_up_arguments(up)
    word("down", _down, "power off all nodes and stop the simulated corosync")
    word("status", _status, "show the membership and each node's status").add_argument("--json", action="store_true")
    for name, run, text in (
        ("kill", _kill, "cut a node's power, and verify that it is off"),
        ("start", _start, "power a node on, or restart its daemons that have exited"),
        ("pause", _pause, "suspend a node"),
        ("resume", _resume, "resume a suspended node"),
    ):
        word(name, run, text).add_argument("node")
    start, kill = words.choices["start"], words.choices["kill"]
    start.add_argument("--address", type=arguments.address, help="its new address")
    for made in (up, start):  # for tests of this command: run other programs in place of the daemons
        # Keep --d as an abbreviation of this option; --driver would make it ambiguous.
        made.add_argument("--daemon", "--d", action="append", metavar="NAME=COMMAND", help=argparse.SUPPRESS)
    cut = word("cut", _cut, "partition the network: n1,n2|n3 (unnamed nodes form one more side)")
    cut.add_argument("groups")
    word("heal", _heal, "end the partition")
    readdress = word("readdress", _readdress, "give a node another address in the nodelist")
    readdress.add_argument("node")
    readdress.add_argument("address", type=arguments.address)
    engine = word("engine", _engine, "stop, kill, hang or restart a node's simulated corosync")
    engine.add_argument("node")
    engine.add_argument("do", choices=("stop", "kill", "hang", "resume", "start", "restart"))
    for made in (kill, cut, engine):
        text = "comma-separated nodes whose last messages the others never got"
        made.add_argument("--unreceived", type=arguments.names, default=(), metavar="NODES", help=text)
    shutdown = word(
        "ask-shutdown", _ask_shutdown, "ask a node's daemons whether corosync may shut down, and stop it if so"
    )
    shutdown.add_argument("node")
    shutdown.add_argument("--timeout", type=float, default=5.0, help="seconds after which no answer counts as a veto")
    order = word("order", _order, "deliver a node's events to one daemon before the other; - for no order")
    order.add_argument("node")
    order.add_argument("listeners", type=arguments.listeners, metavar="FIRST,SECOND")
    for name, text in (("hold", "delay the events for a daemon"), ("release", "deliver the delayed events")):
        hold = word(name, _hold, text)
        hold.add_argument("node")
        hold.add_argument("what", choices=STREAMS, metavar="WHAT", help=f"one of {', '.join(STREAMS)}")
    mount = word("mount", _mount, "mount a volume on a node")
    umount = word("umount", _umount, "unmount it")
    for made in (mount, umount):
        made.add_argument("node")
    mount.add_argument("device")
    for made in (mount, umount):
        made.add_argument("mount_point")
    for name, text in (("join", "with the dlm driver: join a lockspace on a node, as LVM does"), ("leave", "leave it")):
        made = word(name, _lockspace, text)
        made.add_argument("node")
        made.add_argument("lockspace")
    return parser


def _daemons(sandbox: Sandbox, name: str, options: argparse.Namespace) -> Daemons:
    config = str(sandbox.node(name).config)
    if options.daemon is None:
        return [(d, (sys.executable, "-m", d, "--config", config)) for d in DAEMONS]
    result = []
    for daemon in options.daemon:
        program, _, command = daemon.partition("=")
        result.append((program, [part.replace("{config}", config) for part in shlex.split(command)]))
    return result


def _up(sandbox: Sandbox, options: argparse.Namespace) -> int:
    if not 1 <= options.nodes <= MAX_NODES:
        raise SandboxError(f"a sandbox has 1 to {MAX_NODES} nodes, not {options.nodes}")
    plan = Plan.of(options.nodes, cluster=options.cluster, seed=options.seed, two_node=options.two_node)
    names = [n.name for n in plan.nodes]
    sandbox.check_room(names)
    try:
        ask(sandbox.hub, "status", patience=2.0)
    except HubUnreachable:
        pass
    else:
        raise SandboxError(f"{sandbox.root} is already up; stop it first with: o2cb_sandbox --home {sandbox.root} down")
    sandbox.root.mkdir(mode=0o700, parents=True, exist_ok=True)
    settings = NodeSettings(
        options.fencing, options.port, options.mount_timeout, options.grace, options.join_delay, options.driver
    )
    for name in names:
        write_config(sandbox, name, settings)
        arguments.check_written(sandbox.node(name).config)
        power.power_off(sandbox, name)  # clean up after an earlier sandbox in this directory
    plan.write(sandbox.plan)
    _start_hub(sandbox)
    for name in names:
        power.start(sandbox, name, _daemons(sandbox, name, options))
    _wait_for_daemons(sandbox, names, options)
    _print(f"up: {', '.join(names)} in {sandbox.root}")
    _print(first_steps.describe(sandbox, first_steps.make_volume(sandbox, options.cluster)))
    return 0


def _start_hub(sandbox: Sandbox) -> None:
    log = sandbox.root / "hub.log"
    command = (sys.executable, "-m", "libo2cb.sandbox.hub", "--home", str(sandbox.root))
    hub = power.spawn(command, log, sandbox.hub_record)
    deadline = time.monotonic() + 2 * TIMEOUT
    while True:
        try:
            ask(sandbox.hub, "status", patience=TIMEOUT)
        except HubUnreachable as error:
            if not hub.alive():
                last = log.read_text(errors="replace").strip().rpartition("\n")[2]
                raise SandboxError(f"the hub did not start: {last or f'see {log}'}") from error
            if time.monotonic() > deadline:
                power.end([hub])
                raise SandboxError(f"the hub did not answer within {2 * TIMEOUT:.0f} s; see {log}") from error
            time.sleep(POLL_SECONDS)
        else:
            return


def _down(sandbox: Sandbox, _: argparse.Namespace) -> int:
    if not sandbox.plan.exists() and not sandbox.hub_record.exists():
        _print(f"nothing is up: {sandbox.root} contains no sandbox")
        return 0
    for config in sorted(sandbox.root.glob("*/config/controld.toml")):
        power.power_off(sandbox, config.parent.parent.name)
    hub = read_record(sandbox.hub_record)
    try:
        ask(sandbox.hub, "quit", patience=TIMEOUT)
    except HubUnreachable:
        pass
    else:
        _await_end(hub)
    if hub is not None:
        power.end([hub])
        sandbox.hub_record.unlink(missing_ok=True)
    _print(f"down: {sandbox.root}")
    return 0


def _await_end(hub: Process | None) -> None:
    deadline = time.monotonic() + TIMEOUT
    while hub is not None and hub.alive() and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)


def _status(sandbox: Sandbox, options: argparse.Namespace) -> int:
    answer = ask(sandbox.hub, "status")
    for node in answer["nodes"]:
        home = sandbox.node(node["name"])
        node["power"] = "on" if home.mark.exists() else "off"
        node["processes"] = [(program, p.pid) for program, p in power.live_processes(home)]
    if options.json:
        _print(json.dumps({"home": str(sandbox.root), **answer}, indent=1))
        return 0
    on = [n for n in answer["nodes"] if n["power"] == "on"]
    _print(f"UP  {sandbox.root}, {len(on)} of {len(answer['nodes'])} nodes on")
    rows: list[tuple[str, ...]] = [
        ("NODE", "ADDRESS", "POWER", "ENGINE", "RING", "QUORATE", "MEMBERS", "PROCESSES", "FORCED")
    ]
    rows += [_row(n) for n in answer["nodes"]]
    widths = [max(len(r[i]) for r in rows) for i in range(len(rows[0]))]
    for row in rows:
        _print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())
    if find_spec("libo2cb.ctl.hb_ctl") is not None:
        for node in on:
            _print(f"\n{node['name']}: ocfs2_ctl status")
            _tool(sandbox, node["name"], "ctl.hb_ctl", ["-I"])
    return 0


def _row(node: Json) -> tuple[str, ...]:
    forced = [f"order {','.join(node['order'])}"] if node["order"] else []
    forced += [f"hold {h}" for h in node["holds"]]
    return (
        node["name"],
        node["address"],
        node["power"],
        node["engine"],
        node["ring"] or "-",
        "yes" if node["quorate"] else "no",
        " ".join(str(m) for m in node["members"]) or "-",
        " ".join(f"{program}:{pid}" for program, pid in node["processes"]) or "-",
        "; ".join(forced) or "-",
    )


def _kill(sandbox: Sandbox, options: argparse.Namespace) -> int:
    was_on, remark = power.power_off(sandbox, options.node, options.unreceived)
    sentence = f"{options.node} is off{('' if was_on else ' already')}: verified, none of its processes is running"
    _print(f"{sentence}; {remark}" if remark else sentence)
    return 0


def _start(sandbox: Sandbox, options: argparse.Namespace) -> int:
    daemons = _daemons(sandbox, sandbox.existing(options.node).name, options)
    if options.daemon is None:
        _wait_for_exits(sandbox, options.node)
    again = [] if options.address else power.start_again(sandbox, options.node, daemons)
    if again:
        _print(f"{options.node} was already on; restarted: {', '.join(again)}")
    else:
        boot = power.start(sandbox, options.node, daemons, options.address)
        _print(f"{options.node} is on, boot {boot}")
    _wait_for_daemons(sandbox, (options.node,), options)
    return 0


def _wait_for_exits(sandbox: Sandbox, name: str) -> None:
    """Wait for the daemons that are exiting, as after `ocfs2_ctl replace`. They would pass for running ones."""
    node, deadline = sandbox.node(name), time.monotonic() + 4 * TIMEOUT
    for daemon, process in power.live_processes(node):
        log = node.log / f"{daemon}.jsonl"
        if daemon in _SOCKETS:
            while process.alive() and _has_logged_exit(log):
                if time.monotonic() > deadline:
                    raise SandboxError(f"{daemon} on {name} is still exiting; see {log}")
                time.sleep(POLL_SECONDS)


def _has_logged_exit(log: Path) -> bool:
    """Whether the last run in this log has announced its exit."""
    with suppress(OSError), log.open("rb") as file:
        file.seek(max(0, log.stat().st_size - _LOG_TAIL))
        return re.findall(rb'"event": ?"(starting|exiting|replaced)"', file.read())[-1:] not in ([], [b"starting"])
    return False


def _wait_for_daemons(sandbox: Sandbox, names: Iterable[str], options: argparse.Namespace) -> None:
    """Wait until these nodes' daemons accept connections, so that a mount right after `up` works."""
    if options.daemon is not None:
        return
    deadline = time.monotonic() + 4 * TIMEOUT
    for name in names:
        node = sandbox.node(name)
        for daemon, path in ((d, node.root / "run" / s) for d, s in _SOCKETS.items()):
            while not _answers(path):
                if daemon not in {program for program, _ in power.live_processes(node)}:
                    raise SandboxError(f"{daemon} on {name} has exited; see {node.log / daemon}.jsonl")
                if time.monotonic() > deadline:
                    raise SandboxError(f"{daemon} on {name} does not answer yet; see {node.log / daemon}.jsonl")
                time.sleep(POLL_SECONDS)


def _answers(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as sock:
        sock.settimeout(TIMEOUT)
        try:
            sock.connect(str(path))
        except OSError:
            return False
    return True


def _pause(sandbox: Sandbox, options: argparse.Namespace) -> int:
    power.pause(sandbox, options.node)
    return 0


def _resume(sandbox: Sandbox, options: argparse.Namespace) -> int:
    power.resume(sandbox, options.node)
    return 0


def _cut(sandbox: Sandbox, options: argparse.Namespace) -> int:
    groups = [arguments.names(g) for g in options.groups.split("|")]
    if not all(groups):
        raise SandboxError(f'"{options.groups}" has an empty side; write for example: o2cb_sandbox cut "n1,n2|n3"')
    ask(sandbox.hub, "cut", groups=groups, unreceived=options.unreceived)
    return 0


def _heal(sandbox: Sandbox, _: argparse.Namespace) -> int:
    ask(sandbox.hub, "heal")
    return 0


def _readdress(sandbox: Sandbox, options: argparse.Namespace) -> int:
    ask(sandbox.hub, "readdress", node=options.node, address=options.address)
    return 0


def _engine(sandbox: Sandbox, options: argparse.Namespace) -> int:
    node = sandbox.existing(options.node)
    with power_lock(node, fcntl.LOCK_SH):
        if not node.mark.exists():
            raise SandboxError(f"node {node.name} is off; power it on with: o2cb_sandbox start {node.name}")
        ask(sandbox.hub, "engine", node=options.node, do=options.do, unreceived=options.unreceived)
    return 0


def _ask_shutdown(sandbox: Sandbox, options: argparse.Namespace) -> int:
    patience = options.timeout + TIMEOUT
    answer = ask(sandbox.hub, "ask_shutdown", patience=patience, node=options.node, timeout=options.timeout)
    if answer["allowed"]:
        _print(f"allowed: corosync on {options.node} has stopped")
        return 0
    why = "; ".join(f"{listener}: {reason}" for listener, reason in answer["vetoes"])
    return _fail(f"corosync on {options.node} keeps running, because a daemon refused: {why}")


def _order(sandbox: Sandbox, options: argparse.Namespace) -> int:
    ask(sandbox.hub, "order", node=options.node, listeners=options.listeners)
    return 0


def _hold(sandbox: Sandbox, options: argparse.Namespace) -> int:
    ask(sandbox.hub, options.word, node=options.node, what=options.what)
    return 0


def _mount(sandbox: Sandbox, options: argparse.Namespace) -> int:
    return _tool(sandbox, options.node, "tools.mount", [options.device, options.mount_point])


def _umount(sandbox: Sandbox, options: argparse.Namespace) -> int:
    return _tool(sandbox, options.node, "tools.umount", [options.mount_point])


def _lockspace(sandbox: Sandbox, options: argparse.Namespace) -> int:
    node, name = sandbox.existing(options.node), options.lockspace
    if not node.has_dlm():
        raise SandboxError("this sandbox has no lockspaces; create one that does with: o2cb_sandbox up --driver dlm")
    register_process(node.root, options.word)
    programs.by_hand(node.root, options.word, name)
    return 0


def _tool(sandbox: Sandbox, name: str, tool: str, arguments: Sequence[str]) -> int:
    """Run one of our tools as if on that node, and return its exit code."""
    config = sandbox.existing(name).config
    command = [sys.executable, "-m", f"libo2cb.{tool}", "--config", str(config), *arguments]
    return subprocess.run(command, check=False).returncode  # noqa: S603 (our own tool)


if __name__ == "__main__":
    sys.exit(main())
