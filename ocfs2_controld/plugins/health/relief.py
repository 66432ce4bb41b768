"""Drops this node's caches and slows the kernel's search, as last_step.py decides.

A drop reaches every filesystem, so it can hang on another volume that is frozen, or on a dead share. A thread of ours
that waits there would keep the daemon from exiting, so a child process makes the drop.
"""

import math
import os
import time
from asyncio import Task
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.events import Event, log
from libo2cb.kernel.dlm import recoverd
from libo2cb.programs import start_alone
from libo2cb.status.schema import CacheDrop
from libo2cb.threads import in_thread
from libo2cb.wording import os_error_text
from ocfs2_controld.core.plugin import PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.health.last_step import Drop, LastStep, next_drop, slows_search

PEER_DROP_SECONDS: Final = 6.0
"""For how long another node's word counts that it is dropping its caches. It repeats that with each sample."""


class Relief:
    """Shortens the long last steps of this node's lockspaces. No method blocks.

    Args:
        root: the directory that has /proc.
    """

    def __init__(self, context: PluginContext, root: Path) -> None:
        self._context, self._proc = context, root / "proc"
        self._processors = os.cpu_count() or 1
        self._served: set[str] = set()
        self._dropping: Task[None] | None = None
        self._peer_drops_until = -math.inf
        self._last: tuple[float, CacheDrop] | None = None
        self._slowing: dict[int, Task[None]] = {}

    async def start(self) -> None:
        """Undo the slowing of an earlier daemon that was killed together with its children."""
        with suppress(OSError):
            await in_thread(partial(recoverd.restore_all, self._proc), "health")

    def update(self, state: State, steps: Sequence[LastStep], searching: Collection[int]) -> None:
        """Act on the present steps. `searching` are the pids of this node's recovery threads that compute."""
        self._served &= {step.lockspace for step in steps}
        if not self.is_dropping and (drop := next_drop(steps, self._served)):
            self._dropping = self._context.spawn(self._drop(drop, state))
        dropping = self.is_dropping or time.monotonic() < self._peer_drops_until
        is_slowed = slows_search(steps, state.engine.local, self._processors, dropping=dropping)
        slowed = set(searching) if is_slowed else set()
        for pid in self._slowing.keys() - slowed:
            self._slowing.pop(pid).cancel()
        for pid in slowed - self._slowing.keys():
            self._slowing[pid] = self._context.spawn(self._slow(pid))

    @property
    def is_dropping(self) -> bool:
        """Whether this node's drop is still running."""
        return self._dropping is not None and not self._dropping.done()

    def peer_is_dropping(self) -> None:
        """Keep the search slow for another node's drop, whose unlocks wait for this node's table too."""
        self._peer_drops_until = time.monotonic() + PEER_DROP_SECONDS

    def last_drop(self) -> CacheDrop | None:
        """Return the last drop of this daemon, for status."""
        if self._last is None:
            return None
        began, drop = self._last
        return drop.model_copy(update={"ago": time.monotonic() - began})

    async def _drop(self, drop: Drop, state: State) -> None:
        fs, node = drop.cause.lockspace, state.engine.name(drop.cause.node)
        fields = partial(log, fs=fs, label=state.local(fs).label or None, peer=node, pages=drop.pages)
        write, began = self._context.logger.write, time.monotonic()
        command = ("sh", "-c", f"echo {3 if drop.pages else 2}")
        try:
            child = await in_thread(partial(start_alone, command, self._proc / "sys/vm/drop_caches"), "drop caches")
            if child is None:  # the drop of an earlier daemon is still running; the next sample tries again
                return
            self._served |= drop.serves
            shown = CacheDrop(lockspace=fs, node=node, pages=drop.pages)
            self._last = began, shown
            cause = f"the last step of lock recovery on {node} takes long, and ends sooner without cached locks"
            write(fields(Event.CACHE_DROP_BEGUN, "warning", cause=cause))
            code = await in_thread(child.wait, "drop caches")
            failure = f"its process has ended with status {code}" if code else ""
        except OSError as error:
            self._served |= drop.serves
            failure = os_error_text(error)
        if failure:
            self._last = None
            cause = f"{failure}; to shorten the lock recovery, run `{command[-1]} >/proc/sys/vm/drop_caches`"
            write(fields(Event.CACHE_DROP_FAILED, "error", cause=cause))
        else:
            seconds = round(time.monotonic() - began, 2)
            self._last = began, shown.model_copy(update={"seconds": seconds})
            write(fields(Event.CACHE_DROPPED, seconds=seconds))

    async def _slow(self, pid: int) -> None:
        """Slow a thread until this task is cancelled, or the daemon ends."""
        try:
            theirs, ours = os.pipe()
            try:
                failure = await in_thread(partial(recoverd.slow_until_closed, pid, os.fdopen(theirs, "rb")), "slow")
            finally:
                os.close(ours)
        except OSError as error:
            failure = os_error_text(error)
        if failure:
            cause = f"dlm_recoverd (pid {pid}) cannot be slowed, so its lock recovery will take longer: {failure}"
            self._context.logger.write(log(Event.NOTE, "warning", cause=cause))
