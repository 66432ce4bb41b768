"""Checks what would keep corosync from going on, or from starting again and finding the other nodes."""

import getopt
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address
from itertools import count
from pathlib import Path
from typing import Final

import psutil

from libo2cb.config import ConfigError, system_files
from libo2cb.engine.corosync import state_directory
from libo2cb.kernel.tasks.processes import program_name
from libo2cb.programs import run_program
from libo2cb.status.check_line import CheckLine, failed, note, passed, skipped

TOPIC: Final = "corosync"
CONF: Final = "/etc/corosync/corosync.conf"
PID_FILE: Final = Path("/run/corosync.pid")
TEST_SECONDS: Final = 30.0
"""corosync resolves the names in its nodelist."""
_KEY_FILE: Final = "/etc/corosync/authkey"
_FIRST_PORT: Final = 5405
_NODE_KEY: Final = re.compile(r"(?P<node>nodelist\.node\.\d+)\.(?P<key>nodeid|ring(?P<link>\d)_addr)")
_NOT_YET: Final = "before you restart corosync or this node"


def check_corosync() -> Iterator[CheckLine]:
    """A line for each fault that is found, or one line that says that there is none."""
    path, started = _process()
    written: dict[str, str] = {}
    with suppress(ConfigError):  # corosync's own test says so
        written = parse(system_files.read(Path(path)))
    running = state_directory.running_settings() if started else {}
    found = [*_directories(written, running or written), *_own_test(path), *_masked()]
    found += changed_settings(written, running)
    if "totem.key" not in written:
        found += _changed_key(running, started)
    yield from found or [passed(TOPIC, "it could start again: its configuration and its state directory are in order")]


def parse(text: str) -> dict[str, str]:
    """The values of corosync.conf by their names in cmap, which numbers the nodes in turn and the links by id. Pure.

    There are none if its braces do not match. corosync's own test reports that.
    """
    sections: list[tuple[str, dict[str, str]]] = [("", {})]
    nodes = count()
    for line in (line for line in map(str.strip, text.splitlines()) if not line.startswith("#")):
        key, colon, value = line.partition(":")
        if line.endswith("{"):
            sections.append((line.rstrip("{: \t"), {}))
        elif colon:
            sections[-1][1][key.strip()] = value.strip()
        elif line == "}":
            if len(sections) == 1:
                return {}
            name, values = sections.pop()
            if name == "node":
                name += f".{next(nodes)}"
            elif name == "interface":  # corosync 3 ignores the ringnumber of corosync 2
                name += f".{values.get('linknumber', 0)}"
            sections[-1][1].update((f"{name}.{setting}", text_value) for setting, text_value in values.items())
    return sections[0][1] if len(sections) == 1 else {}


def changed_settings(written: Mapping[str, str], running: Mapping[str, str]) -> Iterator[CheckLine]:
    """A line for each difference between the file and the running corosync that would keep it from its peers. Pure."""
    if not (written and running):
        return
    after = _shared_settings(written)
    for key, value in _shared_settings(running).items():
        if after.get(key, value) != value:
            what = f"{key} is {value}, but corosync.conf has {after[key]}: a restart can cut this node off"
            yield failed(TOPIC, what, f"undo the edit {_NOT_YET}, unless you shut the whole cluster down for it")
    members = (key.removesuffix("status") for key, value in running.items() if value == "joined")
    newest = max((int(running.get(f"{member}config_version", 0)) for member in members), default=0)
    if (own := written.get("totem.config_version", "")).isdecimal() and 0 < int(own) < newest:
        what = f"corosync.conf has config_version {own}, and a member runs with {newest}: a restart would end corosync"
        yield failed(TOPIC, what, f"give all nodes the newest file {_NOT_YET}, then run corosync-cfgtool -R")


def _shared_settings(settings: Mapping[str, str]) -> dict[str, str]:
    """The settings that all nodes must have alike, with corosync's defaults filled in.

    Nodes and links are named, so that a new one, which a reload can add, is no difference.
    """
    secure = settings.get("totem.secauth") == "on"
    defaults = {
        "totem.cluster_name": "none",
        "totem.transport": "knet",
        "totem.crypto_cipher": "aes256" if secure else "none",
        "totem.crypto_hash": "sha256" if secure else "none",
    }
    found = {key: settings.get(key, default) for key, default in defaults.items()}
    for key, value in settings.items():
        if not (entry := _NODE_KEY.fullmatch(key)):
            continue
        name, link = settings.get(f"{entry['node']}.name"), entry["link"]
        if name:
            with suppress(ValueError):  # a host name may stand for the same address
                found[f"{entry['key']} of {name}"] = str(ip_address(value) if link else int(value))
        if link:
            for setting, default in (("mcastport", str(_FIRST_PORT + int(link))), ("knet_transport", "udp")):
                found[f"{setting} of link {link}"] = settings.get(f"totem.interface.{link}.{setting}", default)
    return found


def _process() -> tuple[str, float]:
    """The file of the running corosync, and when it has started; 0 if none runs."""
    with suppress(OSError, ValueError, psutil.Error, getopt.GetoptError):
        pid = int(PID_FILE.read_text())
        if program_name(pid) == "corosync":  # after a crash the pid may be that of a process that hangs
            process = psutil.Process(pid)
            return dict(getopt.getopt(process.cmdline()[1:], "c:ftv")[0]).get("-c", CONF), process.create_time()
    return CONF, 0.0


def _directories(*settings: Mapping[str, str]) -> Iterator[CheckLine]:
    for directory in sorted({source.get(state_directory.KEY, state_directory.DEFAULT) for source in settings}):
        if why := state_directory.why_unwritable(directory):
            what = f"corosync can neither start nor survive a change of membership: {why}"
            yield failed(
                TOPIC, what, "make that directory writable (dmesg, df); until then, stop and start no other node"
            )


def _own_test(path: str) -> Iterator[CheckLine]:
    """Run `corosync -t`, which tests the file, the key, the log file, and that this node is in the nodelist."""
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
        yield failed(TOPIC, "corosync.service is masked, so it will not start at boot", "systemctl unmask corosync")


def _changed_key(running: Mapping[str, str], started: float) -> Iterator[CheckLine]:
    """A note if corosync's key file has changed since corosync started.

    Corosync shows neither the key that it uses nor the time of its last reload, so this is only a note.
    """
    path = Path(running.get("totem.keyfile", _KEY_FILE))
    uses_key = running.get("totem.crypto_hash", "none") != "none" or running.get("totem.secauth") == "on"
    with suppress(OSError):
        if uses_key and path.stat().st_ctime > started + 1:  # the time of the boot is known only to the second
            what = f"{path} has changed since corosync started: without a reload, a restart gets this node fenced"
            yield note(TOPIC, what, "unless that is done, give all nodes the same file, then run corosync-cfgtool -R")
