"""`ocfs2_ctl fence test`, which usage/fence_test.py describes."""

import argparse
import asyncio
import socket
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config, Fencing, find_config
from libo2cb.ctl.check.fencing import check_device_test, check_typed_options
from libo2cb.ctl.check.output import print_lines
from libo2cb.ctl.inquiry import ask_engine
from libo2cb.ctl.operands import node_name
from libo2cb.drivers import traits
from libo2cb.engine.advice import IS_DISKLESS
from libo2cb.engine.port import EngineUp, Members
from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import METHODS, is_testable, method_for
from libo2cb.fence.secret_file import DeviceError, lines_with_comment
from libo2cb.fence.tester import SOCKET
from libo2cb.status.check_line import CheckLine, note
from libo2cb.status.schema import FenceTest
from protocol.frozen import replace


def run(options: argparse.Namespace) -> int:
    """Test the devices."""
    config = common.configuration(options.config)
    return try_devices(config, options.node or "", as_json=options.json, path=find_config(options.config))


def try_devices(config: Config, node: str, *, as_json: bool = False, path: Path | None = None) -> int:
    """Test the devices, and return the exit code.

    Args:
        node: whose devices; empty for those of all other nodes.
        as_json: print one JSON object instead of lines.
        path: the configuration's file, in which the options are compared with what the agents get.
    """
    require_devices(config)
    asked = asyncio.run(ask_engine(config))
    lines = device_lines(config, None if isinstance(asked, CheckLine) else asked, node)
    return print_lines(chain(check_typed_options(path) if path else (), lines), as_json=as_json)


def device_lines(config: Config, cluster: tuple[EngineUp, Members] | None, only: str = "") -> Iterator[CheckLine]:
    """A line for each device. If ocfs2_controld has a different result, it is made to test again, for status.

    Args:
        cluster: None while corosync is down; all configured devices are tested then.
        only: a node's name; empty for all other nodes.
    """
    names, context = config.fencing.named_nodes, FenceContext()
    if cluster is not None:
        engine, members = cluster
        context = FenceContext.of(config, engine.local, engine.nodes, members.members)
        context = replace(context, diskless=common.group_facts(config, common.REPORT_TIMEOUT).diskless)
        # This node's devices are tested by the others, but a missing one is reported here too.
        lacks = not method_for(config.fencing).covers(context.local)
        names = [n.name for n in engine.nodes if n.name != context.local or lacks]
        only = node_name(only, ((n.number, n.name) for n in engine.nodes))
    if only:
        names = [only]
    method = method_for(config.fencing, context)
    tests: list[FenceTest] = []
    for name in dict.fromkeys(names):
        found = method.test(name)
        tests += found
        yield from map(check_device_test, found)
    yield from _found_by_daemon(config)
    yield from comment_notes(config.fencing)
    if not tests:
        yield note("fencing", "there is no other node to fence" if cluster else "the nodes' names need corosync")
    if _daemon_differs(config, tests):
        with suppress(OSError), socket.socket(socket.AF_UNIX) as daemon:
            daemon.settimeout(config.fencing.timeout)
            daemon.connect(str(config.sockets.run / SOCKET))
            daemon.recv(1)
        if _daemon_differs(config, tests):
            do = "if controld.toml was changed since its start: ocfs2_ctl replace"
            yield note("fencing", "ocfs2_controld does not have these results", do)


def comment_notes(fencing: Fencing) -> Iterator[CheckLine]:
    """A note for each password that seems to be followed by a comment."""
    for path in dict.fromkeys(device.secrets for device in fencing.device if device.secrets):
        with suppress(DeviceError):  # the device's test tells of that
            for line in lines_with_comment(path):
                what = f"{path} line {line}: the # and what follows it are part of the value"
                yield note(
                    "fencing", what, "give a comment a line of its own; if it is intended, put the value in quotes"
                )


def _found_by_daemon(config: Config) -> Iterator[CheckLine]:
    """What only ocfs2_controld can know, for instance that another node has different disks or devices."""
    if report := common.group_facts(config, common.REPORT_TIMEOUT).ocfs2:
        yield from (check_device_test(test) for test in report.fencing.tests if test.node == report.local_name)


def _daemon_differs(config: Config, tests: list[FenceTest]) -> bool:
    report = common.group_facts(config, common.REPORT_TIMEOUT).ocfs2
    if report is None or not report.engine.up:
        return False
    ours = {(test.node, test.agent, test.ok) for test in tests if test.node != report.local_name}
    nodes = {node for node, _, _ in ours}
    return ours != {(test.node, test.agent, test.ok) for test in report.fencing.tests if test.node in nodes}


def require_devices(config: Config) -> None:
    """Raise Failure unless the configured method has devices."""
    if traits(config.kernel.driver).disk_heartbeat:
        raise Failure("kernel.driver is classic, which has no fence devices: a node fences itself by disk heartbeat")
    if config.node.diskless:
        raise Failure(f"{IS_DISKLESS}, so it uses no fence device: run this on another node")
    if not is_testable(config.fencing):
        kinds = " and ".join(f'"{kind}"' for kind, method in METHODS.items() if method.testable)
        raise Failure(f'fencing.kind is "{config.fencing.kind}", which has no fence devices; only {kinds} have')
