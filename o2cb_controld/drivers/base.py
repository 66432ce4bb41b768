"""The interface between the controller and a kernel driver. No code outside this package asks which driver is in use.

The defaults describe o2cb's node tree, in which an entry serves every boot of its node and links pin it.
"""

# ruff: noqa: ARG002 (a default ignores arguments that other drivers use)

from collections.abc import Iterable
from errno import ENOENT

from libo2cb.engine.port import ConfiguredNode
from o2cb_controld.events import ForgetRequested
from o2cb_controld.state import Cause, Pin, Request, State, Step
from o2cb_controld.topology import EntryBoots
from protocol.identity import NodeIdentity


class Driver:
    """A driver's rules. It is pure and has no state of its own; what it remembers is in `State.entry_boots`."""

    def initial_entry_boots(self) -> EntryBoots | None:
        """The first value of `State.entry_boots`."""
        return None

    # Which entries the kernel should have.

    def wanted_numbers(self, configured: Iterable[ConfiguredNode], members: Iterable[int]) -> Iterable[int]:
        """The nodes that need an entry, besides the local one."""
        return members

    def directories(self, wanted: tuple[NodeIdentity, ...]) -> tuple[NodeIdentity, ...]:
        """Rename the wanted nodes to what their configfs directories are called."""
        return wanted

    def keeps_local(self, state: State, number: int) -> bool:
        """Whether this is the local entry, and it may not be replaced while the daemon runs."""
        return False

    def pin(self, state: State, number: int, regions: tuple[str, ...], *, blind: bool) -> Cause | None:
        """What keeps an entry from being changed, given the regions that the kernel lists for it; None if nothing."""
        return Cause(Pin.LINK, regions) if regions else None

    # Notifications.

    def nodes_joined(self, s: Step, numbers: Iterable[int]) -> None:
        """These nodes have joined the membership, perhaps after a reboot."""

    def engine_connected(self, s: Step) -> None:
        """The membership layer is back; joins in the meantime were missed."""

    def lock_asked(self, s: Step, number: int) -> None:
        """A lock request has arrived, and is not recorded yet."""

    def lockspaces_gone(self, s: Step) -> None:
        """The kernel's last lockspace has ended."""

    def listing_links(self, s: Step, number: int) -> None:
        """The links to this node are about to be listed."""

    def creating(self, s: Step, number: int) -> None:
        """The entry is about to be created."""

    def change_failed(self, s: Step, number: int) -> None:
        """The kernel refused to create or remove the entry."""

    def removed(self, s: Step, number: int) -> None:
        """The entry has been removed."""

    def connection_closed(self, s: Step, connection: int) -> None:
        """A connection of ocfs2_controld has ended."""

    def settle(self, s: Step) -> None:
        """Called at the end of each step, before lock requests are answered."""

    # Requests of ocfs2_controld.

    def refuses_locks(self) -> str:
        """Why no node-entry lock is ever granted; empty if locks are granted."""
        return ""

    def delays_lock(self, s: Step, request: Request) -> str:
        """Why a lock on a correct entry cannot be granted yet; empty if it can."""
        return ""

    def forget(self, s: Step, asked: ForgetRequested) -> str:
        """Accept a FORGET, or return why it violates the protocol."""
        return f"FORGET needs the dlm driver, but kernel.driver is {s.state.driver} here"

    def service_lock_means_use(self) -> bool:
        """Whether ocfs2_controld holds the service lock only while it has a filesystem."""
        return True

    # Status.

    def tree_problem(self, state: State) -> str:
        """Explain `state.errno`, with which the cluster's directory cannot be read or made; empty for the default."""
        return "the kernel has no cluster directory in configfs; retrying every second" if state.errno == ENOENT else ""

    def tree_remedy(self, state: State) -> str:
        """What to do about that error; empty for the default."""
        if state.errno == ENOENT and state.setup.real_kernel:
            return "modprobe ocfs2_nodemanager, with configfs mounted on /sys/kernel/config"
        return ""
