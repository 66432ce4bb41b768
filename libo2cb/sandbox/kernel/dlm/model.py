"""A pure, hashable model of one node's fs/dlm: comms entries, lockspace member entries ("links") and lockspaces.

Every call returns the next state, or raises OSError with a real kernel's errno. The sandbox stores the state in a file;
the simulation and the state search keep it in memory.

fs/dlm rejects very little. Where it would accept a call and then corrupt a volume or hang, the model raises UnsafeCall.
For that the caller must report node failures (`lose`, `fence`, `heal`), which a real kernel does not know about. A
START before all members have stopped cannot be detected on one node; barrier.py checks that.

Recovery is instantaneous here, and never fails. The simulation of GFS2 divides it into steps.
"""

import errno
from typing import Final

from libo2cb.kernel.dlm.port import Waits
from libo2cb.sandbox.kernel.dlm.parts import (
    MAX_VALUES,
    MIN_VALUES,
    SETTINGS,
    Comm,
    Fate,
    Link,
    Monitor,
    Space,
    same_address,
)
from libo2cb.sandbox.kernel.rules import refuse
from protocol.frozen import EMPTY, FrozenMap, frozen, replace

MAX_ADDRESSES: Final = 3
NAME_BYTES: Final = 64


class UnsafeCall(Exception):
    """A real kernel would accept this call, and it would break the cluster.

    Attributes:
        after: the resulting state; None if the call would never return or the machine would crash.
    """

    def __init__(self, rule: str, after: "DlmKernel | None") -> None:
        super().__init__(rule)
        self.after = after


