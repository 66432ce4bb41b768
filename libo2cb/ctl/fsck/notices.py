"""Tells the daemons of all nodes that a volume is being checked, that its repair has begun, and that it is clean."""

import shlex
import time
import uuid
from collections.abc import Iterable
from contextlib import suppress

from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.fsck import daemons
from libo2cb.ctl.fsck.passes import say
from protocol.backing import difference
from protocol.damage import REPAIR, Damage, Place


class Notices:
    """What one `ocfs2_ctl fsck` tells them. In a setup whose daemons keep no records, it does nothing."""

    def __init__(self, config: Config, volume: Place) -> None:
        self._config, self._volume = config, volume
        self._is_heard = daemons.keep_records(config)
        self._repair: list[Damage] = []

    def check_begins(self) -> None:
        """From here on the daemons refuse a mount under any lock table. Raises Failure if one has just been made."""
        if self._is_heard and any(answer.mounted for answer in self._ask().answers.values()):
            raise Failure("a node has just mounted the volume: stop it there, and run this again")

    def check_has_ended(self) -> None:
        """Let a mount succeed at once. Otherwise the daemons would notice the end within a second."""
        if self._is_heard:
            with suppress(Failure):
                self._ask()

    def repair_begins(self) -> bool:
        """Have all nodes store a report that only a clean pass ends. Return whether it is new. Raises Failure."""
        if self._repair or not self._is_heard:
            return False
        it, node = self._volume, daemons.report(self._config).local_name or ""
        key, text = f"{REPAIR}{uuid.uuid4().hex}", "ocfs2_ctl fsck has begun a repair"
        report = Damage(key, it.lockspace, it.label, node, it.device, text, time.time(), it.backings, it.uuid)
        for line in daemons.unsaved(self._ask(begins=report)):
            say(line)
        self._repair = [report]
        return True

    def nothing_was_written(self) -> None:
        """Take that report back. Raises Failure."""
        self._ask(self._repair)
        self._repair = []

    def is_clean(self, reports: Iterable[Damage]) -> None:
        """End the volume's findings on all nodes. A copy has the name of its original, and proves nothing about it."""
        if not self._is_heard:
            return
        ended = []
        for it in reports:
            if other := difference(self._volume.backings, it.backings, self._config.cluster.same_disks):
                say(f"the finding stays: {it.node} has found the damage on {other.there}, and this is {other.here}")
            else:
                ended.append(it)
        try:
            replies = self._ask((*ended, *self._repair), is_clean=True)
        except Failure as failure:
            waive = shlex.join(("ocfs2_ctl", "waive", "volume_damaged", self._volume.lockspace))
            raise Failure(f"{failure}\na finding may have stayed; to end it without another check: {waive}") from None
        for line in daemons.unsaved(replies):
            say(line)
        if ended:
            say("the finding has ended")

    def _ask(self, ends: Iterable[Damage] = (), **more: object) -> daemons.Replies:
        return daemons.ask(self._config, self._volume.lockspace, ends, volume=self._volume, **more)
