"""What a fence device has reported about a node, kept across restarts and reboots.

Each fact is an empty file, named after the node and the device's options. So the daemon and the tools need no lock,
no crash leaves half a record, and a change of the options starts from nothing.
"""

import os
from enum import Enum, auto
from pathlib import Path
from urllib.parse import quote

from libo2cb.files import sync


class Trust(Enum):
    """Whether the device is known to tell on from off for the node."""

    UNKNOWN = auto()
    SEEN_ON = auto()
    OFF_WHILE_RUNNING = auto()


_unsaved_doubts: set[Path] = set()
"""Doubts that could not be written, as on a full disk. They hold for as long as this process runs."""
_unsaved_proofs: set[Path] = set()
"""Likewise the answers "on". Without them, the recovery after a power failure would wait for an operator."""


class Evidence:
    """The record of one device for one node. No method raises: a full disk must not stop a fence.

    Args:
        state_dir: where records are kept; with None nothing is remembered.
        fingerprint: changes with the device's options.
    """

    def __init__(self, state_dir: Path | None, node: str, fingerprint: str) -> None:
        self._stored = state_dir is not None
        directory = (state_dir or Path()) / "fence-evidence"
        stem = f"{quote(node.casefold(), safe='', errors='backslashreplace')[:100]}.{fingerprint}"
        self._on_file = directory / f"{stem}.seen-on"
        self.doubt_file = directory / f"{stem}.off-while-running"

    def read(self) -> Trust:
        """What is known."""
        if not self._stored:
            return Trust.UNKNOWN
        if self.doubt_file in _unsaved_doubts or os.path.lexists(self.doubt_file):
            return Trust.OFF_WHILE_RUNNING
        return Trust.SEEN_ON if self._on_file in _unsaved_proofs or os.path.lexists(self._on_file) else Trust.UNKNOWN

    def saw_on(self, *, forgive: bool) -> str:
        """The device has reported the node on; returns why that could not be recorded, or "".

        Args:
            forgive: an earlier "off" for the running node no longer counts against the device.
        """
        if forgive:
            _unsaved_doubts.discard(self.doubt_file)
        _unsaved_proofs.discard(self._on_file)
        if error := self._change(self._on_file, self.doubt_file if forgive else None):
            _unsaved_proofs.add(self._on_file)
        return error

    def saw_off_while_running(self) -> None:
        """The device has reported the node off while it was a member."""
        _unsaved_proofs.discard(self._on_file)
        if self._change(self.doubt_file, self._on_file):
            _unsaved_doubts.add(self.doubt_file)

    def _change(self, create: Path, remove: Path | None) -> str:
        """Removes first, which works on a full disk too."""
        if not self._stored:
            return ""
        try:
            if remove is not None:
                remove.unlink(missing_ok=True)
            create.parent.parent.mkdir(mode=0o755, exist_ok=True)
            create.parent.mkdir(mode=0o700, exist_ok=True)
            create.touch(mode=0o600)
            sync(*create.parents[:3])
        except OSError as error:
            return f"{create.parent}: {error.strerror}"
        return ""
