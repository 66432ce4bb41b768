"""Turns signals into loop events. A termination signal is only a request: the daemon may refuse, and logs why.

The only code that runs in a signal handler is asyncio's, which writes a byte to the loop. SIGSEGV keeps its default
action, because a handler that returns to the fault would spin forever.
"""

import asyncio
import signal
from collections.abc import Callable
from typing import Final

from libo2cb.daemon import replacement

HANDLED: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.Signals[replacement.SIGNAL])
"""The signals that become events."""


def watch(callback: Callable[[str], None]) -> Callable[[], None]:
    """Call the callback on the running loop with each signal's name, such as "SIGTERM". Ignore SIGPIPE.

    Returns:
        A function that restores the signals' usual handling.
    """
    loop = asyncio.get_running_loop()
    before = signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    for each in HANDLED:
        loop.add_signal_handler(each, callback, each.name)

    def unwatch() -> None:
        for each in HANDLED:
            loop.remove_signal_handler(each)
        signal.signal(signal.SIGPIPE, before)

    return unwatch
