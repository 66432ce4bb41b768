"""A released function for running fence_scsi and fence_mpath. The product runs neither, and does not use it."""

import os
import shlex
from collections.abc import Sequence


def guard(program: str, allowed: Sequence[str], errors: str = os.devnull) -> str:
    """A command line that runs a program for reads and for commands with one of these arguments, and else fails."""
    run, file = f'exec {shlex.join(shlex.split(program))} "$@"', shlex.quote(errors)
    writes = f"{'|'.join(allowed)}) [ -w {file} ] && exec 2>>{file}; {run};; " if allowed else ""
    script = f'for a; do case $a in -i|-V) {run};; {writes}esac; done; echo "refused: $*" >&2; exit 1'
    return shlex.join(("/bin/sh", "-c", script, "guard"))
