"""`ocfs2_ctl replace`, which usage/replace.py describes."""

import argparse
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from libo2cb import systemd
from libo2cb.choose import choose_setup, in_sandbox
from libo2cb.client.report import Unanswered, ask, server_uids
from libo2cb.command import common
from libo2cb.command.common import O2CB, Failure
from libo2cb.command.no_answer import explain
from libo2cb.config import Config
from libo2cb.ctl import services
from libo2cb.daemon import running_stack
from libo2cb.drivers import traits
from libo2cb.human import clean
from libo2cb.status.facts import NoAnswer
from libo2cb.status.schema import O2cbReport, Ocfs2Report
from protocol import client

SUCCESSOR_SECONDS: Final = 120.0
READY_SECONDS: Final = 10.0
"""How long successors that answer get to become ready. Other nodes can delay that, so it is no failure."""
POLL_SECONDS: Final = 0.25


def run(options: argparse.Namespace) -> int:
    """Ask the daemons to exit, and wait for their successors."""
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
    failed, awaited = [], {}
    for daemon in daemons:
        try:
            supervised, answer = _ask_to_exit(config, daemon)
        except Unanswered as silence:
            silent = explain(config, silence)
            failed.append(f"{daemon} does not answer: {silent.why}; {silent.do}")
            continue
        if answer.code:
            failed.append(f"{daemon} will not be replaced: {answer.text}")
        elif supervised:
            awaited[daemon] = supervised
            common.print_result(f"{daemon} is exiting; mounts are kept. Waiting for its successor.")
        else:
            common.print_result(f"{daemon} is exiting; mounts are kept. {successor}")
    failed += _await_successors(config, awaited)
    if failed:
        raise Failure("; ".join(failed))
    return 0


def _ask_to_exit(config: Config, daemon: str) -> tuple[str, client.Status]:
    """Return `_supervised_run` and the answer.

    After an unmount, a daemon may be restarting for its move to a new id. One that systemd is restarting gets time to
    come back, and then to reach its engine.

    Raises:
        Unanswered: it is silent, and systemd is not about to bring it back.
    """
    socket = config.sockets.ordering if daemon == O2CB else config.sockets.clients
    if in_sandbox(config):
        return "", ask(daemon, socket, server_uids(config), client.Replace())
    deadline, wait_until = time.monotonic() + SUCCESSOR_SECONDS, 0.0
    while True:
        report, now = _report(config, daemon), time.monotonic()
        if isinstance(report, NoAnswer) and services.is_restarting(services.read(), daemon):
            wait_until = now + READY_SECONDS
        is_up = not isinstance(report, NoAnswer) and report.engine.up
        if is_up or now >= min(wait_until, deadline):
            supervised = _supervised_run(daemon, report)
            try:
                return supervised, ask(daemon, socket, server_uids(config), client.Replace())
            except Unanswered:
                if time.monotonic() >= deadline or not services.is_restarting(services.read(), daemon):
                    raise
        time.sleep(POLL_SECONDS)


def _report(config: Config, daemon: str) -> O2cbReport | Ocfs2Report | NoAnswer:
    if daemon == O2CB:
        return common.ask_for(O2cbReport, config, common.REPORT_TIMEOUT)
    return common.ask_for(Ocfs2Report, config, common.REPORT_TIMEOUT)


def _supervised_run(daemon: str, report: O2cbReport | Ocfs2Report | NoAnswer) -> str:
    """The id of a daemon's run, if systemd will start a successor at once; otherwise empty.

    Without an engine o2cb_controld does not become ready, and systemd holds the other daemon back for it.
    """
    if isinstance(report, NoAnswer) or not report.engine.up:
        return ""
    with suppress(OSError):
        return report.incarnation if systemd.unit_property(daemon, "MainPID") == str(report.pid) else ""
    return ""


def _await_successors(config: Config, runs: Mapping[str, str]) -> Iterator[str]:
    """Wait until another run of each daemon answers. Yields the cause for each that does not in time."""
    incomplete_at = begun = time.monotonic()
    while True:
        reports, now = {daemon: _report(config, daemon) for daemon in runs}, time.monotonic()
        new = {d: it for d, it in reports.items() if not isinstance(it, NoAnswer) and it.incarnation != runs[d]}
        if len(new) < len(runs):
            incomplete_at = now
        elif all(map(_is_settled, new.values())) or now >= incomplete_at + READY_SECONDS:
            break
        if now >= begun + SUCCESSOR_SECONDS:
            break
        time.sleep(POLL_SECONDS)
    for daemon, report in reports.items():
        if daemon in new:
            unready = "" if new[daemon].ready else f", and is not ready yet: {new[daemon].reason}"
            common.print_result(clean(f"{daemon} answers again{unready}"))
        else:
            why = f"{report.why}; {report.do}" if isinstance(report, NoAnswer) else "the old one has not exited"
            yield f"no new {daemon} answers after {SUCCESSOR_SECONDS:g} s (journalctl -u {daemon}): {why}"


def _is_settled(report: O2cbReport | Ocfs2Report) -> bool:
    """Whether status would no longer show the restart. Without quorum that is not awaited."""
    if report.engine.ring is not None and not report.engine.quorate:
        return True
    return report.ready and (isinstance(report, O2cbReport) or (report.o2cb and report.barred is None))
