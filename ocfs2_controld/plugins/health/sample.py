"""One reading of the kernel's state, and the parsers of its files. Pure."""

import re
import struct
from collections.abc import Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from typing import Final, NamedTuple

from protocol.frozen import EMPTY, frozen
from protocol.health import Problem

_DLM_RS_DONE: Final = 0x40
"""The bit in recover_status which says that this node has been through all steps of lock recovery but the last."""
_TCP_ESTABLISHED, _TCP_SYN_SENT = "01", "02"
_AWAITS_ACK: Final = "01"
"""The timer of a connection that has data in flight."""
MIN_RETRANSMITS: Final = 3
MIN_BULK_BYTES: Final = 2048
"""Unacknowledged data of this size is more than a few requests for locks. Recovery sends up to 4096 bytes at once."""
_FREEZE_INITIATOR: Final = re.compile(r"^FS Freeze Initiator: *(\d)", re.MULTILINE)
_FROZEN: Final = re.compile(r"^FS Frozen: *(\d)", re.MULTILINE)


@frozen
class LockRecovery:
    """The state of a lockspace's lock recovery, from /sys/kernel/dlm/LOCKSPACE.

    Attributes:
        done: whether it has finished on this node, except perhaps for its last step.
        asked: the node that was asked last, which is the one that it waits for while it is not done.
        steps: a bit for each step that it has passed.
        last_step_before: the seconds that it had spent in its last step when this daemon started.
    """

    done: bool
    asked: int
    steps: int = 0
    last_step_before: float = 0.0


@frozen
class RecoveryThread:
    """The kernel's thread that runs the recoveries of one lockspace.

    Attributes:
        runnable: it has a processor, or waits for one.
        ticks: its processor time.
        wakeups: how often it has slept.
    """

    runnable: bool
    ticks: int
    wakeups: int


@frozen
class ReplayFailure:
    """The last of the failed attempts to replay a journal, as OCFS2 has logged it.

    Attributes:
        node: whose journal it is.
        errno: of the last attempt.
        line: its number in the log, which tells one attempt from the next.
    """

    node: int
    errno: int
    line: int


@frozen
class Filesystem:
    """An OCFS2 or GFS2 that has a lockspace, whether or not the mount table lists it.

    Attributes:
        device: "MAJOR:MINOR".
        gfs2: whether it is GFS2.
        recovering: OCFS2: the nodes whose journals this node is replaying.
        blocked: GFS2: locks are blocked until the journals of all failed nodes are replayed.
        error: OCFS2: it has found corruption.
        withdrawn: GFS2: it has withdrawn.
        replay_failure: OCFS2: the last one, unless a replay has succeeded since.
        skipped_journal: GFS2: since its mount, it has been told of a failed node without that node's journal.
        frozen_here: GFS2: this node has frozen it for all nodes.
        refused_replays: GFS2: how often it has left a dirty journal because it is mounted read-only.
    """

    device: str
    gfs2: bool = False
    recovering: tuple[int, ...] = ()
    blocked: bool = False
    error: bool = False
    withdrawn: bool = False
    replay_failure: ReplayFailure | None = None
    skipped_journal: bool = False
    frozen_here: bool = False
    refused_replays: int = 0


@frozen
class Disk:
    """A block device, from /sys/dev/block.

    Attributes:
        name: the kernel's name for it, such as "dm-3".
        title: the name that an administrator knows, such as "/dev/mapper/mpatha".
        writes_done: how many writes, discards and flushes have completed.
        writes_pending: how many are in flight.
        sectors_written: without discards.
        read_ms: the total time of the reads that have ended.
        write_ms: likewise of writes, discards and flushes.
        sectors_read: with those of the test reads.
    """

    name: str
    title: str
    writes_done: int = 0
    writes_pending: int = 0
    sectors_written: int = 0
    read_ms: int = 0
    write_ms: int = 0
    sectors_read: int = 0


@frozen
class Endpoints:
    """The port and the addresses that the DLM connects to, from configfs.

    An address stays there as long as a lockspace uses the node.

    Attributes:
        port: the TCP port; 0 if the DLM is not set up, or uses SCTP.
        addresses: by node number.
    """

    port: int = 0
    addresses: Mapping[int, str] = EMPTY

    @property
    def tcp_table(self) -> str:
        """The name of the file in /proc/net that lists the connections to these addresses."""
        return "tcp6" if any(":" in address for address in self.addresses.values()) else "tcp"


@frozen
class Sample:
    """Everything that was read of the kernel's state at one time.

    Attributes:
        recoveries: by lockspace.
        filesystems: by lockspace. A GFS2 that has withdrawn is here after its lockspace has gone.
        disks: by "MAJOR:MINOR". A device that has been removed is missing.
        endpoints: the DLM's.
        retransmits: by peer address, how often the oldest unacknowledged packet of a DLM connection was sent again.
        aborted: the devices, as "MAJOR:MINOR", whose journal has been aborted since they were mounted.
        replayed: lockspace and journal of each replay that this node has finished since the previous sample.
        waiting: the thread ids of the test reads that wait for I/O, and not just for a processor.
        changing: the lockspaces of the filesystems whose mount or unmount is under way.
        refused: the findings writes_refused.
        full: the lockspaces for whose disks the kernel has reported a lack of space.
        replay_given_up: a recovery of OCFS2 has ended without replaying the failed node's journal.
        flowing: the addresses to which the DLM has connections, none of which waits in vain for an acknowledgement.
            None if the table of connections cannot be read.
        sending: those to which it is sending much data.
        recovery_threads: by pid. They are read only during a recovery.
        unmatched: the disks of the OCFS2 mounts that are under way. Nothing shows which lockspace each belongs to.
    """

    recoveries: Mapping[str, LockRecovery] = EMPTY
    filesystems: Mapping[str, Filesystem] = EMPTY
    disks: Mapping[str, Disk] = EMPTY
    endpoints: Endpoints = Endpoints()
    retransmits: Mapping[str, int] = EMPTY
    aborted: frozenset[str] = frozenset()
    replayed: tuple[tuple[str, int], ...] = ()
    waiting: frozenset[int] = frozenset()
    changing: frozenset[str] = frozenset()
    refused: tuple[Problem, ...] = ()
    full: frozenset[str] = frozenset()
    replay_given_up: bool = False
    flowing: frozenset[str] | None = frozenset()
    sending: frozenset[str] = frozenset()
    recovery_threads: Mapping[int, RecoveryThread] = EMPTY
    unmatched: tuple[Disk, ...] = ()

    def disks_of(self, lockspace: str) -> tuple[Disk, ...]:
        """Return the disk of a filesystem. During a mount of OCFS2, return all that may be it."""
        if lockspace not in self.filesystems:
            return self.unmatched
        disk = self.disks.get(self.filesystems[lockspace].device)
        return (disk,) if disk else ()


