"""Keeps secrets out of a bug report.

Files of secrets and corosync's authkey are never collected. The configuration is rewritten from an allowlist, because a
password can sit in any argument of a fence command or any option of an agent. Every value withheld in these ways is
then also removed from all other files, in case a program has echoed it into a log.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from libo2cb.config import Config, ConfigError
from libo2cb.config.fencing import FenceDevice, option_name
from libo2cb.config.reading import MAX_FILE_BYTES, parse_toml
from libo2cb.config.text import decode
from libo2cb.config.values import SECRET
from libo2cb.human import clean

MASK: Final = "REDACTED"
MIN_WORD: Final = 4
"""Characters from which a word of a fence command is taken for a possible password."""
MIN_SUBSTRING: Final = 8
"""Characters from which a secret is also masked inside a longer word."""

_PUBLIC_OPTIONS: Final = re.compile(
    r"ip|ipaddr|ipport|plug|port|devices?|lanplus|method|cipher|privlvl|aptpl|ssl\w*|delay|\w+_(timeout|wait)"
)
_PUBLIC_DEVICE_KEYS: Final = frozenset(FenceDevice.model_fields) - {"options"}
_LOG_WORDS: Final = frozenset({"node", "name", "time", "event", "fence", "status", "true", "false", "null", "corosync"})
"""Common in fence scripts, and masking them would make the logs unreadable."""
_NAMED_SECRET: Final = re.compile(
    # corosync has a "token" too, but that is a number of milliseconds.
    rf"""(?i)(?!token[ \t]*:[ \t]*\d+\s)((?:{SECRET.pattern}|secret|community)\\*["']?[ \t]*[=:][ \t]*)"""
    r"""(?:(\\*["']).*?\2|[^\s"\\]+)"""
)
_COROSYNC_KEY: Final = re.compile(r"(?m)^([ \t]*key[ \t]*:[ \t]*|totem\.key \(\w+\) = ).*")
_URL_PASSWORD: Final = re.compile(r"(://[^\s/:@]*:)[^\s/]+(?=@)")


class Censor:
    """Learns the secrets from a configuration file, which may be invalid, and removes them from text.

    Attributes:
        configuration: the file without secrets and comments, as JSON; or why it is not shown.
    """

    def __init__(self, path: Path) -> None:
        self._secrets: set[str] = set()
        self.configuration = self._read(path)
        forms = sorted({form for secret in self._secrets for form in _spellings(secret)}, key=len, reverse=True)
        self._known = re.compile("|".join(map(_pattern, forms))) if forms else None

    def apply(self, text: str) -> str:
        """The text without the known secrets, and without whatever is labelled as one."""
        if self._known is not None:
            text = self._known.sub(MASK, text)
        text = _NAMED_SECRET.sub(rf"\1\2{MASK}\2", text)
        return _URL_PASSWORD.sub(rf"\1{MASK}", _COROSYNC_KEY.sub(rf"\1{MASK}", text))

    def redacted(self, tables: Mapping[str, Any]) -> dict[str, Any]:
        """The tables of a configuration, with MASK for each value that may be a secret."""
        return {name: self._table(name, table) for name, table in tables.items()}

    def _read(self, path: Path) -> str:
        try:
            text = _text_of(path)
        except (OSError, ValueError) as error:
            return json.dumps({"error": f"cannot read {path}: {getattr(error, 'strerror', None) or 'not text'}"})
        try:
            tables = parse_toml(text, path)
        except ConfigError:
            self._learn_from_broken(text)
            return json.dumps({"error": f"{path} is not valid TOML, so it is left out; see check.txt"})
        return json.dumps(self.redacted(tables), indent=2, default=str)

    def _table(self, name: str, table: Any) -> Any:
        if not isinstance(table, dict):
            return self._withhold(table)
        known = _keys_of(name)
        return {key: self._value(key, value) if key in known else self._withhold(value) for key, value in table.items()}

    def _value(self, key: str, value: Any) -> Any:
        if value == []:
            return value
        if key == "device" and isinstance(value, list):
            return list(map(self._device, value))
        if key == "command" and isinstance(value, list) and re.fullmatch(r"[\w/.+-]+", str(value[0])):
            return [value[0], *map(self._withhold, value[1:])]
        return self._withhold(value) if key in {"command", "device"} or isinstance(value, dict) else value

    def _device(self, device: Any) -> Any:
        if not isinstance(device, dict):
            return self._withhold(device)
        self._learn_file(str(device.get("secrets", "")))
        shown: dict[str, Any] = {}
        for key, value in device.items():
            if key == "options" and isinstance(value, dict):
                shown[key] = {name: self._option(name, setting) for name, setting in value.items()}
            else:
                shown[key] = value if key in _PUBLIC_DEVICE_KEYS and " " not in str(value) else self._withhold(value)
        return shown

    def _option(self, name: str, value: Any) -> Any:
        return value if _PUBLIC_OPTIONS.fullmatch(option_name(name)) else self._withhold(value)

    def _withhold(self, value: Any) -> str:
        self._learn_words(_strings(value))
        return MASK

    def _learn_words(self, texts: Iterable[str]) -> None:
        self._secrets |= {word for text in texts for word in _words(text) if len(word) >= MIN_WORD} - _LOG_WORDS

    def _learn_file(self, path: str) -> None:
        """Unlike read_secrets(), this also reads a file with the wrong mode or with a malformed line."""
        with suppress(OSError, ValueError):
            for line in _text_of(Path(path)).splitlines():
                if not line.lstrip().startswith("#"):
                    value = line.split("=", 1)[-1].strip()
                    self._secrets |= {value, value.strip("\"'")} - {""}

    def _learn_from_broken(self, text: str) -> None:
        """An error message may quote any line, so each line that is not clearly harmless is taken for secret."""
        public = {key for table in Config.model_fields for key in _keys_of(table)} | _PUBLIC_DEVICE_KEYS
        for line in map(str.strip, text.splitlines()):
            key, _, value = (part.strip() for part in line.partition("="))
            if key == "secrets":
                self._learn_file(value.partition("#")[0].strip(" \"'"))
            if key in {"command", "device", "options"}:
                self._learn_words([value])
            elif key not in public and not re.fullmatch(r"#.*|\[+[a-z.]+\]*", line):
                self._learn_words([line])


def _keys_of(table: str) -> Iterable[str]:
    field = Config.model_fields.get(table)
    return getattr(field.annotation, "model_fields", ()) if field else ()


def _text_of(path: Path) -> str:
    if not path.is_file():
        raise FileNotFoundError(0, "not a regular file")
    with path.open("rb") as file:
        return decode(file.read(MAX_FILE_BYTES))


def _strings(value: Any) -> Iterator[str]:
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _strings(item)
    elif not isinstance(value, bool):
        yield str(value)


def _words(text: str) -> Iterator[str]:
    """Every part of an argument or a script that may be a password, which may itself contain a separator."""
    quoted = (match[2] for match in re.finditer(r"""(["'])(.*?)\1""", text))
    for chunk in (text, *text.split(), *quoted):
        for word in (chunk, chunk.partition("=")[2], *re.split(r"""[\s"'=:,;@\[\]]""", chunk)):
            if not re.fullmatch(r"--[a-z-]+", word):
                yield re.sub(r"^-[^-]", "", word)  # -pVALUE


def _pattern(secret: str) -> str:
    if len(secret) >= MIN_SUBSTRING:
        return re.escape(secret)
    return rf"(?:(?<!\w)|(?<=\\[nrt])){re.escape(secret)}(?!\w)"  # a word also begins after an escaped newline


def _spellings(secret: str) -> set[str]:
    """How a secret can appear in a log: as it is, escaped, URL-encoded, or inside one or two JSON strings."""
    forms = {secret, clean(secret), quote(secret, safe="", errors="surrogateescape")}
    for _ in range(2):
        forms |= {json.dumps(form, ensure_ascii=ascii_only)[1:-1] for form in forms for ascii_only in (True, False)}
    return forms
