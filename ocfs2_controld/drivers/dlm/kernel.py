"""Runs the state machine's kernel calls on fs/dlm, in the thread for kernel calls.

The kernel creates and removes lockspaces itself, so making a region only means setting the lockspace's id.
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
    Call.STOP: {ENOENT, ENODEV, EBUSY},  # the kernel is removing the lockspace, or has done so
    Call.ANSWER: {ENOENT, ENODEV, EALREADY},
}
"""By call, the errors that mean that it has already taken effect."""


class LockspaceCalls:
    """Translates the state machine's kernel calls into fs/dlm operations.

    Args:
        nodes: the kernel's node entries, which are only read.
        pause: logs the refusal of a call that must succeed, and returns when it is time to retry.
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
        """Return the lockspaces and node entries that are in the kernel when the daemon starts.

        The kernel stores no node names, so the local node's name is empty in the result.

        Raises:
            KernelRefusal: they cannot be read. That must not be treated as having none.
        """
        spaces = tuple(self._spaces.lockspaces())
        for space in spaces:
            for number in space.links if space.running is Running.STOPPED else ():
                with contextlib.suppress(KernelRefusal):
                    self._spaces.link(space.name, number)  # completes a link left half-made by a killed daemon
        entries = [n for n in self._nodes.nodes() if n.complete]
        ours = (n for n in entries if n.local)
        local = next((NodeIdentity(n.number, n.addresses[0], self._port, "") for n in ours), None)
        return KernelFound(EMPTY, local, lockspaces=spaces, entries=frozenset(n.number for n in entries))

    def carry_out(self, _cluster: str, calls: Iterable[CallKernel]) -> list[KernelDone]:
        """Make the calls in order, and return their results.

        A STOP, or the ANSWER to a uevent, is retried until it succeeds. It has a result only if a join has failed
        instead.
        """
        done: list[KernelDone] = []
        for call in calls:
            certain = call.call in (Call.STOP, Call.ANSWER)
            refusal = self._retry_until_done(call) if certain else self._try(call)
            if refusal is not None:
                gone = call.call is Call.START and self._is_gone(call.fs)
                done.append(
                    KernelDone(call.call, call.fs, call.number, ENOENT if gone else refusal.errno, str(refusal))
                )
            elif call.call is Call.REMOVE_REGION and any(x.errno and x.fs == call.fs for x in done):
                done.append(KernelDone(call.call, call.fs, 0, EBUSY, "a link still exists"))
            elif call.call in (Call.MAKE_REGION, Call.READ_JOURNALS):
                done.append(KernelDone(call.call, call.fs, call.number, 0, "", self._spaces.journals(call.fs)))
            elif not certain:
                done.append(KernelDone(call.call, call.fs, call.number, 0, ""))
        return done

    def _retry_until_done(self, call: CallKernel) -> KernelRefusal | None:
        """Retry a STOP, or the ANSWER to a uevent, until it succeeds.

        Neither may be skipped. The daemon's next action tells all nodes that the STOP is done (invariant 19), and a
        process waits unkillably in the kernel for the ANSWER (invariant 20).

        Returns:
            The refusal, if a join that was to be admitted has failed instead.
        """
        failed = None
        while (refusal := self._try(call)) is not None:
            if refusal.errno == EBUSY and failed is None:  # this answer does not fit the lockspace's state
                self._retry_until_done(CallKernel(Call.STOP, call.fs))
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
