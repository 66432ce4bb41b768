"""Which actions are batched, and which may overtake a batch."""

from libo2cb.events import Event, log
from ocfs2_controld.core.actions import CallKernel, CloseLock, KeepLock, Multicast, SendOrdering
from ocfs2_controld.core.events import Call
from ocfs2_controld.runtime.executor import KernelCalls, OrderingMessages, batch
from protocol.group import Envelope
from protocol.identity import Life
from protocol.ordering import Forget, Unlocked

LINE = log(Event.FORGET_ASKED)
KEY = (2, "10.0.0.2", 7777)
STOP_F, STOP_G = CallKernel(Call.STOP, "F"), CallKernel(Call.STOP, "G")
FORGET_F, FORGET_G = Forget(Life(2, "boot"), "F"), Forget(Life(2, "boot"), "G")
MULTICAST = Multicast(Envelope(None, ()))


def test_the_forgets_of_a_step_are_sent_together_once_the_lock_is_free():
    actions = [SendOrdering(FORGET_F), LINE, SendOrdering(FORGET_G), CloseLock(KEY), SendOrdering(Unlocked(2))]
    assert list(batch(actions)) == [LINE, CloseLock(KEY), OrderingMessages((FORGET_F, FORGET_G, Unlocked(2)))]


def test_only_log_lines_overtake_kernel_calls():
    assert list(batch([STOP_F, LINE, STOP_G, MULTICAST])) == [LINE, KernelCalls((STOP_F, STOP_G)), MULTICAST]
    assert list(batch([STOP_F, CloseLock(KEY)])) == [KernelCalls((STOP_F,)), CloseLock(KEY)]


def test_messages_keep_their_place_among_kernel_calls_and_other_actions():
    assert list(batch([STOP_F, SendOrdering(FORGET_F), STOP_G, SendOrdering(FORGET_G), KeepLock(KEY)])) == [
        KernelCalls((STOP_F,)),
        OrderingMessages((FORGET_F,)),
        KernelCalls((STOP_G,)),
        OrderingMessages((FORGET_G,)),
        KeepLock(KEY),
    ]
