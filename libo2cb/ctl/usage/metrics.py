"""Print this node's status as Prometheus metrics.

With -o, replace a file atomically, for node_exporter's textfile collector. The
package's ocfs2-metrics.timer does that every 30 seconds once you enable it.

Exit status: 0 whatever the cluster's state is. A daemon that does not answer
shows as ocfs2_daemon_up 0.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import nonempty

EXAMPLES: Final = """\
ocfs2_ctl metrics
ocfs2_ctl metrics -o /var/lib/prometheus/node-exporter/ocfs2.prom"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("-o", "--output", metavar="FILE", type=nonempty, help="replace this file instead of printing")
