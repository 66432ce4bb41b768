"""The nodes of the searched model. They differ from those of tests/simulation as follows.

- Time stays at 0, and the delay before a retry may end at any moment.
- Envelopes are passed as values; tests/unit covers their encoding.
- A node that is not *full* has no o2cb_controld: node entries exist by themselves, and each lock is granted at once.
  QUEUED and WAITING are only informational, and are omitted on all nodes.
- On a *careful* node, calls to the kernel and the CPG group happen one at a time, with mkdir separate from the
  attributes, and the other daemon's calls may come between any two. On other nodes a step is atomic, but a daemon can
  be killed after any number of the step's calls (`fuse`), which looks the same to the other nodes.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from typing import Any

from libo2cb.engine.port import ChannelMembers, ChannelRing, Delivered
from libo2cb.events import Log
from libo2cb.sandbox.engine.model import Key, ModelError, Stream
from o2cb_controld import actions as o2do
from o2cb_controld import controller as o2cb_controller
from o2cb_controld import events as o2ev
from o2cb_controld.state import State as O2State
from ocfs2_controld import controller as ocfs2_controller
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core import events as ocev
from ocfs2_controld.core.state import State as OcState
from protocol import ordering
from protocol.group import Envelope, Expel, Goodbye, Statement, View, ViewMember
from protocol.identity import NodeIdentity
from tests.cluster.one_log import OneLog
from tests.cluster.simulated import CLUSTER, O2CB, OCFS2, PORT, SimNode
from tests.cluster.votequorum import QuorumDevice
from tests.search.checks import CheckedModel, InvariantViolation
from tests.search.scenario import Scenario
from tests.search.stale_messages import SentMessage, living


class Killed(Exception):
    """The daemon was killed, after the number of calls given by `fuse`."""


@dataclass(frozen=True, slots=True)
class Complete:
    """Second half of MakeNode: the attributes."""

    identity: NodeIdentity
    local: bool


_QUIET = (
    *(Log, ocdo.Ready, ocdo.WatchProcess, ocdo.KeepRefs, ocdo.SendOrdering, ocdo.KeepLock, ocdo.DropLock),
    *(o2do.Ready, o2do.NotReady, o2do.WakeAt, o2do.SendMessage),
)
"""Actions that no other party can observe, or that go into a queue that is lost with their daemon."""


class Machines(CheckedModel):
    """The nodes of a scenario.

    Attributes:
        begun: the initial state has been reached; careful nodes act call by call from here on.
        fuse: after how many calls the daemon of node `doomed` is killed.
        affects_nodes: in the last step an ocfs2_controld sent a message that can affect some node.
        externally_visible: in the last step one did something else that is externally visible.
        runs: how often ocfs2_controld has been started on each node.
        lasting: controller states that are kept alive, by their ids.
        sent_messages: all sent messages, kept alive, by envelope and view.
        last_sent: the messages that ocfs2_controld sent in the last step.
    """

    def __init__(self, scenario: Scenario) -> None:
        super().__init__(scenario.size, two_node=scenario.two_node)
        if scenario.one_log:
            self.engine = OneLog(self.configuration, name=CLUSTER)
        if scenario.device:
            self.engine = QuorumDevice(self.configuration, name=CLUSTER)
        self.reconnect = dict.fromkeys(self.nodes, 45.0) if scenario.reconnect else {}
        self.scenario = scenario
        self.manual_fences = True
        self.hands_over = self.keeps_record = scenario.hands_over
        self.restart = self.grace if scenario.budget.stop else 0.0
        self.stagger = 0.01  # time stands still, so a delay ends only by a choice (dlm.py)
        self.runs: dict[int, int] = {}
        self.fuse: int | None = None
        self.doomed = 0
        self.externally_visible = self.affects_nodes = False
        self.begun = False
        self._steps: dict[tuple[object, ...], tuple[object, ...]] = {}
        self.lasting: dict[int, object] = {}
        self.sent_messages: dict[tuple[int, View | None], SentMessage] = {}
        self.last_sent: tuple[SentMessage, ...] = ()
        self._passed_over: set[tuple[int, ViewMember, int]] = set()

    def _pid(self, number: int, daemon: str) -> int:
        if daemon == O2CB:
            return 0
        self.runs[number] = self.runs.get(number, 0) + 1
        return number * 10 + self.runs[number]

    def start_o2cb(self, number: int) -> None:
        if number in self.scenario.full:
            super().start_o2cb(number)
            return
        node = self.nodes[number]
        for n in self.engine.nodes:
            if node.standing(n.number) is None:
                identity = self._directory(NodeIdentity(n.number, n.address, PORT, n.name))
                node.kernel = node.kernel.make_node(identity, n.number == number)
        node.connection = self.connections = self.connections + 1

    def _directory(self, identity: NodeIdentity) -> NodeIdentity:
        """The node as it is named in the kernel."""
        return identity

    def start_ocfs2(self, number: int) -> None:
        super().start_ocfs2(number)
        if number not in self.scenario.full:
            self.nodes[number].connection = self.connections = self.connections + 1
            self.ocfs2(number, ocev.OrderingUp())

    def power_off(self, number: int, *, unreceived: Any = ()) -> None:
        super().power_off(number, unreceived=unreceived)
        self.fences = [f for f in self.fences if f[0] != number]

    def kill_o2cb(self, number: int) -> None:
        # The EOF of the old connection is still to be read, even if a new o2cb_controld is already running.
        self.nodes[number].connection = -abs(self.nodes[number].connection)
        super().kill_o2cb(number)

    def kill_ocfs2(self, number: int) -> None:
        self.fences = [f for f in self.fences if f[0] != number]
        super().kill_ocfs2(number)

    # A controller is a pure function, and a search calls it with the same arguments many times. Each result is cached
    # together with its arguments, which keeps their ids from being reused.

    def _o2cb_step(self, state: O2State, event: o2ev.ControllerEvent) -> tuple[O2State, Sequence[o2do.Action]]:
        key = id(state), event
        known: Any = self._steps.get(key)
        if known is None:
            known = o2cb_controller.step(state, inf if isinstance(event, o2ev.Tick) else 0.0, event)
            self._steps[key] = (*known, state)
            self.lasting[id(known[0])] = known[0]
        return known[0], known[1]

    def _ocfs2_step(self, state: OcState, taken: list[ocev.Event]) -> tuple[OcState, Sequence[ocdo.Action]]:
        key = id(state), *[(e.sender, id(e.envelope)) if isinstance(e, ocev.MessageDelivered) else e for e in taken]
        known: Any = self._steps.get(key)
        if known is None:
            known = self._controller(state).step(state, self.now, taken)
            self._steps[key] = (*known, state, taken)
            self.lasting[id(known[0])] = known[0]
        return known[0], known[1]

    def _controller(self, _state: OcState) -> Any:
        return ocfs2_controller

    def _waits(self, node: SimNode, action: Any) -> bool:
        """Actions that no other party can observe are performed at once, even on a careful node."""
        return self.begun and node.number in self.scenario.careful and not isinstance(action, _QUIET)

    def _count_call(self, node: SimNode) -> None:
        if self.fuse is None or node.number != self.doomed:
            return
        if self.fuse == 0:
            raise Killed
        self.fuse -= 1

    def _ocfs2_act(self, node: SimNode) -> None:
        action = node.ocfs2_todo[0]
        if not isinstance(action, _QUIET):
            self._count_call(node)
            self.externally_visible |= not isinstance(action, ocdo.Multicast)
        match action:
            case ocdo.Multicast(envelope):
                node.ocfs2_todo.popleft()
                with contextlib.suppress(ModelError):  # its engine's CPG group is gone, and the message is lost
                    sent = self._sent_message(node, envelope)
                    self.engine.send(node.number, OCFS2, sent)  # type: ignore[arg-type]  # no bytes
                    self.last_sent += (sent,)
                self.affects_nodes |= self._has_effect(node)
            case ocdo.KeepRefs():
                node.ocfs2_todo.popleft()
            case ocdo.SendOrdering(message) if node.number not in self.scenario.full:
                node.ocfs2_todo.popleft()
                self._receive_ordering(node, message)
            case _:
                super()._ocfs2_act(node)

    def _sent_message(self, node: SimNode, envelope: Envelope) -> SentMessage:
        first = envelope.messages[0] if envelope.messages else None
        if isinstance(first, Statement | Expel):
            view: View | None = first.view
        elif first is None or isinstance(first, Goodbye):
            view = None  # valid in any view
        else:
            view = node.ocfs2.view if node.ocfs2 is not None else None
        return self.sent_messages.setdefault((id(envelope), view), SentMessage(envelope, view))

    def _has_effect(self, node: SimNode) -> bool:
        """Whether the message that this node has just sent can affect any node."""
        ring = self.engine.engines[node.number].ring
        for key, port in self.engine.ports.items():
            if key.stream is not Stream.CHANNEL or self.engine.engines[key.node].ring != ring:
                continue
            *_, last = living(port.queue, expulsions=self.scenario.budget.grace > 0)
            event, state = port.queue[-1].event, self.nodes[key.node].ocfs2
            reported = any(isinstance(x.event, ChannelMembers | ChannelRing) for x in port.queue)
            if last and (
                reported or state is None or not isinstance(event, Delivered) or not self._is_dead(state, event)
            ):
                return True
        return False

    def deliver_stale(self) -> None:
        """Deliver each node's messages from other views, and check that they have no effect (invariant 7)."""
        for key in [k for k, p in self.engine.ports.items() if k.stream is Stream.CHANNEL and p.queue]:
            node = self.nodes[key.node]
            while (state := node.ocfs2) is not None and not node.ocfs2_todo and not node.ocfs2_inbox:
                queue = self.engine.ports[key].queue
                event = queue[0].event if queue else None
                if not isinstance(event, Delivered) or not self._is_dead(state, event):
                    break
                self.engine.deliver(*key)
                self._pass_over(key.node, state, event)

    def _is_dead(self, state: OcState, event: Delivered) -> bool:
        message: Any = event.payload
        return state.channel.ring is not None and message.view is not None and message.view != state.view

    def _pass_over(self, number: int, state: OcState, event: Delivered) -> None:
        message: Any = event.payload
        sender = ViewMember(event.sender.node, event.sender.pid)
        known = id(state), sender, id(message)
        if known in self._passed_over:
            return
        after, todo = self._ocfs2_step(state, [ocev.MessageDelivered(sender, message.envelope)])
        # A state stands for all with its key, so any step may bring a field up to date that the key leaves out.
        changed = after != state and after != self._ocfs2_step(state, [])[0]
        if changed or any(not isinstance(x, Log) for x in todo):
            words = ", ".join(type(w).__name__ for w in message.envelope.messages)
            raise InvariantViolation(
                f"invariant 7: n{number} acts on a message of n{sender.node} from another view: {words}"
            )
        self._passed_over.add(known)

    def _receive_ordering(self, node: SimNode, message: ordering.OrderingMessage) -> None:
        if isinstance(message, ordering.Lock):
            self._grant(node, message)

    def _grant(self, node: SimNode, message: ordering.Lock) -> None:
        """Grant a lock at once, without o2cb_controld.

        The entry of a node that has moved is recreated if it is unlinked.
        """
        identity, standing = message.identity, node.kernel.node(message.identity.name)
        if standing is not None and standing.address != identity.address and not node.kernel.linked(identity.name):
            node.kernel = node.kernel.remove_node(identity.name).make_node(identity, identity.number == node.number)
        granted = node.kernel.flock(str(identity.number), False, "socket")
        if granted is None:
            raise AssertionError(f"only ocfs2_controld takes locks here: {identity}")
        node.kernel = granted
        node.to_ocfs2.append((ordering.Locked(message.request), identity.number))

    def _o2cb_act(self, node: SimNode) -> None:
        action: Any = node.o2cb_todo[0]
        match action:
            case o2do.SendMessage(_, ordering.Queued() | ordering.Waiting()):
                node.o2cb_todo.popleft()
            case o2do.MakeNode(identity, local) if self.begun and node.number in self.scenario.careful:
                node.o2cb_todo[0] = Complete(identity, local)  # type: ignore[assignment]  # our own second half
                node.kernel = node.kernel.make_bare_node(identity.name)
            case Complete(identity, local):
                node.o2cb_todo.popleft()
                node.kernel = node.kernel.complete_node(identity, local)
                self.o2cb(node.number, o2ev.NodeMade(identity.number, identity, local))
            case _:
                super()._o2cb_act(node)

    def _deliver(self, number: int, listener: str, stream: Stream) -> None:
        event = self.engine.deliver(*Key(number, listener, stream))
        if listener == O2CB:
            self.o2cb(number, event)  # type: ignore[arg-type]  # the membership's
        elif isinstance(event, Delivered):
            sender = ViewMember(event.sender.node, event.sender.pid)
            self.ocfs2(number, ocev.MessageDelivered(sender, event.payload.envelope))  # type: ignore[attr-defined]  # a sent message
        else:
            self.ocfs2(number, event)


__all__ = ["Killed", "Machines"]
