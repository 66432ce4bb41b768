"""The settings of sbd's daemon that would undermine a fence: in SBD_OPTS, and in the process that runs.

sbd lets its options win over the variables in /etc/default/sbd, and overwrites both in its memory once it runs.
"""

import getopt
import os
import shlex
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.fence import sbd

WATCHDOGS = Path("/sys/class/watchdog")
_GETOPT: Final = "czC:DPRTWZhvw:d:n:p:1:2:3:4:5:t:I:F:S:s:r:"
_MAX_OPTIONS: Final = 4096
"""Characters."""
_FEEDING_SECONDS: Final = 5
"""For up to this long after its last good read, sbd still feeds the watchdog."""
_SURVIVES: Final = "a node goes on without its disk while the cluster looks healthy, and never reads its message"
_HARMFUL: Final = {
    "-P": f"with it {_SURVIVES}",
    "-T": "it leaves the watchdog's own time-out in force, which can be longer than msgwait",
    "-W": "given twice, it turns the watchdog off",
    "-Z": "in debug mode sbd may not reset the node",
    "-h": "with it sbd does not start",
}
_SUPERSEDED: Final = {
    "-c": "sbd is to watch its disks alone",
    "-z": "sbd is to watch its disks alone",
    "-w": "it overrides SBD_WATCHDOG_DEV",
    "-d": "it overrides SBD_DEVICE",
    "-S": "it overrides SBD_STARTMODE",
    "-1": "the time-outs are those on the disk",
    "-4": "the time-outs are those on the disk",
    "-p": "the unit names the pid file",
}

Option = tuple[str, str]
"""Such as ("-n", "n1") or ("-v", "")."""


def parse_options(text: str) -> list[Option]:
    """The options in the value of SBD_OPTS.

    Raises:
        ValueError: sbd would not accept them.
    """
    if len(text) > _MAX_OPTIONS:
        raise ValueError(f"it is longer than {_MAX_OPTIONS} characters")
    try:
        options, rest = getopt.gnu_getopt(shlex.split(text), _GETOPT)
    except getopt.GetoptError as error:
        raise ValueError(error.msg) from None
    if rest:
        raise ValueError(f"{rest[0]} is not an option")
    return options


def harm(option: Option, options: list[Option], header: sbd.Header) -> str:
    """Why a fence proves nothing with this one of the options; empty if it does no harm."""
    flag, value = option
    if flag in {"-P", "-W"}:  # each further one reverses the previous
        return _HARMFUL[flag] if options.count(option) % 2 == (flag == "-P") else ""
    if option == ("-w", os.devnull):
        return "it turns the watchdog off"
    if flag == "-I" and not (value.isdecimal() and int(value) + 2 + header.watchdog <= sbd.safe_seconds(header)):
        return "sbd feeds the watchdog for that long without its disk, and msgwait does not allow for it"
    return _HARMFUL.get(flag, "")


def objection(option: Option, options: list[Option], header: sbd.Header) -> str:
    """Why the setup removes an option; empty if it may stay."""
    repeats = "the variables in this file decide that" if option[0] in {"-P", "-W"} else ""
    return harm(option, options, header) or _SUPERSEDED.get(option[0], repeats)


def faults_of_process(disks: Collection[str], header: sbd.Header) -> Iterator[str]:
    """Why a message on these disks might not stop this node, by what its running sbd shows."""
    if sbd.watches_pacemaker():
        yield f"sbd runs with Pacemaker's integration, so {_SURVIVES}"
    if others := sorted({each.disk for each in sbd.watchers()} - set(map(os.path.realpath, disks))):
        yield f"sbd also watches {' and '.join(others)}, so it can outlive the disks that a fence writes to"
    for device in watchdogs():
        with suppress(OSError, ValueError):
            seconds = int((WATCHDOGS / device / "timeout").read_text())
            if _FEEDING_SECONDS + seconds > (wait := sbd.safe_seconds(header)):
                yield f"sbd's watchdog {device} fires after {seconds} s, which is too late for a fence of {wait} s"


def watchdogs() -> list[str]:
    """The watchdogs that the running sbd has open, as `watchdog_name` gives them."""
    return [watchdog_name(path) for path, program in sbd.watchdog_holders().items() if program == "sbd"]


def watchdog_name(device: str) -> str:
    """The name in sysfs. /dev/watchdog is another name of the first watchdog."""
    name = Path(os.path.realpath(device)).name
    return "watchdog0" if name == "watchdog" else name
