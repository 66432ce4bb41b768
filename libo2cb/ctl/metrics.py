"""`ocfs2_ctl metrics`, which usage/metrics.py describes."""

import argparse
import time
from pathlib import Path

from prometheus_client import CollectorRegistry, generate_latest, write_to_textfile

from libo2cb.command import common
from libo2cb.ctl.status import command as status
from libo2cb.status.metrics import StatusCollector


def run(options: argparse.Namespace) -> int:
    """Print or write the metrics."""
    registry = CollectorRegistry()
    # The search for waits walks the kernel's lock tables once. No metric needs a second walk that counts the locks.
    registry.register(StatusCollector(status.gatherer(options.config, count_locks=False)(), time.time()))
    if options.output is None:
        common.print_result(generate_latest(registry).decode().rstrip("\n"))
    else:
        _replace(Path(options.output), registry)
    return 0


def _replace(path: Path, registry: CollectorRegistry) -> None:
    if not path.parent.is_dir():
        raise common.Failure(f"{path.parent} does not exist: install node_exporter, or name its textfile directory")
    if path.is_symlink() or (path.exists() and not path.is_file()):
        raise common.Failure(f"{path} is not a regular file, so it is not replaced")
    try:
        write_to_textfile(str(path), registry)
    except OSError as error:
        raise common.Failure(f"cannot write {path}: {error.strerror}") from error
