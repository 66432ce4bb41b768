"""`ocfs2_ctl history`, which usage/history.py describes."""

import argparse
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.command import common
from libo2cb.config import ConfigError
from libo2cb.ctl.history import logs, svg, text
from libo2cb.ctl.history.incidents import EVENTS, incidents
from libo2cb.drivers import traits
from libo2cb.files import naming
from libo2cb.human import DAY
from libo2cb.kernel.disks.labels import labels

_CLASSIC: Final = "kernel.driver is classic, where the kernel alone recovers a failed node: see journalctl -k"


def run(options: argparse.Namespace) -> int:
    """Print the incidents."""
    since: float | None = options.since
    paths = list(map(Path, options.logs)) or _sandbox_logs(options.config)
    try:
        # An incident that ends after --since may have begun well before it.
        entries = logs.read(paths, EVENTS, None if since is None else since - DAY)
    except logs.LogError as error:
        raise common.Failure(_CLASSIC if not paths and _is_classic(options.config) else str(error)) from error
    found = [each for each in incidents(entries, labels(), time.time()) if since is None or each.end >= since]
    found = found[-options.last :] if options.last else found
    if options.svg:
        _draw(Path(options.svg), svg.draw(found))
    if options.json:
        common.print_result(text.document(found))
    else:
        begin = max(since or 0, entries[0].time if entries else 0)
        period = f" since {text.local_time(begin)}" if begin else ""
        common.print_result("\n".join(text.lines(found)) or f"No failures in the logs{period}.")
    return 0


def _sandbox_logs(option: str | None) -> list[Path]:
    """A sandbox's node logs to files of its own. Without a usable configuration, the journal is read."""
    try:
        home = common.sandbox_home(common.public_configuration(option))
    except ConfigError:
        return []
    return [home / "log"] if home else []


def _is_classic(option: str | None) -> bool:
    with suppress(ConfigError):
        return traits(common.public_configuration(option).kernel.driver).disk_heartbeat
    return False


def _draw(path: Path, picture: str) -> None:
    # In `--svg n1.log n2.log` the picture's name was forgotten.
    if path.suffix.lower() != ".svg" and path.is_file() and path.stat().st_size:
        raise common.Failure(f"{path} exists and is not named *.svg, so it is not overwritten: choose another name")
    with naming(path):
        path.write_text(picture, "utf-8")
