"""Checks that a program named in the configuration can be run, so that a problem shows long before it is needed."""

import asyncio
import json
import os
import shlex
import shutil
from collections.abc import Sequence
from functools import partial
from typing import Final

from libo2cb.threads import in_thread
from libo2cb.wording import shown

CHECK_SECONDS: Final = 1.0
"""How long daemon startup waits for the disk."""


def why_not_runnable(key: str, command: Sequence[str]) -> str:
    """Return why a configured command cannot be run, with the remedy; empty if it can. May block on disk I/O.

    Args:
        key: its configuration key, such as "fencing.command".
        command: program and arguments.
    """
    program = command[0]
    if shutil.which(program) is not None:
        return ""
    if shutil.which(program, os.F_OK) is not None:
        return f"{key} in controld.toml names {shown(program)}, which cannot be executed: chmod +x it"
    words = shlex.split(program) if program.count('"') % 2 == program.count("'") % 2 == 0 else []
    if len(words) > 1 and shutil.which(words[0]) is not None:
        meant = json.dumps([*words, *command[1:]], ensure_ascii=False)
        return f"{key} in controld.toml has the program and its arguments in one string: write  command = {meant}"
    return f"{key} in controld.toml names {shown(program)}, which does not exist on this node"


async def check_runnable(key: str, command: Sequence[str]) -> tuple[str, ...]:
    """Run `why_not_runnable` in a thread, and return its message, if any. Return nothing if the disk is too slow."""
    if not command:
        return ()
    look = in_thread(partial(why_not_runnable, key, command), key)
    found, _ = await asyncio.wait({look}, timeout=CHECK_SECONDS)
    return tuple(each.result() for each in found if each.exception() is None and each.result())
