"""fs/dlm of one node as a value: nodes, links, lockspaces, and what the kernel remembers of them. Pure and hashable.

Every call gives the next kernel, or raises an OSError with the errno of a real one. The sandbox keeps such a value in a
file; a simulation and a search keep it in their world.

fs/dlm refuses little. Where it obeys, and by that corrupts a volume or hangs, Broken is raised. For that the world says
who is lost (`lose`, `fence`, `heal`): the kernel does not know it. What takes more than one node to see, a START before
all have stopped, is in barrier.py.

Recovery takes no time here, and never fails.
"""

import errno
from typing import Final

from libo2cb.kernel.dlm.port import Waits
from libo2cb.sandbox.kernel.dlm.parts import LEAST, MOST, SETTINGS, Comm, Fate, Link, Monitor, Space, same_address
from libo2cb.sandbox.kernel.rules import refuse
from protocol.frozen import EMPTY, FrozenMap, frozen, replace

MOST_ADDRESSES: Final = 3
NAME_BYTES: Final = 64


class Broken(Exception):
    """The kernel obeyed, and the cluster is broken by it.

    Attributes:
        after: the kernel as it goes on; None where the call never returns, or the machine is down.
    """

    def __init__(self, rule: str, after: "DlmKernel | None") -> None:
        super().__init__(rule)
        self.after = after


