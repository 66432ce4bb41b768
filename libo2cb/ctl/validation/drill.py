"""`ocfs2_ctl validate --crash`: this node writes, falls silent for corosync, and waits to be fenced.

Usually the fence ends this program, and drill_report.py takes over after the next boot.
"""

import asyncio
import os
import shutil
import signal
import sys
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.inquiry import peer_settings
from libo2cb.ctl.validation import drill_verdict, journal, records, silence
from libo2cb.ctl.validation.daemons import Daemons
from libo2cb.ctl.validation.drill_conditions import lockspace_for_drill
from libo2cb.ctl.validation.journal import Drill, Journal, Kind
from libo2cb.ctl.validation.output import Output
from libo2cb.engine.corosync.process import corosync_pid
from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import method_for
from libo2cb.fence.scsi import validated
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import clean, until
from libo2cb.kernel import safe_writes
from libo2cb.peer_check import RECONNECT
from libo2cb.status.check_line import CheckLine
from libo2cb.volumes import table
from libo2cb.wording import os_error_text
from protocol.validation import Account, Step

MARGIN_SECONDS: Final = 15.0


def run(config: Config, daemons: Daemons, argument: str, output: Output, *, sure: bool) -> Iterator[CheckLine]:
    """Run the drill. It returns, with a line on the result, only if no fence has ended this program.

    Raises:
        Failure: it is refused, cannot be set up, or is interrupted.
    """
    point, name = os.path.realpath(argument), daemons.name(daemons.engine.local)
    drill = _plan(config, daemons, point)
    _warn(name, drill)
    if not sure:
        _confirm(name)
        drill = _plan(config, daemons, point)  # anything may have been mounted or written while the question stood
    directory = validated.directory(config)
    mount = table.mounted().get(point)
    fstype = mount.fstype if mount else ""
    with_module = safe_writes.works(fstype)
    signal.signal(signal.SIGTSTP, signal.SIG_IGN)  # a suspended tracer would keep corosync stopped
    with ExitStack() as running:
        with ExitStack() as undo:
            with _failing_as(f"{directory} cannot be written"):
                notes = journal.Writer(directory, drill)
            undo.callback((directory / journal.FILE).unlink)
            undo.callback(shutil.rmtree, drill.scratch, ignore_errors=True)
            undo.callback(running.close)
            output.progress(f"writing to {drill.scratch}")
            with _failing_as(f"{drill.scratch} cannot be written"):
                records.prepare(drill, fstype, with_module=with_module)
                _have_it_watched(daemons, drill)
                notes.start_clock()
                running.enter_context(records.writing(drill, notes, fstype, with_module=with_module))
            with _failing_as("corosync cannot be stopped through ptrace"):
                released = running.enter_context(silence.stopped(corosync_pid(), drill.seconds))
            undo.pop_all()
        try:
            notes.note(Kind.SILENT)
            output.progress(f"{name} is silent, and waits up to {until(drill.seconds)} to be fenced")
            released.wait()
        except KeyboardInterrupt:
            raise Failure(f"interrupted, so corosync runs again on {name}; {drill_verdict.AFTERWARDS}") from None
        finally:
            with suppress(OSError):
                notes.note(Kind.RESUMED)
    yield drill_verdict.outlived(name, journal.read(directory) or Journal(drill, ()))


@contextmanager
def _failing_as(what: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Failure(f"the drill has not begun, and nobody is fenced: {what}: {os_error_text(error)}") from error


def _plan(config: Config, daemons: Daemons, point: str) -> Drill:
    facts, engine = common.facts(config, common.REPORT_TIMEOUT), daemons.engine
    lockspace = lockspace_for_drill(config, daemons, facts, point)
    context = FenceContext.of(config, engine.local, engine.nodes, daemons.members.members)
    method, delay = method_for(config.fencing, context), config.fencing.survivor_delay * engine.two_node
    delay += _longest_reconnect(config, daemons)
    try:
        seconds = engine.detection + delay + method.longest_attempt(context.local) + MARGIN_SECONDS
        may_survive = method.effect().askable
    except DeviceError as trouble:
        raise Failure(f"{trouble}; {trouble.do}") from trouble
    boot = facts.ocfs2.boot if facts.ocfs2 else ""
    return Drill(point, lockspace, uuid.uuid4().hex[:8], boot, seconds, may_survive)


def _longest_reconnect(config: Config, daemons: Daemons) -> float:
    """The time that another node may give this one to reconnect. It is the fencer's setting that counts."""
    peers = asyncio.run(peer_settings(config, daemons.engine, daemons.members.members))
    return max((float(settings.get(RECONNECT, 0)) for settings in peers.values()), default=config.timeouts.reconnect)


def _warn(name: str, drill: Drill) -> None:
    sys.stderr.write(
        clean(f"{name} will be fenced while it writes to {drill.mount_point}.") + "\n"
        "All its guests and programs will end, as in a power failure. If the fence does not work, the volume\n"
        "will be damaged. Power this node on again if it stays off, and then run: ocfs2_ctl validate\n"
    )


def _confirm(name: str) -> None:
    if not sys.stdin.isatty():
        raise Failure("cannot ask for confirmation: stdin is not a terminal. Use --yes-i-am-sure")
    sys.stderr.write("Type this node's name to go on: ")
    sys.stderr.flush()
    if sys.stdin.readline().rstrip("\n") != name:
        raise Failure(f"that is not {name}: nothing was done")


def _have_it_watched(daemons: Daemons, drill: Drill) -> None:
    """Announce the drill: the other daemons begin to time the fence, and this node's will fence nobody."""
    answers = daemons.ask_all(Step.WATCH, Account, drill.boot)
    if answers.keys() != set(daemons.members.members):
        raise Failure("the drill has not begun, because the membership has changed or a daemon does not answer")
