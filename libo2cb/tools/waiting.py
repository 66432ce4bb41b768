"""Shows what a mount is waiting for: redrawn in place on a terminal, otherwise one line every ten seconds."""

import os
import shutil
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TextIO

from libo2cb.human import clean
from libo2cb.kernel.verbose import Scope, verbose
from libo2cb.status import screens
from libo2cb.status.facts import Facts

INTERVAL: Final = 10.0
"""Seconds between two lines without a terminal."""


class WaitDisplay:
    """The display of one wait.

    Args:
        command: the program's name.
        title: such as "vm-images in cluster prod".
        fs: the volume's UUID.
        ask: returns the current facts; called for each update.
        stream: the output; stderr by default.
        redraw: whether the stream supports cursor movement; None detects it.
        width: returns the terminal's width; called for each update, because the terminal may be resized.
    """

    def __init__(
        self,
        command: str,
        title: str,
        fs: str,
        ask: Callable[[], Facts],
        *,
        stream: TextIO | None = None,
        redraw: bool | None = None,
        width: Callable[[], int] = lambda: shutil.get_terminal_size().columns,
    ) -> None:
        self._head = clean(f"{command}: joining {title}")
        self._fs = fs
        self._ask = ask
        self._stream = sys.stderr if stream is None else stream
        if redraw is None:  # with -v there are lines in between, and a block would be erased in the wrong place
            redraw = screens.moves_cursor(os.environ, terminal=self._stream.isatty()) and not verbose(Scope.O2CB)
        self._redraw = redraw
        self._width = width
        self._drawn = 0
        self._next = 0.0
        self._begun = False
        self.last: Facts | None = None
        """The facts shown last. They supply the advice if the wait fails."""

    def tick(self, elapsed: float) -> None:
        """Update the display after `elapsed` seconds. Write errors are ignored."""
        if not self._redraw and elapsed < self._next:
            return
        self._next = elapsed + INTERVAL
        self.last = self._ask()
        lines = screens.joining(self.last, self._fs, elapsed)
        text = "" if self._begun else self._head + "\n"
        self._begun = True
        if self._redraw:
            lines = screens.wrapped(lines, self._width())
            text += self._erase() + "\n".join(lines) + "\n"
            self._drawn = len(lines)
        else:
            text += "; ".join(line.strip() for line in lines) + "\n"
        self._write(text)

    def done(self) -> None:
        """Erase the display, so that the command's last line is its result."""
        self._write(self._erase())
        self._drawn = 0

    def _erase(self) -> str:
        return f"\x1b[{self._drawn}F\x1b[J" if self._drawn else ""

    def _write(self, text: str) -> None:
        with suppress(OSError, ValueError):
            self._stream.write(text)
            self._stream.flush()
