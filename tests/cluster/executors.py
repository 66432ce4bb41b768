"""Stand-ins for both daemons' executors: they perform each action of a controller on the simulated machine."""

from errno import EAGAIN, EIO
from errno import errorcode as errno_names

from libo2cb.events import Log
from o2cb_controld import actions as o2do
from o2cb_controld import events as o2ev
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core import events as ocev
from protocol import ordering
from protocol.group import encode
from protocol.identity import NodeIdentity
from tests.cluster.kernel import Refusal
from tests.cluster.kernel_calls import execute
from tests.cluster.machines import O2CB, OCFS2, Machines, SimNode, short, uuid
from tests.invariants.history import Kernel

_CALLS = {
    ocev.Call.MAKE_REGION: Kernel.MAKE_REGION,
    ocev.Call.REMOVE_REGION: Kernel.REMOVE_REGION,
    ocev.Call.LINK: Kernel.LINK,
    ocev.Call.UNLINK: Kernel.UNLINK,
}


class Executors(Machines):
    """The cluster's machines, and what the daemons do on them."""

    def _o2cb_act(self, node: SimNode) -> None:
        action = node.o2cb_todo.popleft()
        number = node.number
        match action:
            case Log():
                self._note(node, O2CB, action)
            case o2do.MakeNode(identity):
                self._change_node(node, action, "mkdir", identity.name)
            case o2do.RemoveNode(_, name):
                self._change_node(node, action, "rmdir", name)
            case o2do.Grant(connection, request, n):
                granted = node.kernel.flock(str(n), False, "socket")
                if granted is None or connection != node.connection:
                    self.o2cb(number, o2ev.GrantUndeliverable(connection, request, EAGAIN))
                else:
                    node.kernel = granted
                    node.to_ocfs2.append((ordering.Locked(request), n))
                    self.o2cb(number, o2ev.GrantSent(connection, request))
            case o2do.SendMessage(connection, message):
                if connection == node.connection:
                    node.to_ocfs2.append((message, None))
            case o2do.AnswerShutdown(question, allow, reason):
                self.narrate(f"n{number} o2cb: shutdown {'yes' if allow else 'no'}: {reason}")
                self.engine.answer_shutdown(number, O2CB, question, allow=allow, reason=reason)
            case o2do.Exit():
                self.narrate(f"n{number} o2cb: exits")
                self.kill_o2cb(number)
            case o2do.DropConnection(connection, _):
                self.o2cb(number, o2ev.ConnectionClosed(connection))
            case o2do.Ready() | o2do.NotReady() | o2do.WakeAt():
                pass
            case _:
                if isinstance(action, o2do.RemoveCluster):
                    self.narrate(f"n{number} o2cb: rmdir {action.cluster}")
                mounts = [uuid(fs) for fs, points in node.mounts.items() if points]
                node.kernel, answer = execute(node.kernel, action, mounts)
                if answer is not None:
                    self.o2cb(number, answer)

    def _fault(self, node: SimNode, call: str, name: str) -> None:
        errno = node.refusals.get((call, name, ""), 0)
        if errno:
            raise Refusal(errno)

    def _change_node(self, node: SimNode, action: o2do.MakeNode | o2do.RemoveNode, call: str, name: str) -> None:
        node.kernel, answer = execute(node.kernel, action, refusal=node.refusals.get((call, name, ""), 0))
        number, output = node.number, f"n{node.number} o2cb: {call} {name}"
        if isinstance(answer, o2ev.CallFailed):
            kind = Kernel.MAKE_NODE if isinstance(action, o2do.MakeNode) else Kernel.REMOVE_NODE
            self.fact(number, kind, name=name, errno=answer.errno)
            self.narrate(f"{output}: {errno_names[answer.errno]}")
        elif isinstance(action, o2do.MakeNode):
            self._made(number, name, action.identity, action.local)
            self.narrate(f"{output} {action.identity.address}")
        else:
            self.fact(number, Kernel.REMOVE_NODE, name=name, errno=0)
            self.narrate(output)
        assert answer is not None
        self.o2cb(number, answer)

    def _made(self, number: int, name: str, identity: NodeIdentity, local: bool) -> None:
        self.fact(number, Kernel.MAKE_NODE, name=name, errno=0)
        attributes: list[tuple[str, object]] = [
            ("ipv4_port", identity.port),
            ("ipv4_address", identity.address),
            ("num", identity.number),
        ]
        for attribute, value in (*attributes, *((("local", 1),) if local else ())):
            self.fact(number, Kernel.SET_NODE, name=name, attribute=attribute, value=value, errno=0)

    def _ocfs2_act(self, node: SimNode) -> None:
        action = node.ocfs2_todo.popleft()
        number = node.number
        match action:
            case Log():
                self._note(node, OCFS2, action)
            case ocdo.Multicast(envelope):
                self.serial += 1
                pieces = list(encode(envelope, self.serial))
                if len(pieces) == 1:
                    self._whole.add(pieces[0])
                for piece in pieces:
                    self.engine.send(number, OCFS2, piece)
            case ocdo.LeaveChannel():
                self.engine.leave(number, OCFS2)
            case ocdo.CallKernel(call, fs, n):
                node.ocfs2_inbox.append(self._call_kernel(node, call, fs, n))
            case ocdo.Answer(connection, code, text):
                self._answered(node, connection, code, text)
            case ocdo.SendOrdering(message):
                if node.connection > 0 and node.o2cb is not None:
                    node.to_o2cb.append(message)
            case ocdo.KeepLock(key):
                node.kernel = node.kernel.hand_over(str(key[0]), "reading", "ocfs2")
            case ocdo.DropLock():
                node.kernel = node.kernel.close(str(node.reading), False, "reading")
            case ocdo.CloseLock(key):
                node.kernel = node.kernel.close(str(key[0]), False, "ocfs2")
            case ocdo.HoldService():
                held = node.kernel.flock("service", False, "ocfs2")
                node.kernel = held or node.kernel
                node.ocfs2_inbox.append(ocev.ServiceAnswer(held is not None))
            case ocdo.ReleaseService():
                node.kernel = node.kernel.close("service", False, "ocfs2")
            case ocdo.CheckDevice(fs):
                busy = any(uuid(f) == fs for f in node.busy)
                node.ocfs2_inbox.append(ocev.DeviceAnswer(fs, not busy, "somebody holds it" if busy else ""))
            case ocdo.RunFence(life, name, _):
                self.narrate(f"n{number} ocfs2: fence {name}")
                self._fence_called(number, life.node)
            case ocdo.Evict(target, why):
                self.narrate(f"n{number} ocfs2: has n{target} evicted by the engine: {why}")
                self.evict(number, target)
            case ocdo.AnswerShutdown(question, allow, reason):
                self.narrate(f"n{number} ocfs2: shutdown {'yes' if allow else 'no'}: {reason}")
                self.engine.answer_shutdown(number, OCFS2, question, allow=allow, reason=reason)
            case ocdo.Reset(why):
                self.fact(number, Kernel.POWER_OFF, why=why, errno=0)
                self.narrate(f"n{number} ocfs2: resets this node: {why}")
                self.power_off(number)
            case ocdo.Exit(_, why):
                self.narrate(f"n{number} ocfs2: exits: {why}")
                self.kill_ocfs2(number)
            case ocdo.KeepRefs(fs, count):
                node.refs[fs] = count
            case ocdo.Ready() | ocdo.WatchProcess():
                pass

    def _fence_called(self, number: int, target: int) -> None:
        self.fences.append((number, target))

    def _fence_returned(self, number: int, target: int) -> None:
        """Hook for subclasses that track running fence calls."""

    def _call_kernel(self, node: SimNode, call: ocev.Call, fs: str, number: int) -> ocev.KernelDone:
        name = next((n.name for n in node.kernel.nodes if n.number == number), "")
        verb = call.name.lower().replace("_", " ")
        what = f"n{node.number} ocfs2: {verb} {short(fs)}{'/' + name if number else ''}"
        try:
            self._fault(node, call.name, name)
            match call:
                case ocev.Call.MAKE_REGION:
                    node.kernel = node.kernel.create_region(fs)
                case ocev.Call.REMOVE_REGION:
                    node.kernel = node.kernel.remove_region(fs)
                case ocev.Call.LINK:
                    node.kernel = node.kernel.link(fs, name)
                case ocev.Call.UNLINK:
                    node.kernel = node.kernel.unlink(fs, name)
        except Refusal as e:
            self.fact(node.number, _CALLS[call], fs=fs, name=name, errno=e.errno)
            self.narrate(f"{what}: {errno_names[e.errno]}")
            return ocev.KernelDone(call, fs, number, e.errno or EIO, errno_names[e.errno])
        self.fact(node.number, _CALLS[call], fs=fs, name=name, errno=0)
        self.narrate(what)
        return ocev.KernelDone(call, fs, number, 0, "")
