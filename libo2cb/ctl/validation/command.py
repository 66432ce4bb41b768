"""`ocfs2_ctl validate`, which usage/validate.py describes."""

import argparse
import asyncio
import os
from collections.abc import Iterator
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.inquiry import ask_engine
from libo2cb.ctl.validation import drill, drill_report, journal, suite
from libo2cb.ctl.validation.daemons import Daemons
from libo2cb.ctl.validation.output import LAST_DRILL, LAST_RESULT, Output
from libo2cb.drivers import traits
from libo2cb.fence.scsi import validated
from libo2cb.peer_check import answers_peer_check
from libo2cb.status.check_line import CheckLine

INTERRUPTED: Final = "interrupted; a node that was taking its turn finishes it by itself"


def run(options: argparse.Namespace) -> int:
    """Run the tests, begin a drill, or conclude one."""
    config = common.configuration(options.config)
    if not traits(config.kernel.driver).mount_groups:
        raise Failure("kernel.driver is classic, which has no ocfs2_controld and no fence devices: use ocfs2_ctl check")
    if not answers_peer_check(config):
        raise Failure("this is a sandbox, which has no hardware to validate: use ocfs2_ctl check")
    if not in_sandbox(config) and os.geteuid() != 0:
        raise Failure("only root can ask corosync and the other nodes: run this as root")
    asked = asyncio.run(ask_engine(config))
    if isinstance(asked, CheckLine):
        raise Failure(f"{asked.what}; {asked.do}")
    directory, output = validated.directory(config), Output(as_json=options.json, strict=options.strict)
    with Daemons.joined(config, *asked) as daemons, output:
        if options.crash:
            lines = drill.run(config, daemons, options.crash, output, sure=options.sure)
            return output.show(lines, directory / LAST_DRILL)
        if (pending := journal.read(directory)) and drill_report.is_mounted(config, pending.drill):
            return output.show(drill_report.conclude(directory, pending, daemons, output), directory / LAST_DRILL)
        return output.show(_tests(config, daemons, pending, output), directory / LAST_RESULT)


def _tests(config: Config, daemons: Daemons, pending: journal.Journal | None, output: Output) -> Iterator[CheckLine]:
    if pending:
        yield from drill_report.without_volume(validated.directory(config), pending, daemons)
    yield from suite.run(daemons, output)
