"""When the controller next needs a Tick."""

from collections.abc import Iterator

from ocfs2_controld.core import answers, crossing, turns
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.fence import self_check, storage
from ocfs2_controld.group import views
from ocfs2_controld.status.waits import waiting_since


def next_wake(state: State, now: float) -> float | None:
    """Return when the state machine needs a Tick if nothing else happens first; None for never."""
    return min((at for at in _deadlines(state, now) if at > now), default=None)


def _deadlines(state: State, now: float) -> Iterator[float]:
    grace = state.settings.grace_seconds
    yield from _filesystem_deadlines(state)
    if state.view is not None and state.channel.change is None:
        yield answers.statement_deadline(state)
    waits = crossing.statement_due(state), self_check.ask_first_deadline(state), storage.keyless_deadline(state)
    yield from (due for due in waits if due is not None)
    if views.awaits_fence_effect(state):
        yield state.channel.since + views.DEVICE_SECONDS
    yield from state.driver.deadlines(state)
    for fence in state.fences.values():
        yield fence.due
        if fence.turn.awaited:
            yield turns.waits_until(fence.due, state.settings)
    yield from state.fencing.calls.orphans.values()
    for since in state.away.values():
        yield since + grace
    yield from (out.due for out in state.evictions.values())
    for since in waiting_since(state):
        # Check again at the same interval, since the reason may have changed.
        patience = state.settings.report_after
        due = since + patience * max(1, (now - since) // patience + 1)
        yield due if due > now else due + patience  # rounding can give the time of this very tick


def _filesystem_deadlines(state: State) -> Iterator[float]:
    # This runs after each step and most filesystems have nothing due, so keep it to plain tests.
    slow_call = state.driver.slow_call(state)
    for fs, local in state.locals.items():
        if local.retry_at is not None:
            yield local.retry_at
        if local.awaited_since is not None:
            yield local.awaited_since + state.settings.grace_seconds
            yield from (answers.answer_deadline(state, fs, node, local.awaited_since) for node in local.slow)
            if slow_call:
                yield local.awaited_since + answers.slow_after(state)
        if local.usage is Usage.RELEASING and state.table is None:
            yield local.since + views.DEVICE_SECONDS
