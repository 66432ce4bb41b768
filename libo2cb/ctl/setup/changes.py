"""What every setup does with its plan: show it, ask, and carry it out without losing a file's old content."""

import difflib
import shlex
import stat
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from itertools import count
from pathlib import Path
from typing import Final, TypeAlias

from libo2cb import systemd
from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import DEFAULT_PATH, ConfigError, parse, system_files
from libo2cb.config.reading import read_bytes
from libo2cb.config.retyped import retyped_options
from libo2cb.config.text import decode, plain
from libo2cb.ctl.setup.config_edit import Table, with_device
from libo2cb.fence.runner import execute
from libo2cb.files import store
from libo2cb.human import clean
from libo2cb.programs import find_program, run_program
from libo2cb.wording import shown
from protocol.frozen import frozen

COMMAND_SECONDS: Final = 300.0
QUESTION: Final = "Make these changes?"


@frozen
class FileChange:
    """A new content for a file.

    Attributes:
        before: its content when the change was planned; None if it did not exist.
        text: its new content.
        remark: a consequence that the operator might overlook in the difference.
    """

    path: Path
    before: bytes | None
    text: str
    remark: str = ""

    @property
    def old_text(self) -> str:
        """`before` as text."""
        return decode(self.before or b"")


@frozen
class Command:
    """A command to run.

    Attributes:
        purpose: what it does, for the operator.
        words: program and arguments.
        seconds: after this time it is killed.
        guard: entered around the run. It may raise Failure to prevent it, and yields descriptors for the command.
        await_effect: called after the run. It returns once the command has taken effect, or raises TimeoutError.
    """

    purpose: str
    words: tuple[str, ...]
    seconds: float = COMMAND_SECONDS
    guard: Callable[[], AbstractContextManager[Sequence[int]]] | None = None
    await_effect: Callable[[], None] | None = None


Change: TypeAlias = FileChange | Command


class CommandFailed(Failure):
    """A command of the plan has failed.

    Attributes:
        command: which.
    """

    def __init__(self, command: Command, why: str) -> None:
        super().__init__(f"`{shlex.join(command.words)}` failed: {why}")
        self.command = command


def is_installed(program: str) -> bool:
    """Whether a system tool can be found."""
    return find_program(program) is not None


def require_programs(packages: Mapping[str, str]) -> None:
    """Raise Failure, naming all missing packages at once. The argument maps each program to its Debian package."""
    if missing := [program for program in packages if not is_installed(program)]:
        install = " ".join(dict.fromkeys(packages[program] for program in missing))
        raise Failure(f"not installed: {', '.join(missing)}. Run: apt-get install {install}")


def unit_property(unit: str, name: str) -> str:
    """A property of a systemd unit; empty without systemd."""
    with suppress(OSError):
        return systemd.unit_property(unit, name)
    return ""


def edit_file(path: Path, edit: Callable[[str], str]) -> FileChange:
    """Plan a change of a file. `edit` gets its text, which is empty if it does not exist.

    Raises:
        Failure: it cannot be read.
    """
    before = _content(path)
    try:
        text = decode(before or b"")
    except UnicodeDecodeError:
        raise Failure(f"{path} is truncated UTF-16: save it again as UTF-8") from None
    return FileChange(path, before, edit(text))


def edit_configuration(
    path: Path, device: Table, replaces: Callable[[Table], bool], settings: Table | None = None
) -> FileChange:
    """Plan the change of a valid controld.toml; see `with_device` for the arguments.

    Raises:
        Failure: it cannot be read or edited.
        ConfigError: the result would not be valid.
    """

    def edit(old: str) -> str:
        for line, what, do in retyped_options(old):  # writing the table anew would hide the mistake
            raise Failure(f"{path} line {line}: {what}: {do}")
        new = with_device(plain(old), device, replaces, settings)
        parse(new, path)
        return old if new == plain(old) else new.replace("\n", "\r\n" if "\r\n" in old else "\n")

    return edit_file(path, edit)


def apply(
    changes: Sequence[Change],
    *,
    yes: bool = False,
    dry_run: bool = False,
    question: str = QUESTION,
    made: list[Change] | None = None,
) -> bool:
    """Show the changes, ask, and make them in order. Returns False after a dry run.

    Args:
        made: is extended by each change that is made, or would be. A command that fails may have changed something.

    Raises:
        Failure: the operator declines or cannot be asked, or a change fails. Those before it stay.
    """
    due = [each for each in changes if isinstance(each, Command) or each.text != each.old_text]
    for each in due:
        common.print_result("\n".join(_describe(each)) + "\n")
    if not due:
        common.print_result("Nothing needs to change on this node.")
    made = [] if made is None else made
    if dry_run:
        made += due
        return False
    if due and not yes:
        confirm(question)
    for each in due:
        if isinstance(each, FileChange) and _content(each.path) != each.before:
            raise Failure(f"{each.path} has changed in the meantime, so nothing was done: run this again")
    if any(isinstance(each, Command) and each.guard for each in due):
        _require_writable([each for each in due if isinstance(each, FileChange)])
    for each in due:
        try:
            done = _run(each) if isinstance(each, Command) else _write(each)
        except CommandFailed:
            made.append(each)
            raise
        made.append(each)
        common.print_result(clean(done))
    return True


