"""Sends the logins that sessions.py decides on. Each is a child process, because libiscsi's calls block.

The CHAP secret goes from sysfs to that process's standard input, and nowhere else.
"""

import json
import random
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final, Protocol

from libo2cb.fence.scsi import iscsi_sessions, login_helper
from libo2cb.fence.scsi.sessions import OPEN_ISCSI, UNANSWERED_SECONDS
from protocol.reservations import Session

CONNECT_SECONDS: Final = 20.0
"""For the child to start and connect. Only the login itself has no limit."""
_LOGOUT_SECONDS: Final = 2.0


class Login:
    """One login, which begins at once.

    It goes on if its fence is given up. To end it would gain nothing, since the target would keep waiting, and keep all
    other logins waiting too. Meanwhile its connection is the only sign that the target has not restarted.

    Args:
        request: the arguments of `login_helper.log_in`; None only tests whether libiscsi is there.
        heard: is called in another thread, with the monotonic time of each such sign.

    Attributes:
        connected_at: the monotonic time at which it was sent; None if it was not.
        error: once it has ended, why it has failed; empty if it has succeeded.
    """

    def __init__(self, request: Mapping[str, object] | None, heard: Callable[[float], None] = lambda _: None) -> None:
        self.connected_at: float | None = None
        self.error = "its process has ended unexpectedly"
        self._heard = heard
        self._begun_at = time.monotonic()
        self._ended_at: float | None = None
        self._ended = threading.Event()
        self._process: subprocess.Popen[bytes] | None = None
        try:
            threading.Thread(target=self._run, args=(request,), name="iSCSI login", daemon=True).start()
        except RuntimeError:
            self._end("no thread can be started")

    @property
    def is_unanswered(self) -> bool:
        """Whether the target has kept it waiting for longer than a refusal takes."""
        now = self._ended_at or time.monotonic()
        return self.connected_at is not None and now - self.connected_at >= UNANSWERED_SECONDS

    def wait(self, seconds: float) -> bool:
        """Wait for its end, and return whether that has come."""
        if self.connected_at is None and time.monotonic() - self._begun_at > CONNECT_SECONDS:
            if self._process:
                self._process.kill()
            self._end(f"it has not connected within {CONNECT_SECONDS:g} s")
        return self._ended.wait(seconds)

    def _end(self, error: str) -> None:
        if not self._ended.is_set():
            self.error, self._ended_at = error, time.monotonic()
            self._ended.set()

    def _run(self, request: Mapping[str, object] | None) -> None:
        command, pipe = (sys.executable, "-I", "-S", login_helper.__file__), subprocess.PIPE
        try:
            # Variables in the environment would change libiscsi's time-outs, and make it log.
            with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, env={}) as process:  # noqa: S603 (ours)
                self._process = process
                assert process.stdin and process.stdout  # noqa: S101, PT018 (for the type checker)
                process.stdin.write(json.dumps(request).encode())
                process.stdin.close()
                self._follow(process.stdout)
                with suppress(subprocess.TimeoutExpired):
                    process.wait(_LOGOUT_SECONDS)
                process.kill()
        except OSError as error:
            self._end(f"its process cannot be run: {error}")
        finally:
            self._end(self.error)

    def _follow(self, lines: Iterable[bytes]) -> None:
        for line in lines:
            event, _, detail = line.decode(errors="replace").strip().partition(" ")
            if event == login_helper.CONNECTED:
                self.connected_at = time.monotonic()
            elif event == login_helper.HEARD:
                self._heard(float(detail))
            elif event in {login_helper.DONE, login_helper.FAILED}:
                self._end("" if event == login_helper.DONE else detail or "libiscsi names no cause")
                return


class Watcher(Protocol):
    """Hears of a fence's logins. Any thread may call it, and the times are monotonic."""

    def begins(self, node: int, sessions: frozenset[Session]) -> None:
        """A login for one of these sessions follows. If this daemon ends before `ends`, it counts as unanswered."""

    def ends(self, node: int) -> None:
        """That login has ended, or has been reported as unanswered."""

    def sent(self, session: Session, login: Login) -> None:
        """This login is under way, and may outlast its fence."""

    def unanswered(self, node: int, sessions: frozenset[Session], since: float) -> None:
        """The target may hold a write of this node, so each of these sessions needs a login that succeeds."""

    def answered(self, node: int, ended: frozenset[Session]) -> None:
        """A login has succeeded. So far this fence has ended these sessions."""

    def heard(self, disks: frozenset[str], at: float) -> None:
        """The target of the disks with these identifiers was still running then, without a restart since the login."""


def why_unavailable() -> str:
    """Why this node can send no login; empty if it can. Blocks."""
    login = Login(None)
    while not login.wait(1.0):
        pass
    return login.error


def begin(theirs: Session, watcher: Watcher) -> Login | None:
    """Log in beside one of this node's own sessions, at its portal and with its secret; None if there is none."""
    wanted = (theirs.target, theirs.group, theirs.user)
    found = iscsi_sessions.find()
    beside = [path for own, path in found.items() if (own.target, own.group, own.user) == wanted]
    # A waiting login keeps our own sessions from coming back, so one that is down may still name a good portal.
    working = [path for path in beside if iscsi_sessions.is_logged_in(path)]
    if not beside:
        return None
    ours = random.choice(working or beside)  # noqa: S311 (so that no dead portal gets every attempt)
    if not (portal := iscsi_sessions.portal(ours)):
        return None
    at_that_portal = (path for path in found.values() if iscsi_sessions.portal(path) == portal)
    behind = frozenset[str]().union(*map(iscsi_sessions.identities, at_that_portal))
    request = {
        "portal": portal,
        "target": theirs.target,
        "initiator": theirs.initiator,
        "oui": OPEN_ISCSI,
        "qualifier": theirs.number,
        "user": iscsi_sessions.text(ours, "username"),
        "secret": iscsi_sessions.text(ours, "password"),
    }
    login = Login(request, lambda at: watcher.heard(behind, at))
    watcher.sent(theirs, login)
    return login
