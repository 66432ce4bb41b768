"""A power switch or management controller, and any other agent that has no kind of its own."""

import time

from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices.base import Caveat, Device
from libo2cb.fence.evidence import Evidence, Trust
from libo2cb.fence.proof import ASKABLE, OPAQUE, STOPS, FenceEffect, Proof
from libo2cb.fence.secret_file import DeviceError

_ALREADY_OFF = "Success: Already OFF"
_SWITCHED_OFF = "Success: Powered OFF"
"""What ClusterLabs' library prints when it has found the node on, switched it off and waited."""


class PowerDevice(Device):
    """Believes "already off" only from a device that is known to tell on from off for this node.

    The table of node B names an empty outlet. B is cut off, and the agent answers "already off" with exit code 0.
    If A believed that, it would replay B's journal while B still writes.
    """

    @classmethod
    def handles(cls, agent: FenceAgent) -> bool:  # noqa: ARG003 (the interface)
        """Every agent."""
        return True

    @property
    def evidence(self) -> Evidence:
        """What the device has reported about the node so far."""
        return Evidence(self.context.state_dir, self.agent.node, self.agent.fingerprint)

    @property
    def off_at_boot(self) -> bool:
        """Whether a running node is rightly reported off until it has switched the device on itself."""
        return self.unfences

    @property
    def is_switch_port(self) -> bool:
        """It is one if its node switches it on by itself, unless it is sbd."""
        return self.unfences and not self.agent.configured.is_sbd

    @property
    def effect(self) -> FenceEffect:
        """Only a switch port leaves its node running."""
        if not self.is_switch_port:
            return STOPS
        return ASKABLE if "status" in self.agent.metadata.actions else OPAQUE

    def fence(self) -> Proof:
        """Switch the node off, and verify it."""
        agent = self.agent
        if self.is_switch_port and self.context.target_ignores(agent.name):
            why = f"{agent.node} has no {agent.name} among its devices, so it would miss this fence and fence back"
            do = f"make sure that {agent.node} is off, then: ocfs2_ctl fence ack {agent.node}"
            raise DeviceError(why, do, urgent=True)
        if "status" not in agent.metadata.actions:
            agent.call("off")
            return Proof.OFF
        trusted = self.evidence.read() is Trust.SEEN_ON
        was_on = (not trusted or self.context.target_may_be_booting) and self._is_on()
        begun = time.monotonic()
        output = agent.call("off")
        ordered = _SWITCHED_OFF in output or (was_on and _ALREADY_OFF not in output)
        if not (trusted or was_on or ordered):
            raise self._unproven()
        self.wait_until_down(ordered=ordered, output=output, seconds=time.monotonic() - begun)
        if (status := agent.status()) != "off":
            raise agent.contradicted("off", status)
        self.has_cut_power = ordered and self._is_power_switch()
        return Proof.OFF

    def _is_power_switch(self) -> bool:
        """An agent for a switch's port has no action "reboot". Its "on" would let in a node that has never stopped."""
        can_reboot = "on" in self.agent.metadata.actions and "reboot" in self.agent.metadata.actions
        return can_reboot and not (self.unfences or self.agent.configured.is_sbd)

    def wait_until_down(self, *, ordered: bool, output: str, seconds: float) -> None:  # noqa: ARG002 (for subclasses)
        """Wait for what the agent has not: an earlier call, perhaps of another node, may have been cut short.

        Args:
            ordered: this call has found the node on, and switched it off.
            seconds: its duration.
        """
        power_wait = self.agent.timing.power_wait
        time.sleep(max(0.0, power_wait - seconds) if ordered else power_wait)

    def is_cut_off(self) -> bool:
        """Only a switch port or the like can be off while its node runs."""
        if self.effect == OPAQUE:
            return super().is_cut_off()
        return self.is_switch_port and self.agent.status(quiet=True) == "off"

    def _is_on(self) -> bool:
        """Recorded before we act, so that the retry of an interrupted call can believe "already off"."""
        try:
            on = self.agent.status(quiet=True) == "on"
        except DeviceError:
            return False  # the call that follows reports the fault
        if on:
            self.evidence.saw_on(forgive=self.off_at_boot)
        return on

    def _unproven(self) -> DeviceError:
        node = self.agent.node
        doubted = self.evidence.read() is Trust.OFF_WHILE_RUNNING
        doubt = "it also reported that while the node was running" if doubted else "it was never seen to report it on"
        do = f"make sure that {node} is off, then: ocfs2_ctl fence ack {node}"
        return DeviceError(f"{self.agent.name} reports that {node} is already off, but {doubt}", do, urgent=True)

    def test(self, *, runs: bool) -> str:
        """`monitor`, then `status`. The answer is kept as evidence."""
        agent, node, evidence = self.agent, self.agent.node, self.evidence
        agent.monitor()
        status = agent.status()
        if not status:
            return f"{agent.name} answers, but cannot report the status of {node}"
        if status == "off" and runs:
            evidence.saw_off_while_running()
            why = f"{agent.name} reports that {node} is off, but it is running: a fence would not stop it"
            raise DeviceError(why, self.off_while_running())
        answer = f"{agent.name} answers: {node} is {status}"
        if status == "on" and (error := evidence.saw_on(forgive=self.off_at_boot)):
            then = f"if the daemon restarts during a power failure of {node}, that needs fence ack"
            return Caveat(f"{answer}; that cannot be recorded ({error}), so {then}")
        if evidence.read() is Trust.OFF_WHILE_RUNNING and not self.off_at_boot:
            doubt = f"it once reported off while {node} was running, so a power failure of {node} needs fence ack"
            return Caveat(f"{answer}; {doubt} (after a repair, remove {evidence.doubt_file})")
        return answer

    def off_while_running(self) -> str:
        """What to do when the device reports a running node as off."""
        node = self.agent.node
        if self.unfences:
            return f"on {node}: ocfs2_ctl fence unfence"
        return f"correct ip or plug in the options for {node} in controld.toml"