def _require_writable(files: Sequence[FileChange]) -> None:
    """A format cannot be undone, so the files that follow it are tried first."""
    for change in files:
        path = change.path.resolve()
        try:
            if change.before is not None:
                path.open("ab").close()
            with tempfile.TemporaryFile(dir=next(filter(Path.exists, path.parents))) as trial:
                trial.write(bytes(len(change.before or b"") + len(change.text)))
        except OSError as error:
            raise Failure(f"cannot write {change.path}, so nothing was done: {error.strerror}") from None


def _describe(change: Change) -> list[str]:
    if isinstance(change, Command):
        return [clean(f"{change.purpose}:"), f"  {clean(shlex.join(change.words))}"]
    # No line of context is shown, because a neighbour in fstab or iscsid.conf can hold a password.
    diff = difflib.unified_diff(change.old_text.splitlines(), change.text.splitlines(), n=0, lineterm="")
    lines = [
        f"  {line[0]} {shown(line[1:], len(line))}".rstrip() for line in list(diff)[2:] if not line.startswith("@@")
    ]
    if change.remark:
        lines.append(f"  {change.remark}")
    return [clean(f"{'Create' if change.before is None else 'Change'} {change.path}:"), *lines]


def confirm(question: str) -> None:
    """Raise Failure unless the operator answers yes."""
    if sys.stdin is None or not sys.stdin.isatty():
        raise Failure("cannot ask for confirmation, because stdin is not a terminal: use --yes. Nothing was changed")
    with suppress(EOFError):
        if input(f"{clean(question)} [y/N] ").strip().lower() in {"y", "yes"}:
            return
    raise Failure("nothing was changed")


def _content(path: Path) -> bytes | None:
    try:
        path.stat()
        return read_bytes(path, system_files.MAX_BYTES)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise Failure(f"cannot read {path}: {error.strerror}") from None
    except ConfigError as error:
        raise Failure(str(error)) from None


def _run(command: Command) -> str:
    if command.guard:
        with command.guard() as descriptors:
            _run_guarded(command, descriptors)
    elif not (result := execute(command.words[0], command.words, command.seconds)).ok:
        raise CommandFailed(command, f"{result.text}; correct that, and run this again")
    if command.await_effect:
        try:
            command.await_effect()
        except TimeoutError as error:
            raise CommandFailed(command, str(error)) from None
    return f"Ran {shlex.join(command.words)}"


def _run_guarded(command: Command, descriptors: Sequence[int]) -> None:
    """The command dies with this process. That can take as long as a write does, so it keeps the guard's lock open."""
    words = ("setpriv", "--pdeathsig", "KILL", "--", *command.words)
    try:
        done = run_program(words, command.seconds, detached=True, descriptors=descriptors)
    except OSError as error:
        raise CommandFailed(command, str(error)) from None
    if done.code:
        said = (f"  {line}" for line in f"{done.stdout}\n{done.stderr}".splitlines() if line.strip())
        raise CommandFailed(command, "\n".join((f"exit code {done.code}", *said, "Correct that, and run this again")))


def _write(change: FileChange) -> str:
    path = change.path.resolve()  # a link to a cluster-wide file stays a link
    content = change.text.encode("utf-8", "surrogateescape")
    if _content(change.path) != change.before:  # a format can take hours
        raise Failure(f"{change.path} has changed in the meantime, and stays as it is: run this again")
    try:
        if change.before is None:
            store(path, content, mode=0o600 if change.path.name == DEFAULT_PATH.name else 0o644)
            return f"Created {change.path}"
        status = path.stat()
        backup = next(each for n in count(1) if not (each := Path(f"{path}.~{n}~")).exists())
        mode, owner = stat.S_IMODE(status.st_mode), (status.st_uid, status.st_gid)
        if change.path.name == DEFAULT_PATH.name:  # it can hold a secret
            mode &= ~0o077
        store(backup, change.before, mode=mode, owner=owner)
        store(path, content, mode=mode, owner=owner)
    except OSError as error:
        advice = "; run this as root" if isinstance(error, PermissionError) else ""
        raise Failure(f"cannot write {change.path}, which stays as it was: {error.strerror}{advice}") from None
    return f"Changed {change.path}; its old content is in {backup}"
