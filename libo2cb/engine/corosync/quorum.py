"""A connection to corosync's quorum service. The rules of handles.py apply."""

from typing import Any, ClassVar, Final, Self

from libo2cb.engine.corosync.callbacks import NodeList, Quorate
from libo2cb.engine.corosync.handles import MODEL_V1, Handle, as_callback, to_numbers
from libo2cb.engine.corosync.libraries import FFI, call_with_retry, connect, libraries
from protocol.identity import Ring

TRACK_CURRENT: Final = 1
TRACK_CHANGES: Final = 2
QUORUM_FREE: Final = 0
"""Type of the quorum service when no provider is configured."""


class Quorum(Handle[NodeList | Quorate]):
    """A connection to the quorum service."""

    LIBRARY = "quorum"
    PREFIX = "quorum"
    OPEN: ClassVar[dict[int, Any]] = {}

    def __init__(self, number: int, *, provided: bool) -> None:
        super().__init__(number)
        self.provided = provided

    @classmethod
    def open(cls) -> Self:
        """Connect, like Cpg.open. `provided` shows whether a quorum provider is configured."""
        number, kind = FFI.new("quorum_handle_t *"), FFI.new("uint32_t *")
        model = FFI.new("quorum_model_v1_data_t *", (MODEL_V1, _quorum, _nodelist))
        connect(libraries().quorum, "quorum_model_initialize", number, MODEL_V1, model, kind, FFI.NULL)
        return cls(number[0], provided=kind[0] != QUORUM_FREE)

    def track(self) -> None:
        """Subscribe to the current ring, which is reported immediately, and to every change."""
        call_with_retry(self._library, "quorum_trackstart", self._number, TRACK_CURRENT | TRACK_CHANGES)


@as_callback("quorum_quorum_fn_t", Quorum.OPEN)
def _quorum(quorate: int, ring: Any, _size: int, _nodes: Any) -> Quorate:
    return Quorate(Ring(ring.seq, ring.nodeid), bool(quorate))


@as_callback("quorum_nodelist_fn_t", Quorum.OPEN)
def _nodelist(ring: Any, *lists: Any) -> NodeList:
    m, members, new, joined, gone, left = lists
    return NodeList(
        Ring(ring.seq, ring.nodeid), to_numbers(members, m), to_numbers(joined, new), to_numbers(left, gone)
    )
