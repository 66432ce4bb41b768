"""`python -m libo2cb.tools.admitted`: waits until the cluster admits a mount. ocfs2-cluster.service runs it.

It sends a mount request for a volume that does not exist. Waiting for quorum would not be enough: if two nodes boot
and the third stays off, they have quorum, but the third must be fenced first, and only a request starts that fence.
"""

import argparse
import errno
import sys
import time
from collections.abc import Sequence
from functools import partial
from typing import Final

from libo2cb.client.join import begin_group_join
from libo2cb.client.report import server_uids
from libo2cb.command import common, helper
from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.errors import O2cbError
from libo2cb.tools.waiting import WaitDisplay
from protocol.client import NO_VOLUME

COMMAND: Final = "ocfs2-cluster"
USAGE: Final = f"usage: python -m libo2cb.tools.admitted [--config FILE]\n{helper.VERBOSE}"
PAUSE: Final = 1.0
"""Seconds between a refusal and the next request."""


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = common.Arguments(COMMAND)
    parser.add_argument("--config")
    parser.add_argument("-v", dest="verbose", action="store_true")
    return parser.parse_args(arguments)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    return helper.main(COMMAND, USAGE, _parse, _run, argv, failed=1, interrupted=("interrupted", 1))


def _run(options: argparse.Namespace) -> int:
    config = common.configuration(options.config)
    if not traits(config.kernel.driver).lockspaces:
        raise common.Failure(f"kernel.driver is {config.kernel.driver}; only the dlm driver admits mounts")
    reported = ""
    while why := _refusal(config):
        if why != reported:
            common.print_stderr(COMMAND, f"still waiting: {why}")
            reported = why
        time.sleep(PAUSE)
    return 0


def _refusal(config: Config) -> str:
    """Send one request and wait for the answer. Returns why it was refused, or ""."""
    cluster = common.cluster_here(config)
    if not cluster:
        return "the kernel has no cluster yet; see why: ocfs2_ctl status"
    waiting = WaitDisplay(COMMAND, f"cluster {cluster}", NO_VOLUME, partial(common.group_facts, config))
    device = config.sockets.run / COMMAND  # a MOUNT must name an existing file
    try:
        device.touch()
        clients, uids = config.sockets.clients, server_uids(config)
        join = begin_group_join(
            NO_VOLUME, cluster, str(device), COMMAND, socket_name=clients, trusted_uids=uids, waiting=waiting.tick
        )
        join.complete(errno.ECANCELED)
    except (O2cbError, FileNotFoundError) as error:
        return str(error)
    finally:
        waiting.done()
    return ""


if __name__ == "__main__":
    sys.exit(main())
