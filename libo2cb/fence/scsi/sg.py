"""The reservation commands for SCSI, sent with sg_persist and mpathpersist. sg_io.py has a faster way for some.

A registration belongs to one connection, and the list of keys does not say to which. So `renew` has to ask.
"""

import os
import re
import threading
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from libo2cb.fence.scsi import parallel, sg_io, tools
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.tools import (
    MAX_ATTEMPTS,
    MPATHPERSIST,
    SG_COMPARE_AND_WRITE,
    SG_PERSIST,
    Answer,
    Outcome,
    Persistence,
    Tool,
)
from libo2cb.fence.scsi.transport import Transport
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks import block

SAVE_KEYS: Final = "if the storage is Linux's own target (LIO), run there: mkdir /etc/rtslib-fb-target/pr"
"""The remedy for a LIO that registers a key, and then answers NOT READY.

Debian's packages do not create the directory in which it saves its keys.
"""
_SECTOR_BYTES: Final = 512
_SHARING_SECONDS: Final = 1.0
_SENSE: Final = re.compile(r"Additional sense: (.+)")
_HOLDER: Final = re.compile(r"^\s+Key\s*=\s*0x([0-9a-f]+)\s*$", re.MULTILINE)


def parse(disk: str, reservation: str, keys: str) -> Reading:
    """Parse the answers to READ RESERVATION and READ KEYS, as either tool prints them."""
    holder = _HOLDER.search(reservation)
    found = [int(key, 16) for key in re.findall(r"^\s+0x([0-9a-f]+)\s*$", keys, re.MULTILINE)]
    count = re.search(r"(\d{1,9}) registered reservation key", keys)
    kind = re.search(r"scope.*type\s*[:=]\s*(.*\S)", reservation)
    unknown = any(
        text.strip() and not it and "PR generation" not in text for text, it in ((reservation, holder), (keys, found))
    )
    if unknown or (count and int(count[1]) != len(found)):
        return Reading(disk, error="the answer is incomplete or not understood")
    if kind and "registrants" not in kind[1].lower():
        return Reading(disk, error=f'another program has reserved it as "{kind[1]}"')
    # The types for "all registrants" show the holder 0.
    held_by = int(holder[1], 16) if holder else 0
    if holder and (not found or held_by not in {0, *found}):
        return Reading(disk, error="the reservation keeps changing")
    generation = int(counted[1], 16) if (counted := re.search(r"PR generation=0x([0-9a-f]{1,8})", keys)) else 0
    listed = tuple(sorted(found))
    return Reading(disk, frozenset(found), reserved=bool(holder), holder=held_by, listed=listed, generation=generation)


def read(path: str, program: str, tool: Tool, timeout: float) -> Reading:
    """Read a path's reservation and then its keys, so that a holder who has gone in between is noticed."""
    reading = Reading(path)
    for _ in range(MAX_ATTEMPTS):
        try:
            answers = [tools.send(path, program, tool, f"{tool.read} {what}", timeout) for what in ("-r", "-k")]
        except DeviceError as trouble:
            return Reading(path, error=str(trouble))
        if not (reading := parse(path, *answers)).error:
            break
    return reading


