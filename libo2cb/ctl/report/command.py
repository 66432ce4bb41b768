"""`ocfs2_ctl report`, which usage/report.py describes."""

import argparse
import io
import os
import re
import socket
import tarfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO

from libo2cb import choose
from libo2cb.client.report import Unanswered, ask_dump, server_uids
from libo2cb.command import common
from libo2cb.config import STATE_DIR, Config, ConfigError, find_config, load
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.report import contents
from libo2cb.ctl.report.collect import run_all
from libo2cb.ctl.report.secrets import Censor
from libo2cb.ctl.status.salvage import without_mistakes
from libo2cb.ctl.usage.report import DIRECTORY
from libo2cb.fence.scsi import validated
from libo2cb.human import clean


def run(options: argparse.Namespace) -> int:
    """Write the archive and print its path."""
    host = re.sub(r"[^\w.-]", "_", socket.gethostname())
    name = f"ocfs2-report-{host}-{time.strftime('%Y%m%d-%H%M%S')}"
    path = Path(options.output or DIRECTORY / f"{name}.tar.gz")
    if os.geteuid():
        common.print_stderr(COMMAND, "not running as root, so the logs and the kernel's state may be missing")
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise common.Failure(f"{path} already exists: name a new file with -o") from None
    except OSError as error:
        raise _unwritable(path, error) from None
    try:
        with os.fdopen(descriptor, "wb") as file:
            files = _gather(find_config(options.config).absolute(), options.days, options.timeout)
            try:
                with file:  # closing it writes the rest
                    _write(file, name, files)
            except OSError as error:
                raise _unwritable(path, error) from None
    except BaseException:
        path.unlink()
        raise
    common.print_result(clean(str(path)))
    return 0


def _unwritable(path: Path, error: OSError) -> common.Failure:
    return common.Failure(f"cannot write {path}: {error.strerror}; name a file in another place with -o")


def _gather(config_path: Path, days: int, timeout: int) -> dict[str, str]:
    """The name and text of each file of the archive."""
    try:
        config: Config | None = load(config_path)
    except ConfigError as error:
        config = without_mistakes(error)
    commands = contents.own_commands(config_path)
    if config is not None and choose.in_sandbox(config):
        commands |= contents.sandbox_commands(choose.sandbox_home(config))
    else:
        commands |= contents.system_commands(days)
    commands |= contents.validation_commands(STATE_DIR if config is None else validated.directory(config))
    files = dict(_log_buffers(config)) if config is not None else {}
    outputs = run_all(commands, timeout)
    files |= {name: output.text for name, output in outputs.items()}
    files["index.txt"] = "".join(f"{name}: {it.outcome}\n    {commands[name]}\n" for name, it in outputs.items())
    censor = Censor(config_path)
    files["config/controld.json"] = f"{censor.configuration}\n"
    return {name: censor.apply(text) for name, text in files.items()}


def _log_buffers(config: Config) -> Iterator[tuple[str, str]]:
    """Each daemon keeps its latest log lines in memory, of every level."""
    for daemon, name in ((common.O2CB, config.sockets.ordering), (common.OCFS2, config.sockets.clients)):
        try:
            text = ask_dump(daemon, name, server_uids(config), common.REPORT_TIMEOUT)
        except Unanswered as silence:
            text = f"{silence}\n"
        yield f"logs/buffer-{daemon}.log", text


def _write(file: IO[bytes], directory: str, files: Mapping[str, str]) -> None:
    with tarfile.open(fileobj=file, mode="w:gz", compresslevel=6) as archive:
        for name, text in sorted(files.items()):
            data = text.encode("utf-8", "backslashreplace")
            member = tarfile.TarInfo(f"{directory}/{name}")
            member.size, member.mtime, member.mode = len(data), int(time.time()), 0o600
            archive.addfile(member, io.BytesIO(data))
