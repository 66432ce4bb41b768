"""The programs that send reservation commands, and what their exit codes mean. Every call blocks."""

import re
import shlex
from enum import Enum, auto
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.fence.agent import OUTPUT_BYTES, FenceAgent
from libo2cb.fence.runner import FenceResult
from libo2cb.fence.scsi import outstanding
from libo2cb.fence.scsi.parallel import NotStarted
from libo2cb.fence.scsi.rules import NO_SUCH_DEVICE
from libo2cb.fence.secret_file import DeviceError, NotInstalled
from libo2cb.programs import find_program
from protocol.frozen import frozen

MAX_ATTEMPTS: Final = 4
"""The most tries of one command. After another node's change, a disk fails one for each queued unit attention."""


@frozen
class Tool:
    """A program that sends reservation commands, and its arguments for each.

    Attributes:
        option: the option of the table that names it.
        package: the Debian package that has it.
        read: for reading.
        register: for registering a key.
        reserve: for a reservation that lets all registered nodes write, and no other.
        registering: unused. It stays because the class was released with it.
        preempting: for PREEMPT AND ABORT.
        plain_preempting: for PREEMPT, which removes a key and lets the commands that are under way finish.
    """

    option: str
    package: str
    read: str
    register: str
    reserve: str = ""
    registering: tuple[str, ...] = ()
    preempting: str = ""
    plain_preempting: str = ""


# -y opens the disk read-only: udev probes a disk again each time that it was open for writing.
SG_PERSIST: Final = Tool(
    "sg_persist_path",
    "sg3-utils",
    read="-n -i -y",
    register="-n -o -I -S {key:x}",
    reserve="-n -y -o -R -T 5 -K {key:x}",
    preempting="-n -y -o -A -T 5 -K {key:x} -S {victim:x}",
    plain_preempting="-n -y -o -P -T 5 -K {key:x} -S {victim:x}",
)
MPATHPERSIST: Final = Tool(
    "mpathpersist_path", "multipath-tools", read="-i", register="-o --register-ignore --param-sark={key:x}"
)
"""mpathpersist is used only to register, because multipathd then stores the key for paths that return.

It reads the first path alone, gives a command 2 s, and removes the key from all paths after a conflict on one. Version
0.9.4 misreads the capabilities.
"""
NVME_CLI: Final = Tool(
    "nvme_path",
    "nvme-cli",
    read="resv-report --numd=1023 -o json",
    register="resv-register --rrega=0 --nrkey={key}",
    reserve="resv-acquire --racqa=0 --rtype=5 --crkey={key}",
    preempting="resv-acquire --racqa=2 --rtype=5 --crkey={key} --prkey={victim}",
    plain_preempting="resv-acquire --racqa=1 --rtype=5 --crkey={key} --prkey={victim}",
)
"""nvme-cli, for which type 5 is "all registrants".

With "registrants only", Linux's target tells the holder that it has preempted a key, and leaves that key in place.
"""
SG_COMPARE_AND_WRITE: Final = Tool("sg_compare_and_write_path", "sg3-utils", read="", register="")
"""sg_compare_and_write, which only tries whether a disk accepts a write."""
SG_RAW: Final = Tool("sg_raw_path", "sg3-utils", read="", register="")
"""sg_raw, which only tries whether a disk knows a command."""


def tool_of(agent: FenceAgent) -> Tool | None:
    """The program that registers keys for a fence device; None if it does not fence by reservations."""
    return next((it for it in (MPATHPERSIST, SG_PERSIST, NVME_CLI) if it.option in agent.metadata.options), None)


class Outcome(Enum):
    """How a command has ended."""

    DONE = auto()
    CONFLICT = auto()  # a reservation conflict
    MISCOMPARE = auto()  # COMPARE AND WRITE was carried out, and has found other data
    UNSUPPORTED = auto()  # the disk does not know the command, or one of its flags
    ATTENTION = auto()  # the disk has reported a change instead of carrying it out
    NOT_READY = auto()
    STANDBY = auto()  # the path reports that its controller takes nobody's I/O at present
    UNANSWERED = auto()  # it may still be running in the storage
    NOT_INSTALLED = auto()
    FAILED = auto()


class Answer(NamedTuple):
    """The result of a command.

    Attributes:
        output: all that the tool has printed.
        text: one line about it.
    """

    outcome: Outcome
    output: str = ""
    text: str = ""

    @property
    def ok(self) -> bool:
        """Whether the command has succeeded."""
        return self.outcome is Outcome.DONE


@frozen
class Persistence:
    """Whether a disk keeps its keys over a restart of the storage (APTPL).

    Attributes:
        capable: it could.
        active: it does. With SCSI, the last registration of any node decides that for all keys.
    """

    capable: bool
    active: bool