@frozen
class DlmKernel:
    """The state of fs/dlm on one node.

    Attributes:
        cluster: name of the cluster directory; "" if there is none.
        name: the cluster_name attribute. It and the settings outlive the directory.
        settings: the other cluster attributes.
        mark: the socket mark in effect. It is kept although a new cluster directory shows 0.
        comms: the comms entries, by directory name.
        peers: addresses by node number. The kernel connects to these, whichever entry they were written to.
        ours: name of this node's comms entry: the first one that was marked local.
        links: the member entries, by lockspace and directory name.
        monitor: state of /dev/dlm-monitor.
        stack: OCFS2's cluster_stack.
    """

    cluster: str = ""
    name: str = ""
    settings: FrozenMap[str, int] = SETTINGS
    mark: int = 0
    comms: FrozenMap[str, Comm] = EMPTY
    peers: FrozenMap[int, tuple[bytes, ...]] = EMPTY
    ours: str = ""
    links: FrozenMap[str, FrozenMap[str, Link]] = EMPTY
    spaces: FrozenMap[str, Space] = EMPTY
    monitor: Monitor = Monitor.UNUSED
    stack: str = "o2cb"

    # The cluster directory and comms entries.

    def make_cluster(self, name: str) -> "DlmKernel":
        """Create the cluster directory. EEXIST if it exists."""
        if name == self.cluster:
            raise refuse(errno.EEXIST)
        if self.cluster:
            raise UnsafeCall("a second cluster takes over from the first", None)
        return replace(self, cluster=name, settings=self.settings.put("mark", 0))

    def remove_cluster(self) -> "DlmKernel":
        """Remove the cluster directory. ENOTEMPTY while comms/ or spaces/ has entries."""
        if self.comms or self.links:
            raise refuse(errno.ENOTEMPTY)
        return replace(self, cluster="")

    def set_setting(self, setting: str, value: int) -> "DlmKernel":
        """Set a cluster attribute. EINVAL if out of range; EBUSY for protocol and tcp_port while a lockspace exists."""
        if not MIN_VALUES.get(setting, 0) <= value <= MAX_VALUES.get(setting, value):
            raise refuse(errno.EINVAL)
        if setting in {"protocol", "tcp_port"} and self.spaces:
            raise refuse(errno.EBUSY)
        mark = value if setting == "mark" else self.mark
        return replace(self, settings=self.settings.put(setting, value), mark=mark)

    def make_comm(self, name: str) -> "DlmKernel":
        """Create a comms entry. EEXIST if it exists."""
        if name in self.comms:
            raise refuse(errno.EEXIST)
        return replace(self, comms=self.comms.put(name, Comm()))

    def set_comm(self, name: str, number: int) -> "DlmKernel":
        """Set a comms entry's nodeid. It must precede the addresses, which are stored by node number."""
        return self._put(name, replace(self.comms[name], number=number))

    def add_address(self, name: str, address: bytes) -> "DlmKernel":
        """Add an address. ENOSPC for the fourth of an entry or node number; EEXIST if the number already has it."""
        comm = self.comms[name]
        known = self.peers.get(comm.number, ())
        if len(comm.addresses) >= MAX_ADDRESSES:
            raise refuse(errno.ENOSPC)
        if any(same_address(old, address) for old in known):
            raise refuse(errno.EEXIST)
        if len(known) >= MAX_ADDRESSES:
            raise refuse(errno.ENOSPC)
        after = replace(self, peers=self.peers.put(comm.number, (*known, address)))
        return after._put(name, replace(comm, addresses=(*comm.addresses, address)))  # noqa: SLF001 (same class)

    def set_mark(self, name: str, mark: int) -> "DlmKernel":
        """Set a node's socket mark; 0 means the cluster's. ENOENT until the node number has an address."""
        comm = self.comms[name]
        if comm.number not in self.peers:
            raise refuse(errno.ENOENT)
        return self._put(name, replace(comm, mark=mark or self.mark))

    def set_local(self, name: str, local: int) -> "DlmKernel":
        """Set the local attribute. The first entry marked local stays this node, whatever is written later."""
        changed = self._put(name, replace(self.comms[name], local=local))
        return replace(changed, ours=name) if local and not self.ours else changed

    def remove_comm(self, name: str) -> "DlmKernel":
        """Remove a comms entry. Always accepted; lockspace members with its number count as failed from now on."""
        number = self.comms[name].number
        after = replace(
            self,
            comms=self.comms.without(name),
            ours="" if name == self.ours else self.ours,
            links=FrozenMap({space: _unknown(links, number) for space, links in self.links.items()}),
            spaces=FrozenMap(
                {
                    name: replace(s, members=tuple(_forgotten(m, number) for m in s.members))
                    for name, s in self.spaces.items()
                }
            ),
        )
        # The addresses are freed with the connection. This node has no connection to itself, so it keeps its own.
        if number != after.number and number in self.peers:
            after = replace(after, peers=self.peers.without(number))
        if name == self.ours and self.spaces:
            raise UnsafeCall("the local comms entry is removed while a lockspace exists", after)
        if any(space.running and number in _numbers(space.members) for space in self.spaces.values()):
            raise UnsafeCall("a node's comms entry is removed while a running lockspace has it", after)
        return after

    def _put(self, name: str, comm: Comm) -> "DlmKernel":
        return replace(self, comms=self.comms.put(name, comm))

    def has(self, number: int) -> bool:
        """Return whether a comms entry has this node number."""
        return any(comm.number == number for comm in self.comms.values())

    @property
    def number(self) -> int:
        """This node's number; 0 until the kernel knows it."""
        return self.comms[self.ours].number if self.ours else 0

    # Lockspace member entries.

    def make_links(self, space: str) -> "DlmKernel":
        """Create the directory for a lockspace's member entries. EEXIST if it exists."""
        if space in self.links:
            raise refuse(errno.EEXIST)
        return replace(self, links=self.links.put(space, EMPTY))

    def remove_links(self, space: str) -> "DlmKernel":
        """Remove the directory for a lockspace's member entries. ENOTEMPTY while it has any."""
        if self.links[space]:
            raise refuse(errno.ENOTEMPTY)
        return replace(self, links=self.links.without(space))

    def make_link(self, space: str, name: str) -> "DlmKernel":
        """Create a member entry. EEXIST if it exists."""
        if name in self.links[space]:
            raise refuse(errno.EEXIST)
        return self._link(space, name, Link())

    def set_link(self, space: str, name: str, number: int) -> "DlmKernel":
        """Set a member entry's nodeid."""
        return self._link(space, name, replace(self.links[space][name], number=number, known=self.has(number)))

    def set_weight(self, space: str, name: str, weight: int) -> "DlmKernel":
        """Set a member entry's weight. EINVAL if it is negative."""
        if weight < 0:
            raise refuse(errno.EINVAL)
        return self._link(space, name, replace(self.links[space][name], weight=weight))

    def set_release_recover(self, space: str, name: str, value: int) -> "DlmKernel":
        """Have the node's journal replayed when this member entry is removed."""
        return self._link(space, name, replace(self.links[space][name], release_recover=value))

    def remove_link(self, space: str, name: str) -> "DlmKernel":
        """Remove a member entry. Always accepted."""
        after = replace(self, links=self.links.put(space, self.links[space].without(name)))
        link = self.links[space][name]
        if link.release_recover and (old := self.spaces.get(space)):
            after = replace(after, spaces=self.spaces.put(space, replace(old, to_replay=(*old.to_replay, link.number))))
        if link.fate is Fate.LOST:
            raise UnsafeCall("a failed node is removed before it is fenced", after)
        return after

    def _link(self, space: str, name: str, link: Link) -> "DlmKernel":
        return replace(self, links=self.links.put(space, self.links[space].put(name, link)))

    # The daemon's operations on lockspaces.

    def stop(self, name: str) -> "DlmKernel":
        """Stop a lockspace (control=0)."""
        if self.spaces[name].ending:
            raise UnsafeCall("control=0 comes after an answered leave", None)
        return self._space(name, replace(self.spaces[name], running=False))

    def start(self, name: str) -> "DlmKernel":
        """Start a lockspace (control=1). Silently starts nothing if it has no member entries or is already running."""
        space, links = self.spaces[name], self.links.get(name, EMPTY)
        if space.ending:
            raise UnsafeCall("control=1 comes after an answered leave", None)
        if not links:
            return self
        read = FrozenMap({at: replace(link, new=False) for at, link in links.items()})
        after = replace(self, links=self.links.put(name, read))
        if space.running:
            if any(link.new for link in links.values()):
                raise UnsafeCall("control=1 on a running lockspace: a node that has rejoined would go unnoticed", after)
            return after
        members = tuple(sorted(read.values(), key=lambda link: link.number))
        joined = space.joined or space.waits is None
        after = after._space(name, replace(space, running=True, members=members, joined=joined))  # noqa: SLF001 (same class)
        if not all(self.has(link.number) for link in members):
            raise UnsafeCall("a lockspace starts with a node that the kernel cannot reach", None)
        stay = _numbers(tuple(link for link in links.values() if not link.new))
        failed = any(m.fate is not Fate.WELL and m.known for m in space.members if m.number not in stay)
        # While a uevent is pending, nothing is mounted here, and a mount checks all journals by itself.
        if failed and space.waits is None:
            raise UnsafeCall("control=1 after a failure while the old comms entry exists", after)
        return after

    def set_id(self, name: str, number: int) -> "DlmKernel":
        """Set the id attribute."""
        return self._space(name, replace(self.spaces[name], id=number))

    def set_nodir(self, name: str, value: int) -> "DlmKernel":
        """Set the nodir attribute, which can never be cleared again."""
        return self._space(name, replace(self.spaces[name], nodir=1)) if value == 1 else self

    def answer(self, name: str, result: int) -> "DlmKernel":
        """Write event_done. If no uevent is pending, the result is kept for the next one."""
        space = self.spaces[name]
        if space.waits is None:
            raise UnsafeCall("event_done is written twice", self._space(name, replace(space, spare=result)))
        return self._space(name, _answered(space, result))

    def _space(self, name: str, space: Space) -> "DlmKernel":
        return replace(self, spaces=self.spaces.put(name, space))

    # Programs joining and leaving lockspaces.

    @property
    def blocked(self) -> str:
        """The lockspace whose join or leave is in progress and blocks the next one; "" if there is none."""
        return next(
            (name for name, space in self.spaces.items() if space.ending or not space.joined or space.waits), ""
        )

    @property
    def owed(self) -> str:
        """The lockspace with an unanswered uevent. A run that ends with one has left a process unkillable."""
        return next((name for name, space in self.spaces.items() if space.waits), "")

    def join(
        self, name: str, *, cluster: str | None = None, stack: str = "", new_only: bool = False, gfs2: bool = False
    ) -> "DlmKernel":
        """Create a lockspace for a program, or share the existing one. Requires that `blocked` is empty.

        Fails with EBUSY if the volume's cluster stack is not the kernel's, ENOTCONN without a local node, EINVAL for a
        bad name, EUNATCH without a daemon, EBADR for another cluster's volume, and EEXIST with `new_only`.

        Args:
            cluster: the volume's cluster name; None if the program does not care.
            stack: the volume's cluster stack, for a mount.
            new_only: fail instead of sharing.
            gfs2: the program is a GFS2 mount.
        """
        if stack and stack != self.stack:
            raise refuse(errno.EBUSY)
        if not self.spaces and not (self.ours and self.comms[self.ours].addresses):
            raise refuse(errno.ENOTCONN)
        if not 0 < len(name.encode("utf-8", "surrogateescape")) <= NAME_BYTES:
            raise refuse(errno.EINVAL)
        if self.monitor is Monitor.CLOSED:
            raise refuse(errno.EUNATCH)
        if self.settings["recover_callbacks"] and cluster not in {None, self.name}:
            raise refuse(errno.EBADR)
        if space := self.spaces.get(name):
            if new_only:
                raise refuse(errno.EEXIST)
            return self._space(name, replace(space, users=space.users + 1))
        return self._space(name, Space(waits=Waits.JOIN, stack=stack, gfs2=gfs2))

    def leave(self, name: str, *, withdraw: bool = False) -> "DlmKernel":
        """Drop one user; the last one ends the lockspace. Requires that `blocked` is empty. EINVAL if it is unknown."""
        if (space := self.spaces.get(name)) is None:
            raise refuse(errno.EINVAL)
        if space.users > 1:
            return self._space(name, replace(space, users=space.users - 1))
        leaving = replace(space, waits=Waits.LEAVE, withdrawn=withdraw)
        if self.monitor is Monitor.CLOSED:
            return self._space(name, _answered(leaving, 0))
        if space.spare is not None:
            return self._space(name, replace(_answered(leaving, space.spare), spare=None))
        return self._space(name, leaving)

    def end(self, name: str) -> "DlmKernel":
        """Finish tearing down a lockspace that was ending."""
        return replace(self, spaces=self.spaces.without(name))

    def open_monitor(self) -> "DlmKernel":
        """Record that /dev/dlm-monitor is open."""
        return replace(self, monitor=Monitor.HELD)

    def close_monitor(self) -> "DlmKernel":
        """Record the last close of /dev/dlm-monitor, which stops every lockspace."""
        stopped = FrozenMap({name: replace(space, running=False) for name, space in self.spaces.items()})
        return replace(self, monitor=Monitor.CLOSED, spaces=stopped)

    # Node failures, which a real kernel does not know about.

    def lose(self, number: int, lockspaces: frozenset[str] | None = None) -> "DlmKernel":
        """Mark a node's member entries as failed, in these lockspaces or in all."""
        return self._fate(number, Fate.WELL, Fate.LOST, lockspaces)

    def fence(self, number: int) -> "DlmKernel":
        """Mark a node's failed boot as fenced."""
        return self._fate(number, Fate.LOST, Fate.FENCED)

    def heal(self, number: int) -> "DlmKernel":
        """Mark a failed node as healthy again: it was only partitioned, and the same boot continues."""
        return self._fate(number, Fate.LOST, Fate.WELL)

    def _fate(self, number: int, old: Fate, new: Fate, lockspaces: frozenset[str] | None = None) -> "DlmKernel":
        def changed(link: Link) -> Link:
            return replace(link, fate=new) if link.number == number and link.fate is old else link

        links, spaces = dict(self.links), dict(self.spaces)
        for name in links if lockspaces is None else lockspaces & links.keys():
            links[name] = FrozenMap({at: changed(link) for at, link in links[name].items()})
        for name in spaces if lockspaces is None else lockspaces & spaces.keys():
            spaces[name] = replace(spaces[name], members=tuple(map(changed, spaces[name].members)))
        return replace(self, links=FrozenMap(links), spaces=FrozenMap(spaces))


def _numbers(links: tuple[Link, ...]) -> frozenset[int]:
    return frozenset(link.number for link in links)


def _forgotten(link: Link, number: int) -> Link:
    return replace(link, known=False) if link.number == number else link


def _unknown(links: FrozenMap[str, Link], number: int) -> FrozenMap[str, Link]:
    return FrozenMap({name: _forgotten(link, number) for name, link in links.items()})


def _answered(space: Space, result: int) -> Space:
    if space.waits is Waits.LEAVE or result < 0:
        return replace(space, waits=None, result=result, ending=True, joined=False, running=False)
    return replace(space, waits=None, result=result, joined=space.running)
