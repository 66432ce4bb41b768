"""`ocfs2_ctl replace`, which usage/replace.py describes."""

import argparse

from libo2cb.choose import choose_setup
from libo2cb.client.report import Unanswered, ask, server_uids
from libo2cb.config import Config
from libo2cb.daemon import running_stack
from libo2cb.drivers import traits
from libo2cb.tools import common
from libo2cb.tools.common import O2CB, OCFS2, Failure
from libo2cb.tools.no_answer import explain
from protocol import client


def run(options: argparse.Namespace) -> int:
    """Ask the daemons to exit."""
    return replace(common.configuration(options.config), options.daemon)


def replace(config: Config, named: str) -> int:
    """Make the daemons exit and keep their kernel state. ocfs2_controld goes first, since it needs the other."""
    if conflict := running_stack.conflict(config):
        raise Failure(f"nothing was replaced, because no successor could start: {conflict}")
    needed = traits(running_stack.running(config).kernel.driver).daemons
    if named not in {"both", *needed}:
        raise Failure(f"kernel.driver is classic, where {named} is not needed: there is nothing to replace")
    daemons = needed if named == "both" else (named,)
    successor = choose_setup(config).successor
    sockets = {O2CB: config.sockets.ordering, OCFS2: config.sockets.clients}
    failed = []
    for daemon in daemons:
        try:
            answer = ask(daemon, sockets[daemon], server_uids(config), client.Replace())
        except Unanswered as silence:
            silent = explain(config, silence)
            failed.append(f"{daemon} does not answer: {silent.why}; {silent.do}")
            continue
        if answer.code:
            failed.append(f"{daemon} will not be replaced: {answer.text}")
        else:
            common.print_result(f"{daemon} is exiting; mounts are kept. {successor}")
    if failed:
        raise Failure("; ".join(failed))
    return 0
