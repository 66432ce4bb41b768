"""One fence agent of ClusterLabs, called as it expects: no arguments, and lines NAME=VALUE on its input.

Exit code 0 is success, and to `status` it means on. 2 means off, to `status` alone. All else is a failure. What an
agent can do, and which options it has, it tells to `metadata`. Each call blocks.
"""

import difflib
import os
import re
import shlex
import shutil
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final
from urllib.parse import quote, quote_plus
from xml.etree import ElementTree as ET

from libo2cb.config.fencing import FenceDevice, option_name
from libo2cb.fence.running import TEXT_CHARACTERS, FenceResult, execute
from libo2cb.fence.secret_file import DeviceTrouble, read_secrets
from libo2cb.wording import one_line
from protocol.frozen import frozen

OUTPUT_BYTES: Final = 256 * 1024
_OFF: Final = 2
_STAMP: Final = re.compile(r"^(?:[\d-]+ [\d:,]+ )?(?:ERROR|WARNING|INFO):(?:root:)? ?")
_PLUGS: Final = ("plug", "port")


@frozen
class Metadata:
    """What an agent says of itself. The defaults are for a script that says nothing.

    Attributes:
        options: their names; empty where they are not known.
        actions: what it can do.
        unfences: it cuts a node off from the storage, and has to let it in again after a boot.
    """

    options: frozenset[str] = frozenset()
    actions: frozenset[str] = frozenset({"on", "off", "status", "monitor"})
    unfences: bool = False


def _metadata(output: str) -> Metadata:
    found = re.search(r"<resource-agent\b.*</resource-agent>", output, re.DOTALL)  # warnings may stand around it
    try:
        root = ET.fromstring(found[0] if found else "")  # noqa: S314 (of root's own program)
    except ET.ParseError:
        return Metadata()
    actions = {each.get("name", ""): each.get("automatic") for each in root.iter("action")}
    options = frozenset(option_name(each.get("name", "")) for each in root.iter("parameter"))
    return Metadata(options, frozenset(actions) or Metadata().actions, actions.get("on") == "1")


class FenceAgent:
    """A device's agent, with its secrets read and its metadata asked for.

    Args:
        device: as it is configured.
        timeout: seconds for each call.
        transcript: gets what the agent prints, without secrets.

    Raises:
        DeviceTrouble: here and from each method.
    """

    def __init__(self, device: FenceDevice, timeout: float, transcript: list[str] | None = None) -> None:
        self.name = Path(device.agent).name
        self._device = device
        self._timeout = timeout
        self._transcript = [] if transcript is None else transcript
        program = shutil.which(device.agent, path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin")
        if program is None:
            do = "apt-get install fence-agents, or correct agent in controld.toml"
            raise DeviceTrouble(f"there is no program {device.agent} on this node", do)
        self._program = program
        self._secrets = read_secrets(device.secrets) if device.secrets else []
        self.metadata = _metadata(self._run({"action": "metadata"}).output)
        # An agent writes an option that it does not know to syslog, with its value.
        self._options = dict(device.options) | {s.name: s.value for s in self._secrets if self._knows(s.name)}
        # To fence_pve nodename is the host of a guest, so it goes only to agents that have no plug.
        target = next(filter(self._knows, (*_PLUGS, "nodename")), None)
        if target and not self._options.keys() & {*_PLUGS, target, "key"}:
            self._options[target] = device.node

    def _knows(self, option: str) -> bool:
        return not self.metadata.options or option in self.metadata.options

    @property
    def aim(self) -> tuple[str, frozenset[tuple[str, str]]]:
        """What is the same for two devices that switch the same thing. A machine's own controller ignores the plug."""
        ignored = _PLUGS if "port_as_ip" in self.metadata.options - self._options.keys() else ()
        return self.name, frozenset(pair for pair in self._options.items() if pair[0] not in ignored)

    @property
    def unfences(self) -> bool:
        """Whether a node has to switch this device on after its boot."""
        return self._device.unfence or self.metadata.unfences

    def check_options(self) -> None:
        """Refuse options that the agent would pass over."""
        for name, _ in self._device.options:
            if not self._knows(name):
                near = difflib.get_close_matches(name, self.metadata.options, n=1)
                do = f"write {near[0]} in controld.toml" if near else f"correct controld.toml by `man {self.name}`"
                raise DeviceTrouble(f"{self.name} has no option {name}", do)
        for secret in self._secrets:
            if not self._knows(secret.name):
                why = f"{self._device.secrets} line {secret.line} is no option of {self.name}"
                raise DeviceTrouble(why, f"correct it by `man {self.name}`")

    def monitor(self) -> None:
        """See that the device answers."""
        if "monitor" in self.metadata.actions:
            self._call("monitor")

    def status(self) -> str:
        """The node is "on" or "off"; empty where the agent cannot tell, as fence_kdump."""
        if "status" not in self.metadata.actions:
            return ""
        return "off" if self._call("status", _OFF) == _OFF else "on"

    def switch(self, to: str) -> None:
        """Switch "off" or "on", and see that it is so."""
        self._call(to)
        if (found := self.status()) not in {to, ""}:
            why = f"{self.name} {to} has succeeded, but status says that {self._device.node} is {found}"
            raise DeviceTrouble(why, "look at the device")

    def _call(self, action: str, also_good: int = 0) -> int | None:
        result = self._run({**self._options, "action": action})
        lines = [one_line(_STAMP.sub("", line)) for line in self._without_secrets(result.output).splitlines()]
        lines = [line for line in lines if line and not line.startswith("Please use '-h'")]
        self._transcript += [f"{self.name} {action}: {line}" for line in lines]
        if result.code not in {0, also_good}:
            told = replace(result, output="".join(lines[-1:])[:TEXT_CHARACTERS]).text
            raise DeviceTrouble(f"{self.name} {action}: {told}", "mend the device, or its options in controld.toml")
        return result.code

    def _run(self, options: Mapping[str, str]) -> FenceResult:
        # Agents take blanks and one pair of quotes off a value.
        values = {k: f'"{v}"' if v != v.strip() or v.startswith('"') else v for k, v in options.items()}
        given = "".join(f"{name}={value}\n" for name, value in values.items()).encode("utf-8", "surrogateescape")
        return execute("the agent", (self._program,), self._timeout, given=given, kept=OUTPUT_BYTES)

    def _without_secrets(self, output: str) -> str:
        """Also as a traceback, a command line or a URL spells them."""
        if len(output.encode()) >= OUTPUT_BYTES:
            output = output.partition("\n")[2]  # the cut may have gone through a secret
        spellings: set[str] = set()
        for secret in self._secrets:
            raw = secret.value.encode("utf-8", "surrogateescape")
            text = raw.decode("utf-8", "backslashreplace")
            spellings |= {text, repr(text)[1:-1], repr(raw)[2:-1], shlex.quote(text), quote(raw), quote_plus(raw)}
        for spelling in sorted(spellings, key=len, reverse=True):
            output = output.replace(spelling, "***")
        return output
