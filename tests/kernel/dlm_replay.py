"""Replays the journal of a sandbox's fs/dlm, for its tests and for the invariant checkers."""

from collections.abc import Iterator

from libo2cb.sandbox.kernel.dlm.model import DlmKernel, UnsafeCall
from libo2cb.sandbox.kernel.dlm.state import execute
from libo2cb.sandbox.kernel.journal import Entry, effects


def kernels(entries: list[Entry]) -> Iterator[tuple[Entry, DlmKernel]]:
    """Yield each effective line with the resulting kernel. A line that broke the cluster has "breaks"."""
    kernel = DlmKernel()
    for entry in effects(entries):
        if entry["call"] in {"boot", "clear"}:
            kernel = DlmKernel()
        else:
            try:
                kernel = execute(kernel, entry["call"], entry["path"], entry)
            except UnsafeCall as broken:
                kernel = _after(broken, entry)
        yield entry, kernel


def _after(broken: UnsafeCall, entry: Entry) -> DlmKernel:
    assert entry["breaks"] == str(broken)
    assert broken.after is not None, "the call was refused in the sandbox, and has no effect"
    return broken.after