def parse_recovery(status: str, nodeid: str, last_step_before: float = 0.0) -> LockRecovery:
    """Parse a lockspace's files recover_status and recover_nodeid."""
    steps = int(status, 16)
    return LockRecovery(bool(steps & _DLM_RS_DONE), int(nodeid), steps, last_step_before)


def parse_recovery_thread(stat: str, status: str) -> RecoveryThread:
    """Parse a thread's files stat and status in /proc."""
    fields = stat.rpartition(")")[2].split()
    wakeups = status.partition("\nvoluntary_ctxt_switches:")[2].split()[0]
    return RecoveryThread(runnable=fields[0] == "R", ticks=int(fields[11]) + int(fields[12]), wakeups=int(wakeups))


def parse_frozen_here(status: str) -> bool:
    """Whether this node has frozen a GFS2, by the text of its file `status` in sysfs.

    Linux 6.1 has only the flag "FS Frozen", and sets it only on the node that has frozen the filesystem.
    """
    flag = _FREEZE_INITIATOR.search(status) or _FROZEN.search(status)
    return flag is not None and flag[1] == "1"


def parse_addr_list(text: str) -> str:
    """Return the first address in a node's addr_list in configfs, which is the one that TCP uses."""
    return str(ip_address(text.split()[1]))


class _Connection(NamedTuple):
    """A line of /proc/net/tcp. Data that cannot even be sent, as without a route, is counted in `probes`."""

    address: str
    state: str
    queued: int
    timer: str
    retransmits: int
    probes: int


def lines_of_port(table: str, port: int) -> list[str]:
    """Return the lines of /proc/net/tcp or tcp6 that have this port at either end."""
    suffix = f":{port:04X} "
    return [line for line in table.splitlines() if suffix in line]


def _connections(table: str, port: int) -> Iterator[_Connection]:
    for line in lines_of_port(table, port):
        with suppress(ValueError, struct.error):  # a line in another format must not cost the whole sample
            _, _, remote, state, queues, timer, retransmits, _, probes, *_ = line.split()
            address, queued = parse_address(remote.partition(":")[0]), int(queues.partition(":")[0], 16)
            yield _Connection(address, state, queued, timer.partition(":")[0], int(retransmits, 16), int(probes))


def parse_retransmits(table: str, port: int) -> dict[str, int]:
    """Return the peers whose connection on this port is retransmitting, and how often, by /proc/net/tcp or tcp6."""
    found: dict[str, int] = {}
    for connection in _connections(table, port):
        if connection.state in {_TCP_ESTABLISHED, _TCP_SYN_SENT} and connection.retransmits:
            found[connection.address] = max(found.get(connection.address, 0), connection.retransmits)
    return found


def parse_flowing(table: str, port: int) -> frozenset[str]:
    """Return the peers that have connections on this port, none of which waits in vain for an acknowledgement."""
    connected, jammed = set(), set()
    for connection in _connections(table, port):
        if connection.state == _TCP_ESTABLISHED:
            connected.add(connection.address)
        if max(connection.retransmits, connection.probes) >= MIN_RETRANSMITS:
            jammed.add(connection.address)
    return frozenset(connected - jammed)


def parse_sending(table: str, port: int) -> frozenset[str]:
    """Return the peers to which much data is on its way on this port, without having been lost or refused."""
    found = set()
    for connection in _connections(table, port):
        if connection.queued >= MIN_BULK_BYTES and connection.timer == _AWAITS_ACK and not connection.retransmits:
            found.add(connection.address)
    return frozenset(found)


def parse_address(text: str) -> str:
    """Parse an address of /proc/net/tcp, which the kernel prints as 32-bit words in the machine's byte order."""
    words = (struct.pack("=I", int(text[at : at + 8], 16)) for at in range(0, len(text), 8))
    address = ip_address(b"".join(words))
    return str(address.ipv4_mapped or address if isinstance(address, IPv6Address) else address)


def parse_replay_uevent(message: bytes) -> tuple[str, int] | None:
    """Return the lockspace and the journal, if a uevent says that GFS2 has replayed a journal.

    RECOVERY=Failed is no error: it is also sent when another node is already replaying that journal.
    """
    fields = dict(field.partition("=")[::2] for field in message.decode("utf-8", "surrogateescape").split("\0"))
    if (fields.get("SUBSYSTEM"), fields.get("RECOVERY")) != ("gfs2", "Done") or not fields.get("JID", "").isdecimal():
        return None
    return fields.get("LOCKTABLE", "").partition(":")[2], int(fields["JID"])
