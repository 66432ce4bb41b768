"""Concludes a drill, usually after the next boot: asks the other nodes, checks the records, and cleans up."""

import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

from libo2cb.command import common
from libo2cb.config import Config
from libo2cb.ctl.validation import drill_verdict, journal, records
from libo2cb.ctl.validation.daemons import Daemons
from libo2cb.ctl.validation.drill_verdict import TOPIC
from libo2cb.ctl.validation.journal import Drill, Journal
from libo2cb.ctl.validation.output import Output
from libo2cb.status.check_line import CheckLine, note, skipped
from libo2cb.volumes import table
from libo2cb.volumes.fstab import CLUSTER_TYPES
from libo2cb.wording import os_error_text
from protocol.validation import Account, Step


def is_mounted(config: Config, drill: Drill) -> bool:
    """Whether the volume is in its place, and can be read without waiting for a recovery."""
    mount = table.mounted().get(drill.mount_point)
    group = common.group_facts(config, common.REPORT_TIMEOUT).group(drill.lockspace)
    return bool(mount and mount.fstype in CLUSTER_TYPES and group and group.here and group.state == "running")


def conclude(directory: Path, pending: Journal, daemons: Daemons, output: Output) -> Iterator[CheckLine]:
    """Judge the drill, remove its files, and return the lines of the result."""
    yield from _fence_lines(pending, daemons)
    output.progress(f"checking the records in {pending.drill.scratch}")
    yield drill_verdict.records_line(pending, records.lost(pending))
    try:
        shutil.rmtree(pending.drill.scratch)
    except FileNotFoundError:
        pass
    except OSError as error:
        what = f"{pending.drill.scratch} cannot be removed: {os_error_text(error)}"
        yield note(TOPIC, what, "stop the volume on all nodes and run ocfs2_ctl fsck, or format it anew")
    (directory / journal.FILE).unlink()


def without_volume(directory: Path, pending: Journal, daemons: Daemons) -> Iterator[CheckLine]:
    """The result of the drill as far as it is known while its volume is not mounted. It stays pending."""
    yield from _fence_lines(pending, daemons)
    what = f"the records are not checked, because their volume is not running at {pending.drill.mount_point}"
    file = shlex.quote(str(directory / journal.FILE))
    yield skipped(TOPIC, what, f"mount it, and run this again; or, if it was formatted anew: rm {file}")


def _fence_lines(pending: Journal, daemons: Daemons) -> Iterator[CheckLine]:
    answers = daemons.ask_all(Step.ACCOUNT, Account, pending.drill.boot)
    accounts = {daemons.name(node): account for node, account in answers.items()}
    return drill_verdict.fence_lines(daemons.name(daemons.engine.local), pending, accounts)
