"""The program of ocfs2-mail.service: takes one sample of status, and mails root what status/mail.py decides."""

import subprocess
import sys
import time
from dataclasses import dataclass, field, replace
from email.message import EmailMessage
from email.utils import formatdate
from pathlib import Path
from socket import gethostname
from typing import Final

from pydantic import TypeAdapter

from libo2cb.command import helper
from libo2cb.command.common import Failure
from libo2cb.config import STATE_DIR
from libo2cb.ctl.status.command import gatherer
from libo2cb.files import read_json, read_or_empty, store
from libo2cb.human import clean
from libo2cb.programs import with_system_path
from libo2cb.status.facts import Facts
from libo2cb.status.mail import Mail, State, step

FILES: Final = (Path("/run/ocfs2-mail.json"), STATE_DIR / "mail.json")
"""The second outlasts a reboot. The first still works when a full /var is the very trouble."""
BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
SENDMAIL_SECONDS: Final = 60.0
MAX_UNSENT: Final = 100
_VERSION: Final = 1


@dataclass(frozen=True)
class Record:
    """The content of the files.

    Attributes:
        serial: tells which of them is newer.
        unsent: the mails that sendmail has not accepted yet, the oldest first.
    """

    version: int = _VERSION
    serial: int = 0
    state: State = field(default_factory=State)
    unsent: tuple[str, ...] = ()


_RECORD: Final = TypeAdapter(Record)


def run_once(facts: Facts, boot: str, now: float, files: tuple[Path, ...] = FILES) -> None:
    """Judge one sample, and send what is due.

    Raises:
        Failure: sendmail has refused a mail, which the next run sends again; or neither file can be written.
    """
    records = filter(None, (read_json(file, _RECORD.validate_python, _VERSION) for file in files))
    record = max(records, key=lambda each: each.serial, default=Record())
    state, mails = step(record.state, facts, boot, now)
    if state != record.state or mails:
        unsent = (*record.unsent, *map(_message, mails))[-MAX_UNSENT:]
        # It is saved first, because a mail that cannot be remembered would be repeated with every sample.
        record = _save(replace(record, state=state, unsent=unsent), files)
    while record.unsent:
        _send(record.unsent[0])
        record = _save(replace(record, unsent=record.unsent[1:]), files)


def _save(record: Record, files: tuple[Path, ...]) -> Record:
    record = replace(record, serial=record.serial + 1)
    errors = []
    for file in files:
        try:
            store(file, _RECORD.dump_json(record), mode=0o600)
        except OSError as error:
            errors.append(f"{file}: {error.strerror}")
    if len(errors) == len(files):
        raise Failure(f"no mail is sent, because it could not be remembered; make room for {' or '.join(errors)}")
    return record


def _message(mail: Mail) -> str:
    message = EmailMessage()
    message["From"] = "ocfs2-controld <root>"
    message["To"] = "root"
    message["Subject"] = clean(f"OCFS2 on {gethostname()}: {mail.subject}")
    message["Date"] = formatdate(localtime=True)
    message["Auto-Submitted"] = "auto-generated"
    lines = (*map(clean, mail.lines), "", "To end these mails on this node: systemctl mask --now ocfs2-mail.timer")
    text = "\n".join(lines)
    # Python would encode any line of over 78 characters, and a command could then not be copied from the raw mail.
    is_plain = text.isascii() and max(map(len, lines)) < 998  # noqa: PLR2004 (the limit of RFC 5322)
    message.set_content(text, cte="7bit" if is_plain else "quoted-printable")
    return message.as_string()


def _send(message: str) -> None:
    """Its output goes to the journal. A pipe would also wait for a delivery in the background."""
    do = "the mail is tried again with the next sample"
    try:
        subprocess.run(
            ("sendmail", "-i", "root"),  # noqa: S607 (each mail server has its own)
            input=message.encode(),
            timeout=SENDMAIL_SECONDS,
            check=True,
            env=with_system_path(),
        )
    except subprocess.CalledProcessError as error:
        raise Failure(f"sendmail has failed with the exit code {error.returncode}; {do}") from None
    except subprocess.TimeoutExpired:
        raise Failure(f"sendmail has not finished within {SENDMAIL_SECONDS:g} s; {do}") from None


def main() -> int:
    """Return the exit code."""

    def sample() -> int:
        facts = gatherer(None, count_locks=False)()
        run_once(facts, read_or_empty(BOOT_ID), time.clock_gettime(time.CLOCK_BOOTTIME))
        return 0

    return helper.guarded("ocfs2-mail", "", sample, failed=1, interrupted=("interrupted", 1))


if __name__ == "__main__":
    sys.exit(main())