class Scsi(Transport):
    """The reservation commands for SCSI, which serve a fence device with the agent fence_scsi or fence_mpath."""

    tool = SG_PERSIST

    @property
    def _is_multipath(self) -> bool:
        return tools.tool_of(self._agent) is MPATHPERSIST

    def _is_direct(self, path: str) -> bool:
        """Whether to try SG_IO first. Not if controld.toml names a program, which then gets every command."""
        return self._program == "sg_persist" and sg_io.is_scsi_device(path)

    def read(self, path: str) -> Reading:
        """Read the reservation and the keys that this path shows."""
        try:
            if self._is_direct(path) and (reading := sg_io.read(path, self._timeout)):
                return reading
        except TimeoutError as error:
            return Reading(path, error=str(error))
        return read(path, self._program, SG_PERSIST, self._timeout)

    def lack(self, path: str) -> str:
        """Why the disk has no reservations that we can use, by its answer to REPORT CAPABILITIES; empty if it has."""
        lacks = "Write Exclusive, registrants only: 0" in self._send(path, f"{SG_PERSIST.read} -c")
        return 'it lacks the type "write exclusive, registrants only"' if lacks else ""

    def _persistence(self, path: str) -> Persistence | None:
        try:
            if self._is_direct(path) and (found := sg_io.persistence(path, self._timeout)):
                return found
        except TimeoutError:
            return None
        answer = self._send(path, f"{SG_PERSIST.read} -c")
        capable = "(PTPL_C): 1" in answer
        # Nothing but zeros may be a failure that the driver has turned into a success.
        return Persistence(capable, "(PTPL_A): 1" in answer) if capable or "(TMV): 0" not in answer else None

    def wants_aptpl(self, paths: Sequence[str]) -> bool:
        """Whether a registration needs the flag APTPL. After one without it, no node's key survives a power loss."""
        return self._needs_aptpl(self.persistence(paths))

    def _needs_aptpl(self, found: Persistence | None) -> bool:
        asked = self._agent.option("aptpl") != "0"
        return asked if found is None else found.active or (found.capable and asked)

    def _with_aptpl(self, send: Callable[[str], Answer], arguments: str, found: Persistence | None) -> Answer:
        """Send a registration with APTPL if it needs that, and again without if the disk refuses the flag."""
        if self._needs_aptpl(found) and (answer := send(f"{arguments} -Z")).outcome is not Outcome.UNSUPPORTED:
            return answer
        return send(arguments)

    def renew(self, path: str, key: int) -> Answer:
        """Send a plain REGISTER, with our key as both the old and the new one."""
        return self.renewal(key)(path)

    def renewal(self, key: int) -> Callable[[str], Answer]:
        """Return `renew` as a function of the path, for one test of all paths of a disk.

        Only the first path is asked for the disk's capabilities, unless it fails or is slow.
        """
        first, answered, shared = threading.Lock(), threading.Event(), list[Persistence | None]()

        def renew(path: str) -> Answer:
            if first.acquire(blocking=False):
                shared.append(found := self.persistence([path]))
                answered.set()
            else:
                found = (shared[0] if answered.wait(_SHARING_SECONDS) else None) or self.persistence([path])
            try:
                if self._is_direct(path) and sg_io.renew(path, key, self._timeout, aptpl=self._needs_aptpl(found)):
                    return Answer(Outcome.DONE)
            except TimeoutError as error:
                return Answer(Outcome.UNANSWERED, text=str(error))
            return self._with_aptpl(partial(self._run, path), f"-n -y -o -G -K {key:x} -S {key:x}", found)

        return renew

    def register(self, disk: str, key: int, reading: Reading) -> list[Answer]:
        """Register with REGISTER AND IGNORE EXISTING KEY, which also replaces the key that multipathd has stored."""
        tool, paths = (MPATHPERSIST, [disk]) if self._is_multipath else (SG_PERSIST, block.paths(disk))
        alone = not self._is_multipath and len(paths) == 1
        moved = alone and key in reading.keys and self.renew(paths[0], key).outcome is Outcome.CONFLICT
        program, found = self._agent.option(tool.option), self.persistence([each.disk for each in reading.paths])
        senders = (partial(tools.run, path, program, tool, timeout=self._timeout) for path in paths)
        answers = [self._with_aptpl(send, tool.register.format(key=key), found) for send in senders]
        if moved and answers[0].outcome in {Outcome.DONE, Outcome.NOT_READY}:
            self._take_over(paths[0], key)
        return [answer for answer in answers if not answer.ok]

    def try_writes(self, disk: str) -> dict[str, Answer]:
        """Try a write on each path, with COMPARE AND WRITE.

        A WRITE of no blocks would prove nothing: LIO accepts that from a fenced node.
        """
        live = block.live_paths(disk)
        answers = parallel.on_each(live, self._compare_and_write, lambda it: it.ok) if live else {}
        down = Answer(Outcome.FAILED, text="the path is down, or does not answer")
        return {path: answers.get(path, down) for path in block.paths(disk)}

    def _compare_and_write(self, path: str) -> Answer:
        """Compare the first block with random data. That does not match, so nothing is written.

        A block that was read from the disk would match, and could then undo a write of another node.
        """
        device = block.in_sysfs(path)
        size = int((device and block.attribute(device, "queue/logical_block_size")) or _SECTOR_BYTES)
        program = self._agent.option(SG_COMPARE_AND_WRITE.option) or "sg_compare_and_write"
        arguments = f"--verbose --in=- --lba=0 --xferlen={2 * size}"
        answer = tools.run(path, program, SG_COMPARE_AND_WRITE, arguments, self._timeout, given=2 * os.urandom(size))
        if answer.ok:
            return Answer(Outcome.FAILED, text="the storage or its driver reports that a random block has matched")
        if sense := _SENSE.search(answer.output):  # with --verbose, the last line need not be the cause
            answer = answer._replace(text=sense[1])
        return Answer(Outcome.DONE) if answer.outcome is Outcome.MISCOMPARE else answer

    def _take_over(self, path: str, key: int) -> None:
        """Move the reservation here if an earlier connection of this node holds it: LIO lets no other one write.

        The disk refuses this from a node that has been fenced meanwhile.
        """
        holder = _HOLDER.search(self._send(path, f"{SG_PERSIST.read} -r"))
        if holder and int(holder[1], 16) == key:
            self._send(path, f"-n -o -P -T 5 -K {key:x} -S {key:x}")
