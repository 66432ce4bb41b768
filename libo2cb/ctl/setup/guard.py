"""The one guard around every command that formats or initialises a disk.

Fencing and unfencing never come here: the lock is not granted while a fence is pending.
"""

import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import Final

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.setup import layers
from libo2cb.ctl.setup.changes import Command
from libo2cb.drivers import traits
from libo2cb.human import clean, listed
from libo2cb.kernel.dlm.user_lock import exclusive_lock
from libo2cb.status.redundancy import NodeState, node_states

LOCKSPACE: Final = "ocfs2_setup"
"""It has one lock for all disks, because the nodes may know one disk by different names."""
POLL_SECONDS: Final = 1.0
_RETRY_SECONDS: Final = 30.0
"""Each request for the lock joins its lockspace, which the kernels log. A format can take hours."""
_SIGNALS: Final = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM)


class Busy(Failure):
    """Another node holds the lock."""


def guarded(
    command: Command, path: str, require_blank: Callable[[], None], has_lock: Callable[[], bool] = lambda: True
) -> Command:
    """The command, made to run under the cluster's lock, and only if the disk is still blank by then.

    Args:
        path: the device that it writes to.
        require_blank: reads that device afresh, and raises Failure if it holds anything.
        has_lock: whether there is a cluster lock to take. It is called after the operator's answer.

    Raises:
        Failure: the device is outdated already.
    """
    layers.require_current(path)
    return replace(command, guard=partial(_alone_with, path, require_blank, has_lock))


def cluster_has_lock(config: Config) -> bool:
    """For a command that also has to work before the cluster does, as the setup of fencing has.

    While a node is unfenced or has no daemon, no node is granted the lock, and asking for it would fence that node.
    """
    facts = common.facts(config, common.REPORT_TIMEOUT)
    if (report := facts.ocfs2) is None or not traits(report.driver).lockspaces:
        return False
    if not report.engine.quorate or any(group.fs == LOCKSPACE and group.members for group in facts.groups):
        return True  # another node may hold it
    return {NodeState.UNCLEAN, NodeState.NO_DAEMON}.isdisjoint(node_states(facts).values()) and report.ready


def await_format(config: Config) -> bool:
    """Wait until no node is formatting a disk, and return whether one was. A signal ends the wait."""
    waited, retry = False, 0.0
    while members := _in_lockspace(config):
        # A holder that was killed stays in the lockspace, so only the lock itself tells.
        if time.monotonic() >= retry:
            if _is_free():
                break
            retry = time.monotonic() + _RETRY_SECONDS
        if not waited:
            common.print_result(clean(f"Waiting for {listed(members)} to finish a format. Ctrl-C gives up."))
        waited = True
        time.sleep(POLL_SECONDS)
    return waited


def _in_lockspace(config: Config) -> list[str]:
    group = common.facts(config, common.REPORT_TIMEOUT).group(LOCKSPACE)
    return [member.name for member in group.members] if group else []


def _is_free() -> bool:
    try:
        with _signals_deferred(), exclusive_lock(LOCKSPACE, "format"):
            return True
    except BlockingIOError:
        return False
    except OSError as error:
        why = f"cannot tell whether another node is formatting a disk: {error.strerror}"
        raise Failure(f"{why}; see why: ocfs2_ctl status") from None


@contextmanager
def _signals_deferred() -> Iterator[None]:
    """A process that dies within the lockspace leaves it behind. The mask covers only this thread."""
    received: list[int] = []
    with ExitStack() as undo:
        for number in _SIGNALS:
            undo.callback(signal.signal, number, signal.signal(number, lambda it, _: received.append(it)))
        undo.callback(signal.pthread_sigmask, signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS))
        try:
            yield
        finally:
            undo.close()
            for each in received:
                signal.raise_signal(each)


@contextmanager
def _alone_with(path: str, require_blank: Callable[[], None], has_lock: Callable[[], bool]) -> Iterator[list[int]]:
    """Keep other nodes from formatting, and only then look at the disk: of two nodes, the second finds it used."""
    with ExitStack() as held:
        # An interrupted mkfs leaves a disk that is neither blank nor a volume, and a killed holder its lockspace.
        for number in _SIGNALS:
            held.callback(signal.signal, number, signal.signal(number, signal.SIG_IGN))
        try:
            descriptors = [held.enter_context(exclusive_lock(LOCKSPACE, "format"))] if has_lock() else []
        except BlockingIOError:
            do = "run this again when that has finished, unless it is the same disk"
            raise Busy(f"{path} will not be formatted, because another node is formatting a disk: {do}") from None
        except OSError as error:
            why = f"the cluster lock cannot be taken: {error.strerror}"
            raise Failure(f"{path} will not be formatted, because {why}; see why: ocfs2_ctl status") from None
        layers.require_current(path)
        require_blank()
        yield descriptors