@frozen
class DlmKernel:
    """What stands.

    Attributes:
        cluster: name of the cluster's directory; "" for none.
        name: attribute cluster_name. It and the settings outlive the directory.
        settings: its other attributes.
        mark: that of the sockets. A new directory shows 0, and this stays.
        comms: by name of the directory.
        peers: addresses by number of the node. The kernel connects to these, whichever entry they were written to.
        ours: the entry that is this node; the first that was said to be local.
        links: by lockspace and name of the directory.
        spaces: the lockspaces.
        monitor: /dev/dlm-monitor.
        stack: cluster_stack.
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

    # Nodes.

    def make_cluster(self, name: str) -> "DlmKernel":
        """EEXIST."""
        if name == self.cluster:
            raise refuse(errno.EEXIST)
        if self.cluster:
            raise Broken("a second cluster takes over from the first", None)
        return replace(self, cluster=name, settings=self.settings.put("mark", 0))

    def remove_cluster(self) -> "DlmKernel":
        """ENOTEMPTY while it has nodes or links."""
        if self.comms or self.links:
            raise refuse(errno.ENOTEMPTY)
        return replace(self, cluster="")

    def set_setting(self, setting: str, value: int) -> "DlmKernel":
        """EINVAL; EBUSY for what the kernel has in use while a lockspace stands."""
        if not LEAST.get(setting, 0) <= value <= MOST.get(setting, value):
            raise refuse(errno.EINVAL)
        if setting in {"protocol", "tcp_port"} and self.spaces:
            raise refuse(errno.EBUSY)
        mark = value if setting == "mark" else self.mark
        return replace(self, settings=self.settings.put(setting, value), mark=mark)

    def make_comm(self, name: str) -> "DlmKernel":
        """EEXIST."""
        if name in self.comms:
            raise refuse(errno.EEXIST)
        return replace(self, comms=self.comms.put(name, Comm()))

    def set_comm(self, name: str, number: int) -> "DlmKernel":
        """The number of a node: before its addresses, which are kept by number."""
        return self._put(name, replace(self.comms[name], number=number))

    def add_address(self, name: str, address: bytes) -> "DlmKernel":
        """ENOSPC for a fourth, of the entry or of its number; EEXIST for one that the number has."""
        comm = self.comms[name]
        known = self.peers.get(comm.number, ())
        if len(comm.addresses) >= MOST_ADDRESSES:
            raise refuse(errno.ENOSPC)
        if any(same_address(old, address) for old in known):
            raise refuse(errno.EEXIST)
        if len(known) >= MOST_ADDRESSES:
            raise refuse(errno.ENOSPC)
        after = replace(self, peers=self.peers.put(comm.number, (*known, address)))
        return after._put(name, replace(comm, addresses=(*comm.addresses, address)))  # noqa: SLF001 (one of this class)

    def set_mark(self, name: str, mark: int) -> "DlmKernel":
        """ENOENT before the number has an address; 0 stands for the cluster's."""
        comm = self.comms[name]
        if comm.number not in self.peers:
            raise refuse(errno.ENOENT)
        return self._put(name, replace(comm, mark=mark or self.mark))

    def set_local(self, name: str, local: int) -> "DlmKernel":
        """The first that is local is this node, whatever is written later."""
        changed = self._put(name, replace(self.comms[name], local=local))
        return replace(changed, ours=name) if local and not self.ours else changed

    def remove_comm(self, name: str) -> "DlmKernel":
        """Never refused; each member of this number counts as failed from now on."""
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
        # The addresses go with the connection; this node has none to itself, and keeps its own.
        if number != after.number and number in self.peers:
            after = replace(after, peers=self.peers.without(number))
        if name == self.ours and self.spaces:
            raise Broken("the local comms entry goes while a lockspace stands", after)
        if any(space.running and number in _numbers(space.members) for space in self.spaces.values()):
            raise Broken("a node's comms entry goes while a running lockspace has it", after)
        return after

    def _put(self, name: str, comm: Comm) -> "DlmKernel":
        return replace(self, comms=self.comms.put(name, comm))

    def has(self, number: int) -> bool:
        """Whether an entry in comms/ has this number."""
        return any(comm.number == number for comm in self.comms.values())

    @property
    def number(self) -> int:
        """That of this node; 0 while the kernel does not know it."""
        return self.comms[self.ours].number if self.ours else 0

    # Links.

    def make_links(self, space: str) -> "DlmKernel":
        """The directory for a lockspace's links. EEXIST."""
        if space in self.links:
            raise refuse(errno.EEXIST)
        return replace(self, links=self.links.put(space, EMPTY))

    def remove_links(self, space: str) -> "DlmKernel":
        """ENOTEMPTY while one stands."""
        if self.links[space]:
            raise refuse(errno.ENOTEMPTY)
        return replace(self, links=self.links.without(space))

    def make_link(self, space: str, name: str) -> "DlmKernel":
        """EEXIST."""
        if name in self.links[space]:
            raise refuse(errno.EEXIST)
        return self._link(space, name, Link())

    def set_link(self, space: str, name: str, number: int) -> "DlmKernel":
        """The number of a linked node."""
        return self._link(space, name, replace(self.links[space][name], number=number, known=self.has(number)))

    def set_weight(self, space: str, name: str, weight: int) -> "DlmKernel":
        """EINVAL below 0."""
        if weight < 0:
            raise refuse(errno.EINVAL)
        return self._link(space, name, replace(self.links[space][name], weight=weight))

    def set_release_recover(self, space: str, name: str, value: int) -> "DlmKernel":
        """Have the node's journal replayed when this link is removed."""
        return self._link(space, name, replace(self.links[space][name], release_recover=value))

    def remove_link(self, space: str, name: str) -> "DlmKernel":
        """Never refused."""
        after = replace(self, links=self.links.put(space, self.links[space].without(name)))
        link = self.links[space][name]
        if link.release_recover and (old := self.spaces.get(space)):
            after = replace(after, spaces=self.spaces.put(space, replace(old, to_replay=(*old.to_replay, link.number))))
        if link.fate is Fate.LOST:
            raise Broken("a lost life is unlinked before its fence", after)
        return after

    def _link(self, space: str, name: str, link: Link) -> "DlmKernel":
        return replace(self, links=self.links.put(space, self.links[space].put(name, link)))

    # Lockspaces, as the daemon drives them.

    def stop(self, name: str) -> "DlmKernel":
        """control=0."""
        if self.spaces[name].ending:
            raise Broken("control=0 comes after an answered leave", None)
        return self._space(name, replace(self.spaces[name], running=False))

    def start(self, name: str) -> "DlmKernel":
        """control=1. Starts nothing, and says nothing, without links and where it runs."""
        space, links = self.spaces[name], self.links.get(name, EMPTY)
        if space.ending:
            raise Broken("control=1 comes after an answered leave", None)
        if not links:
            return self
        read = FrozenMap({at: replace(link, new=False) for at, link in links.items()})
        after = replace(self, links=self.links.put(name, read))
        if space.running:
            if any(link.new for link in links.values()):
                raise Broken("control=1 on a running lockspace: it will not be seen who came back", after)
            return after
        members = tuple(sorted(read.values(), key=lambda link: link.number))
        joined = space.joined or space.waits is None
        after = after._space(name, replace(space, running=True, members=members, joined=joined))  # noqa: SLF001 (one of this class)
        if not all(self.has(link.number) for link in members):
            raise Broken("a lockspace starts with a node that the kernel cannot reach", None)
        stay = _numbers(tuple(link for link in links.values() if not link.new))
        failed = any(m.fate is not Fate.WELL and m.known for m in space.members if m.number not in stay)
        # While an event waits nothing is mounted here. A mount looks at all journals by itself.
        if failed and space.waits is None:
            raise Broken("control=1 after a failure while the old comms entry stands", after)
        return after

    def set_id(self, name: str, number: int) -> "DlmKernel":
        """Attribute id."""
        return self._space(name, replace(self.spaces[name], id=number))

    def set_nodir(self, name: str, value: int) -> "DlmKernel":
        """Attribute nodir: can be set, and never taken back."""
        return self._space(name, replace(self.spaces[name], nodir=1)) if value == 1 else self

    def answer(self, name: str, result: int) -> "DlmKernel":
        """event_done. One that nobody waits for is kept for the next event."""
        space = self.spaces[name]
        if space.waits is None:
            raise Broken("event_done is written twice", self._space(name, replace(space, spare=result)))
        return self._space(name, _answered(space, result))

    def _space(self, name: str, space: Space) -> "DlmKernel":
        return replace(self, spaces=self.spaces.put(name, space))

    # Lockspaces, as programs make and leave them.

    @property
    def blocked(self) -> str:
        """The lockspace whose join or leave is under way: the next one waits for it."""
        return next(
            (name for name, space in self.spaces.items() if space.ending or not space.joined or space.waits), ""
        )

    @property
    def owed(self) -> str:
        """The lockspace whose event waits for an answer. A run that ends with one has left a process unkillable."""
        return next((name for name, space in self.spaces.items() if space.waits), "")

    def join(
        self, name: str, *, cluster: str | None = None, stack: str = "", new_only: bool = False, gfs2: bool = False
    ) -> "DlmKernel":
        """A program makes a lockspace, or shares the one that stands. Nothing is under way (`blocked`).

        EBUSY for a volume whose label is not the kernel's; ENOTCONN without this node; EINVAL for its name; EUNATCH
        without a daemon; EBADR for another cluster's volume; EEXIST.

        Args:
            name: its name.
            cluster: that of the volume; None for a program that does not care.
            stack: label of the volume, for a mount.
            new_only: do not share.
            gfs2: the program is a mount of GFS2.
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
        """A program leaves it; the last one ends it. Nothing is under way (`blocked`). EINVAL, it does not stand."""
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
        """The kernel has taken down a lockspace that was ending."""
        return replace(self, spaces=self.spaces.without(name))

    def open_monitor(self) -> "DlmKernel":
        """Somebody holds the monitor."""
        return replace(self, monitor=Monitor.HELD)

    def close_monitor(self) -> "DlmKernel":
        """The last who held it is gone: every lockspace stops."""
        stopped = FrozenMap({name: replace(space, running=False) for name, space in self.spaces.items()})
        return replace(self, monitor=Monitor.CLOSED, spaces=stopped)

    # What the world knows.

    def lose(self, number: int, lockspaces: frozenset[str] | None = None) -> "DlmKernel":
        """A node is lost: the life that is linked in these lockspaces, or in all."""
        return self._fate(number, Fate.WELL, Fate.LOST, lockspaces)

    def fence(self, number: int) -> "DlmKernel":
        """The lost life of a node is off for certain."""
        return self._fate(number, Fate.LOST, Fate.FENCED)

    def heal(self, number: int) -> "DlmKernel":
        """The lost life of a node was cut off, and goes on."""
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
