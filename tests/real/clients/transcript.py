"""A transcript of the exchange between clients, daemon and kernel, compared with an expected one.

    $ mount.ocfs2 /dev/LOOP MNT/a        a client, as it was called
        connect
      > MOUNT ocfs2 UUID demo ...        a record of exactly 256 bytes to the daemon, without its NULs
      < STATUS 0 OK                      a record from the daemon
        mount(2) ...                     a system call, and its result
      | ...                              the client's output
      exit 0
    = vm: running, ...                   the daemon's report once it has settled

Values that differ between runs are normalized.
"""

import os
import re
from collections.abc import Iterable, Iterator
from errno import errorcode
from itertools import groupby
from pathlib import Path
from typing import Final

from protocol.framing import RECORD
from tests import expected
from tests.process.lab import OCFS2, Volume
from tests.real.clients.kernel import Action
from tests.real.clients.lab import Client, ClientNode, Ran

EXPECTED: Final = Path(__file__).with_name("expected")


class Transcript:
    """The transcript of one node.

    Args:
        node: the node.
        name: of the file with the expected transcript.
        volumes: their UUIDs are replaced with UUID, UUID2 and so on.
    """

    def __init__(self, node: ClientNode, name: str, *volumes: Volume) -> None:
        self.node = node
        self._path = EXPECTED / f"{name}.txt"
        self._volumes = volumes
        self._lines: list[str] = []

    def run(self, program: str, *arguments: str | Path) -> Ran:
        """Run a client, and record it."""
        return self.ended(self.node.begin(program, *arguments))

    def ended(self, client: Client) -> Ran:
        """Wait until a client exits, and record it."""
        return self.record(client.command, client.wait())

    def record(self, command: Iterable[str], ran: Ran) -> Ran:
        """Record what a client did."""
        self._lines += ["$ " + " ".join(map(_quoted, command)), *_action_lines(ran.actions)]
        self._lines += [f"  | {line}".rstrip() for line in ran.output.splitlines()]
        self._lines.append(f"  exit {ran.code}" if ran.code >= 0 else f"  killed by signal {-ran.code}")
        return ran

    def unmount(self, point: str) -> None:
        """The kernel's umount(2), with the helper that it runs."""
        ran = self.node.unmount(point)
        self._lines.append(f"# umount(2) {point}" + ("" if ran else ": mounted elsewhere too, no helper is run"))
        if ran is not None:
            self.record(["ocfs2_hb_ctl", "-K", "-u", "UUID"], ran)

    def note(self, text: str) -> None:
        """Add a comment to the transcript."""
        self._lines.append(f"# {text}")

    def in_use(self, volume: Volume, points: Iterable[str] = (), holders: Iterable[str] = ()) -> None:
        """Wait until the group runs with these mount points and holders, and record that."""
        points, holders = sorted(points), sorted(holders)
        self.node.in_use(volume, points, holders)
        links = ", ".join(self.node.links(volume))
        on = ", ".join(points) or "nowhere"
        by = f", held by {', '.join(holders)}" if holders else ""
        self._lines.append(f"= {volume.label}: running, mounted on {on}{by}, linked: {links}")

    def unused(self) -> None:
        """Wait until no group is left, and record that."""
        self.node.unused()
        self._lines.append("= no group, no region")

    def unrequested_mount(self, point: str) -> None:
        """Wait until the daemon warns of a mount that was not requested, and record that."""
        line = self.node.event(OCFS2, "waiting", what=f"the mount group of {point}")
        self._lines.append(f"= {line['level']}: {line['what']}: {line['cause']}")

    def check(self) -> None:
        """Compare with the expected transcript.

        Raises:
            AssertionError: they differ; the text is the diff.
        """
        expected.check(self._path, self._folded("\n".join(self._lines) + "\n"))

    def _folded(self, text: str) -> str:
        for number, volume in enumerate(self._volumes, 1):
            word = f"UUID{number if number > 1 else ''}"
            text = text.replace(volume.uuid, word).replace(volume.uuid.lower(), word.lower())
        text = text.replace(f"{self.node.home.root}/mnt", "MNT").replace(str(self.node.lab.sandbox.root), "DIR")
        text = re.sub(r"\bpid \d+", "pid N", re.sub(r"/dev/loop\d+", "/dev/LOOP", text))
        # Column widths depend on the device's name, so runs of spaces in the clients' output are collapsed.
        return re.sub(r"^  \|.*$", lambda line: "  " + re.sub(r" +", " ", line[0].strip()), text, flags=re.MULTILINE)


def records_of(actions: Iterable[Action], word: str) -> list[str]:
    """The records that a client wrote, or read, as text."""
    data = b"".join(action.data for action in actions if action.word == word)
    records = [data[at : at + RECORD] for at in range(0, len(data), RECORD)]
    return [os.fsdecode(record.partition(b"\0")[0]) for record in records]


def _quoted(word: str) -> str:
    return f'"{word}"' if " " in word or not word else word


def _action_lines(actions: Iterable[Action]) -> Iterator[str]:
    """The transcript lines of a client's actions. They do not depend on how the bytes were split into calls."""
    for word, group in groupby(actions, key=lambda action: action.word):
        match word:
            case "write" | "read":
                yield from _records(">" if word == "write" else "<", b"".join(action.data for action in group))
            case "mount":
                for action in group:
                    source, point, kind, flags, data = action.words
                    answer = errorcode.get(action.errno, str(action.errno)) if action.errno else "0"
                    yield f'    mount(2) {source} {point} {kind} {flags} "{data}": {answer}'
            case _:
                yield from (f"    {word}" for _ in group)


def _records(mark: str, data: bytes) -> Iterator[str]:
    for at in range(0, len(data), RECORD):
        record = data[at : at + RECORD]
        text, _, padding = record.partition(b"\0")
        shown = os.fsdecode(text)
        if len(record) < RECORD or len(text) == RECORD or padding.strip(b"\0"):
            shown += f"   [no record: {len(record)} bytes, {len(padding)} behind the first NUL]"
        yield f"  {mark} {shown}".replace("\n", "\\n")
    if not data:
        yield f"  {mark} (end of the connection)"