_CODES: Final = {0: Outcome.DONE, None: Outcome.UNANSWERED, 126: Outcome.NOT_INSTALLED, 127: Outcome.NOT_INSTALLED}
_SCSI_CODES: Final = {2: Outcome.NOT_READY, 5: Outcome.UNSUPPORTED, 6: Outcome.ATTENTION}
_SG_CODES: Final = {
    **_SCSI_CODES,
    9: Outcome.UNSUPPORTED,
    14: Outcome.MISCOMPARE,
    19: Outcome.UNSUPPORTED,  # an invalid field in the parameter list, which was 5 before sg3-utils 1.48
    24: Outcome.CONFLICT,
}
_NVME_STATUS: Final = re.compile(r"NVMe status:.*\((?:0x)?([0-9a-f]{1,4})\)")
_NVME_CODES: Final = {
    **dict.fromkeys((0x1, 0x2, 0x18), Outcome.UNSUPPORTED),  # invalid opcode, invalid field, wrong size of host ids
    0x83: Outcome.CONFLICT,
    0x302: Outcome.STANDBY,  # asymmetric access inaccessible
}
_SCSI_STANDBY: Final = "target port in standby state"
"""The sense code 04/0B, as sg3-utils print it with --verbose. Only their newer versions have an exit code for it."""
_NVME_CODE_BITS: Final = 0x7FF


def _outcome(tool: Tool, result: FenceResult) -> Outcome:
    if result.code is None or result.code in _CODES:
        return _CODES[result.code]
    if _SCSI_STANDBY in result.output:
        return Outcome.STANDBY
    if tool is not NVME_CLI:
        return (_SCSI_CODES if tool is MPATHPERSIST else _SG_CODES).get(result.code, Outcome.FAILED)
    status = _NVME_STATUS.search(result.output)  # its exit code is 1 for every failure
    return _NVME_CODES.get(int(status[1], 16) & _NVME_CODE_BITS, Outcome.FAILED) if status else Outcome.FAILED


def words(program: str) -> list[str]:
    """The command line in an option such as sg_persist_path, with the full path of its program."""
    first, *rest = _split(program)
    return [find_program(first) or first, *rest]


@cache
def _split(program: str) -> tuple[str, ...]:
    try:
        first, *rest = shlex.split(program)
    except ValueError as error:
        raise DeviceError(f'"{program}" is not a valid command line: {error}', "correct it in controld.toml") from None
    return first, *rest


def run(
    path: str,
    program: str,
    tool: Tool,
    arguments: str,
    timeout: float,
    *,
    once: bool = False,
    given: bytes = b"",
    after: str = "",
) -> Answer:
    """Send a command on one path. It is repeated after an error that may pass.

    Args:
        once: repeat it only if it has certainly not been carried out.
        given: the program's input.
        after: the arguments that follow the path.

    Raises:
        NotStarted: this node is short of processes, memory or open files.
    """
    passing = {Outcome.ATTENTION} if once else {Outcome.ATTENTION, Outcome.NOT_READY, Outcome.FAILED}
    command = (*_split(program), *arguments.split(), *(("-d",) if tool in (SG_PERSIST, MPATHPERSIST) else ()), path)
    command += tuple(after.split())
    answer = Answer(Outcome.FAILED)
    for _ in range(MAX_ATTEMPTS):
        result = outstanding.execute(path, Path(command[0]).name, command, timeout, given=given, kept=OUTPUT_BYTES)
        if not result.started:
            raise NotStarted(result.problem)
        answer = Answer(_outcome(tool, result), result.output, result.text)
        if answer.outcome is Outcome.NOT_INSTALLED:
            return answer._replace(text=f"{command[0]} is not installed (package {tool.package})")
        if answer.outcome is Outcome.FAILED and not Path(path).exists():
            return answer._replace(text=NO_SUCH_DEVICE)
        if answer.outcome not in passing:
            break
    return answer


def failure(answer: Answer, tool: Tool) -> DeviceError:
    """The error for a command that has not succeeded."""
    if answer.outcome is Outcome.NOT_INSTALLED:
        return NotInstalled(answer.text, f"apt-get install {tool.package}")
    return DeviceError(answer.text, "check this node's connection to the disk")


def send(path: str, program: str, tool: Tool, arguments: str, timeout: float) -> str:
    """Send a command that does no harm when it is repeated; returns the answer.

    Raises:
        DeviceError: it failed.
    """
    answer = run(path, program, tool, arguments, timeout)
    if not answer.ok:
        raise failure(answer, tool)
    return answer.output
