"""The interface of a kind of fence device."""

from abc import ABC, abstractmethod
from collections.abc import Collection

from libo2cb.config import Fencing
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.method import FenceContext
from libo2cb.fence.proof import OPAQUE, FenceEffect, Proof
from libo2cb.fence.secret_file import DeviceError


class Device(ABC):
    """One device of one node. Every method may block, and raises DeviceError when it fails.

    Args:
        agent: its agent, set up for the node.
        context: the cluster.

    Attributes:
        shared_tests: where `test` may keep results that hold for other nodes too. The tester shares it among devices.
        has_cut_power: `fence` has found the node on and switched it off, and the action "on" would boot it.
    """

    def __init__(self, agent: FenceAgent, fencing: Fencing, context: FenceContext) -> None:
        self.agent = agent
        self.fencing = fencing
        self.context = context
        self.shared_tests: dict[object, object] = {}
        self.has_cut_power = False

    @classmethod
    @abstractmethod
    def handles(cls, agent: FenceAgent) -> bool:
        """Whether the agent drives a device of this kind."""

    @abstractmethod
    def fence(self) -> Proof:
        """Fence the node, and return what that has proved."""

    @abstractmethod
    def test(self, *, runs: bool) -> str:
        """Ask the device about the node without acting; returns a line for people.

        Args:
            runs: the node is known to be running.
        """

    @property
    def unfences(self) -> bool:
        """Whether a node must switch this device on after each boot."""
        return self.agent.unfences

    @property
    def is_switch_port(self) -> bool:
        """Whether its node keeps running when it is fenced, and must ask `is_cut_off` so as not to fence back."""
        return False

    @property
    def effect(self) -> FenceEffect:
        """What a fence does to its node."""
        return OPAQUE

    def unfence(self) -> None:
        """Switch the device on. Only called on the node itself."""
        self.agent.switch("on")

    def check_ready(self) -> None:  # noqa: B027 (most devices need nothing)
        """Verify that what the device needs on its node is there. Only called on the node itself."""

    def watched_disks(self, before: Collection[str]) -> Collection[str]:  # noqa: ARG002 (for sbd)
        """See FenceMethod. Only called on the node itself."""
        return ()

    def is_cut_off(self) -> bool:
        """Whether the device says that it keeps its node from the storage. Only called on the node itself."""
        raise DeviceError(f"{self.agent.name} cannot be asked for its status", "use a fence agent that can")

    def longest_wait(self) -> float:
        """For how many seconds a fence may wait by design, besides the time-outs of its commands."""
        return self.fence_seconds() or 0.0

    def fence_seconds(self) -> float | None:
        """How long a successful fence waits by design, not counting the agent's `delay`.

        None if two nodes cannot both be fenced by devices of this kind, so that neither needs a head start.
        """
        return self.agent.timing.waits


class Caveat(str):
    """The answer of a test that has passed, but leaves a case in which a fence may need an operator."""

    __slots__ = ()
