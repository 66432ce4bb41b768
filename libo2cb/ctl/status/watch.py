"""`ocfs2_ctl status --watch`: redraws the status until Ctrl-C."""

import importlib.util
import os
import signal
import sys
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import TextIO

from libo2cb.command import common
from libo2cb.kernel.verbose import Scope, verbose
from libo2cb.status import screens

Screen = tuple[list[str], int]
"""The lines of one screen, and the exit code that goes with them."""


def watch(command: str, picture: Callable[[], Screen], every: float, stream: TextIO | None = None) -> int:
    """Show the status repeatedly until SIGINT, and return the last one's exit code.

    On a capable terminal, with the package rich, each screen replaces the previous one. Otherwise, and with -v, the
    screens are printed one after another, each under a timestamp.

    Args:
        command: the program's name, for the hint about rich.
        picture: produces one screen; it may be slow.
        every: seconds between two screens.
        stream: the output; stdout by default.
    """
    stream = sys.stdout if stream is None else stream
    terminal = screens.moves_cursor(os.environ, terminal=stream.isatty()) and not verbose(Scope.O2CB)
    colour = screens.wants_colour(os.environ, terminal=stream.isatty())
    if terminal and importlib.util.find_spec("rich") is not None:
        return _in_place(picture, every, stream, colour=colour)
    if terminal:
        common.print_stderr(
            command,
            "--watch draws in place with the Python package rich (pip install 'ocfs2-controld[watch]', or Debian's"
            " python3-rich); without it the output scrolls",
        )
    return _scrolling(picture, every, stream, colour=colour)


def _scrolling(picture: Callable[[], Screen], every: float, stream: TextIO, *, colour: bool) -> int:
    code = 0
    try:
        while True:
            lines, code = picture()
            now = datetime.now(UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
            stream.write("\n".join([f"-- {now}", *(screens.paint(lines) if colour else lines)]) + "\n")
            stream.flush()
            time.sleep(every)
    except KeyboardInterrupt:
        return code


def _in_place(picture: Callable[[], Screen], every: float, stream: TextIO, *, colour: bool) -> int:
    """Draw on the alternate screen with rich. The last status stays on the normal screen."""
    from rich.console import Console  # noqa: PLC0415 (only here: rich is an extra)
    from rich.live import Live  # noqa: PLC0415 (the same)
    from rich.text import Text  # noqa: PLC0415 (the same)

    def shown(lines: list[str]) -> Text:
        return Text.from_ansi("\n".join(screens.paint(lines) if colour else lines), no_wrap=True, overflow="ellipsis")

    console = Console(file=stream, highlight=False)
    lines, code = picture()
    # SIGWINCH is blocked and waited for, so a resize redraws at once but never interrupts a redraw.
    resized = {signal.SIGWINCH}
    before = signal.pthread_sigmask(signal.SIG_BLOCK, resized)
    try:
        with Live(shown(lines), console=console, screen=True, auto_refresh=False) as live:
            while True:
                due = time.monotonic() + every
                while (left := due - time.monotonic()) > 0 and signal.sigtimedwait(resized, left) is not None:
                    live.refresh()
                lines, code = picture()
                live.update(shown(lines), refresh=True)
    except KeyboardInterrupt:
        console.print(shown(lines))
        return code
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
