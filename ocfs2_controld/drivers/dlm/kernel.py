"""The mind's calls, made on fs/dlm. For the kernel's thread.

A region is a lockspace that has its id; the kernel itself makes and removes it.
"""

import contextlib
from collections.abc import Callable, Iterable
from errno import EALREADY, EBUSY, EEXIST, EIO, ENODEV, ENOENT
from typing import Final

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.port import DlmLockspacesPort, DlmNodesPort, Running
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call, KernelDone, KernelFound
from protocol.frozen import EMPTY
from protocol.identity import NodeIdentity

_DONE_ALREADY: Final = {
    Call.LINK: {EEXIST},
    Call.UNLINK: {ENOENT},
    Call.STOP: {ENOENT, ENODEV, EBUSY},  # the kernel takes it down, or has done so
    Call.ANSWER: {ENOENT, ENODEV, EALREADY},
}
"""The refusals that say of a call that its effect stands."""


class LockspaceCalls:
    """fs/dlm, as the mind's actions speak of it.

    Args:
        lockspaces: the kernel's.
        nodes: likewise; they are only read.
        port: the cluster's.
        pause: tells of a refusal that cannot be accepted, and returns when it is time for another try.
    """

    def __init__(
        self,
        lockspaces: DlmLockspacesPort,
        nodes: DlmNodesPort,
        port: int,
        pause: Callable[[CallKernel, KernelRefusal], None],
    ) -> None:
        self._spaces = lockspaces
        self._nodes = nodes
        self._port = port
        self._pause = pause

    def found(self) -> KernelFound:
        """All lockspaces. This node has no name in the kernel.

        Raises:
            KernelRefusal: they cannot be read. That is not to be taken for none.
        """
        spaces = tuple(self._spaces.lockspaces())
        for space in spaces:
            for number in space.links if space.running is Running.STOPPED else ():
                with contextlib.suppress(KernelRefusal):
                    self._spaces.link(space.name, number)  # completes one whose maker was killed half-way
        ours = (n for n in self._nodes.nodes() if n.local and n.complete)
        local = next((NodeIdentity(n.number, n.addresses[0], self._port, "") for n in ours), None)
        return KernelFound(EMPTY, local, lockspaces=spaces)

    def carry_out(self, _cluster: str, calls: Iterable[CallKernel]) -> list[KernelDone]:
        """Make calls, one after the other; what came of each, but for a STOP or an ANSWER that was done."""
        done: list[KernelDone] = []
        for call in calls:
            certain = call.call in (Call.STOP, Call.ANSWER)
            refusal = self._insist(call) if certain else self._try(call)
            if refusal is not None:
                gone = call.call is Call.START and self._is_gone(call.fs)
                done.append(
                    KernelDone(call.call, call.fs, call.number, ENOENT if gone else refusal.errno, str(refusal))
                )
            elif call.call is Call.REMOVE_REGION and any(x.errno and x.fs == call.fs for x in done):
                done.append(KernelDone(call.call, call.fs, 0, EBUSY, "a link still stands"))
            elif not certain:
                done.append(KernelDone(call.call, call.fs, call.number, 0, ""))
        return done

    def _insist(self, call: CallKernel) -> KernelRefusal | None:
        """Return only when it is done: the next action tells all nodes that it is (law 19), or a process waits (20).

        Returns:
            Why a join that was to be let in has failed instead.
        """
        failed = None
        while (refusal := self._try(call)) is not None:
            if refusal.errno == EBUSY and failed is None:  # this answer does not fit the lockspace as it is
                self._insist(CallKernel(Call.STOP, call.fs))
                call, failed = CallKernel(Call.ANSWER, call.fs, call.number or EIO), refusal
            else:
                self._pause(call, refusal)
        return failed

    def _try(self, call: CallKernel) -> KernelRefusal | None:
        try:
            match call.call:
                case Call.MAKE_REGION:
                    self._spaces.identify(call.fs)
                case Call.LINK:
                    self._spaces.link(call.fs, call.number)
                case Call.UNLINK:
                    self._spaces.unlink(call.fs, call.number, recover=call.recover)
                case Call.STOP:
                    self._spaces.stop(call.fs)
                case Call.START:
                    self._spaces.start(call.fs)
                case Call.ANSWER:
                    self._spaces.answer(call.fs, call.number)
        except KernelRefusal as refusal:
            return None if refusal.errno in _DONE_ALREADY.get(call.call, ()) else refusal
        return None

    def _is_gone(self, fs: str) -> bool:
        try:
            return not any(x.name == fs and x.running is not Running.GONE for x in self._spaces.lockspaces())
        except KernelRefusal:
            return False
