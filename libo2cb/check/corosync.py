"""Checks what would keep corosync from going on, or from starting again and finding the other nodes."""

import getopt
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil

from libo2cb.config import ConfigError, system_files
from libo2cb.engine.corosync import state_directory
from libo2cb.programs import run_program
from libo2cb.status.check_line import CheckLine, failed, note, passed, skipped

TOPIC: Final = "corosync"
CONF: Final = "/etc/corosync/corosync.conf"
PID_FILE: Final = Path("/run/corosync.pid")
TEST_SECONDS: Final = 30.0
"""corosync resolves the names in its nodelist."""
_KEY_FILE: Final = "/etc/corosync/authkey"
_SHARED: Final = ("totem.cluster_name", "totem.transport", "totem.crypto_cipher", "totem.crypto_hash")
"""A corosync that starts with other values than its peers have does not form this cluster with them."""
_NOT_YET: Final = "before you restart corosync or this node"


def check_corosync() -> Iterator[CheckLine]:
    """Only what is wrong, or else one line."""
    path, started = _process()
    written: dict[str, str] = {}
    with suppress(ConfigError):  # corosync's own test says so
        written = parse(system_files.read(Path(path)))
    running = state_directory.running_settings() if started else {}
    found = [*_directories(written, running or written), *_own_test(path), *_masked()]
    found += changed_settings(written, running)
    found += () if "totem.key" in written else _changed_key(running, started)
    yield from found or [passed(TOPIC, "it can store its ring id, and could start again")]


def parse(text: str) -> dict[str, str]:
    """The values of corosync.conf by their names in cmap. Of repeated sections the last counts. Pure."""
    found, sections = {}, []
    for line in (line for line in map(str.strip, text.splitlines()) if not line.startswith("#")):
        key, colon, value = line.partition(":")
        if line.endswith("{"):
            sections.append(line.rstrip("{: \t"))
        elif colon:
            found[".".join((*sections, key.strip()))] = value.strip()
        elif line == "}":
            del sections[-1:]
    return found


def changed_settings(written: Mapping[str, str], running: Mapping[str, str]) -> Iterator[CheckLine]:
    """Pure."""
    for key in _SHARED:
        if key in written and key in running and written[key] != running[key]:
            what = f"{key} is {running[key]}, but corosync.conf has {written[key]}: a restart would cut this node off"
            yield failed(TOPIC, what, f"undo the edit {_NOT_YET}, unless you shut the whole cluster down for it")


def _process() -> tuple[str, float]:
    """The file of the running corosync, and when it has started; 0 if none runs."""
    with suppress(OSError, ValueError, psutil.Error, getopt.GetoptError):
        if (process := psutil.Process(int(PID_FILE.read_text()))).name() == "corosync":
            return dict(getopt.getopt(process.cmdline()[1:], "c:ftv")[0]).get("-c", CONF), process.create_time()
    return CONF, 0.0


def _directories(*settings: Mapping[str, str]) -> Iterator[CheckLine]:
    for directory in sorted({each.get(state_directory.KEY, state_directory.DEFAULT) for each in settings}):
        if why := state_directory.why_unwritable(directory):
            what = f"corosync can neither start nor survive a change of membership: {why}"
            yield failed(
                TOPIC, what, "make that directory writable (dmesg, df); until then, stop and start no other node"
            )


def _own_test(path: str) -> Iterator[CheckLine]:
    """It covers the file, the key, the log file, and whether this node is in the nodelist."""
    try:
        done = run_program(("corosync", "-t", "-f", "-c", path), TEST_SECONDS)
    except OSError as error:
        yield skipped(TOPIC, f"cannot tell whether corosync could start: {error.strerror or error}", "corosync -t")
        return
    if done.code:
        lines = (re.sub(r".*\[MAIN *\] ", "", line) for line in done.stderr.splitlines())
        cause = " ".join(line for line in lines if "exiting with status" not in line).strip()
        what = f"corosync could not start with {path}: {cause or 'see its log (journalctl -t corosync)'}"
        yield failed(TOPIC, what, f"correct that {_NOT_YET}, and test with corosync -t")


def _masked() -> Iterator[CheckLine]:
    if Path("/etc/systemd/system/corosync.service").is_char_device():
        yield failed(TOPIC, "corosync.service is masked, so no boot starts it", "systemctl unmask corosync")


def _changed_key(running: Mapping[str, str], started: float) -> Iterator[CheckLine]:
    """Corosync shows neither the key that it uses nor the time of its last reload, so this is only a note."""
    path = Path(running.get("totem.keyfile", _KEY_FILE))
    uses_key = running.get("totem.crypto_hash", "none") != "none" or running.get("totem.secauth") == "on"
    with suppress(OSError):
        if uses_key and path.stat().st_ctime > started + 1:  # the time of the boot is known only to the second
            what = f"{path} has changed since corosync started: without a reload, a restart gets this node fenced"
            yield note(TOPIC, what, "unless that is done, give all nodes the same file, then run corosync-cfgtool -R")
