"""A program that gives no agent metadata, such as a script carried over from dlm.conf.

It may ignore `action` and cut the power whenever it is given a target. So it gets a target only when it is to fence.
"""

from contextlib import suppress

from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices.base import Caveat, Device
from libo2cb.fence.proof import Proof
from libo2cb.fence.secret_file import DeviceError

UNTESTED = "gives no agent metadata, so it cannot be tested without fencing"


class PlainProgram(Device):
    """Counts on its exit code, like a fence command."""

    @classmethod
    def handles(cls, agent: FenceAgent) -> bool:
        """Any program without metadata."""
        return not agent.metadata.given

    def fence(self) -> Proof:
        """Exit code 0 counts, unless the program turns out to have a status action that contradicts it."""
        self.agent.call("off")
        if self._still_on():
            raise self.agent.contradicted("off", "on")
        return Proof.OFF

    def _still_on(self) -> bool:
        """Exit code 0 from `status` means "on" only if the program does not answer every action that way."""
        with suppress(DeviceError):
            if self.agent.status() == "on":
                return not self.agent.ignores_action()
        return False

    def test(self, *, runs: bool) -> str:  # noqa: ARG002 (the interface)
        """Calls nothing."""
        return Caveat(f"{self.agent.name} {UNTESTED} {self.agent.node}")

    def unfence(self) -> None:
        """The operator has written `unfence = true`, so the program knows `on`."""
        self.agent.call("on")
