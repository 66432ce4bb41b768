"""Explains why a daemon does not answer, from its pid file and the record of its last exit."""

from libo2cb.choose import choose_setup
from libo2cb.client.report import START_IT, Unanswered
from libo2cb.config import Config
from libo2cb.daemon import last_exit, pidfile
from libo2cb.errors import O2cbError, ServiceUnavailable
from libo2cb.human import moment
from libo2cb.status.facts import NoAnswer


def explain(config: Config, silence: Unanswered) -> NoAnswer:
    """The cause and the remedy for a daemon that did not answer."""
    daemon, why = silence.daemon, silence.why
    if silence.do != START_IT:
        return NoAnswer(daemon, why, silence.do)
    start = f"start it: {choose_setup(config).start(daemon)}"
    if ended := _last_exit(config, daemon):
        return NoAnswer(daemon, f"it {ended}", f"fix that cause, then {start}")
    if last_exit.read(config.sockets.run, daemon) is not None:
        return NoAnswer(daemon, f"it was killed, or has crashed ({why})", start)
    if starting := pidfile.read(config.sockets.run / f"{daemon}.pid"):
        return NoAnswer(daemon, why, f"wait a moment: {starting} has just been started; if this lasts, see its log")
    return NoAnswer(daemon, why, start)


def describe_failure(config: Config, daemon: str, error: O2cbError) -> str:
    """The message for a failed request. If the daemon is not running, it includes why it exited."""
    ended = _last_exit(config, daemon) if isinstance(error, ServiceUnavailable) else ""
    return f"{error}, which {ended}" if ended else str(error)


def _last_exit(config: Config, daemon: str) -> str:
    """When and why the daemon last exited; empty unless it exited with an error."""
    end = last_exit.read(config.sockets.run, daemon)
    return f"exited at {moment(end.at, whole_seconds=True)}: {end.cause}" if end is not None and end.cause else ""
