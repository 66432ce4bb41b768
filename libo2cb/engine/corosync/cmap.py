"""A connection to cmap, which holds corosync's configuration. The rules of handles.py apply."""

import struct
from typing import Any, ClassVar, Final, Self

from libo2cb.engine.corosync.callbacks import KeyChanged, Value
from libo2cb.engine.corosync.errors import INVALID_PARAM, NO_SECTIONS, NOT_EXIST, OK, CorosyncError
from libo2cb.engine.corosync.handles import Handle, as_callback, to_text
from libo2cb.engine.corosync.libraries import FFI, call_with_retry, connect, libraries, retry_for_code

CMAP_TRACK_ALL: Final = 4 | 1 | 2 | 8  # added, deleted, modified; below a prefix
CMAP_STRING: Final = 11
KEY_BYTES: Final = 256
VALUE_BYTES: Final = 16 * 1024
"""Maximum size of a cmap value; corosync accepts none larger."""
_FORMATS: Final = {1: "b", 2: "B", 3: "h", 4: "H", 5: "i", 6: "I", 7: "q", 8: "Q", 9: "f", 10: "d"}
"""The struct format for each of cmap's numeric types."""


class Cmap(Handle[KeyChanged]):
    """A connection to cmap, corosync's key-value store."""

    LIBRARY = "cmap"
    PREFIX = "cmap"
    OPEN: ClassVar[dict[int, Any]] = {}

    @classmethod
    def open(cls) -> Self:
        """Connect. Raises NotConnected, or OSError if this process is out of descriptors."""
        number = FFI.new("cmap_handle_t *")
        connect(libraries().cmap, "cmap_initialize", number)
        return cls(number[0])

    def track(self, prefix: str) -> None:
        """Subscribe to changes of the keys with this prefix."""
        track = FFI.new("cmap_track_handle_t *")
        arguments = (prefix.encode(), CMAP_TRACK_ALL, _key_changed, FFI.NULL, track)
        call_with_retry(self._library, "cmap_track_add", self._number, *arguments)

    def read(self, prefix: str) -> dict[str, Value]:
        """Return all keys with this prefix, and their values. This is not an atomic snapshot.

        A key that is deleted meanwhile is skipped; `track` reports the deletion.

        Raises:
            CorosyncError: the iteration failed; a partial result is never returned.
        """
        library, number = self._library, self._number
        iterator, key = FFI.new("cmap_iter_handle_t *"), FFI.new("char[]", KEY_BYTES)
        size, kind = FFI.new("size_t *"), FFI.new("int *")
        found: dict[str, Value] = {}
        call_with_retry(library, "cmap_iter_init", number, prefix.encode(), iterator)
        try:
            while (error := retry_for_code(library, "cmap_iter_next", number, iterator[0], key, size, kind)) == OK:
                value = self._get(key, max(size[0], 1))  # with size 0 corosync returns only the length
                if value is not None:
                    found[to_text(FFI.string(key))] = value
            if error != NO_SECTIONS:
                raise CorosyncError("cmap_iter_next", error)
        finally:
            library.cmap_iter_finalize(number, iterator[0])
        return found

    def _get(self, key: Any, room: int) -> Value | None:
        """Return a key's value, or None if it was deleted. Retries with a larger buffer if the value has grown.

        Corosync reports too small a buffer as an invalid parameter. For example, A learns that n2's name has three
        bytes. A reload then puts a node with a longer name in n2's position, and A asks for three bytes of that.
        """
        size, kind = FFI.new("size_t *", room), FFI.new("int *")
        buffer = FFI.new("char[]", room)
        error = retry_for_code(self._library, "cmap_get", self._number, key, buffer, size, kind)
        if error == INVALID_PARAM and room < VALUE_BYTES:
            return self._get(key, VALUE_BYTES)
        if error == NOT_EXIST:
            return None
        if error != OK:
            raise CorosyncError("cmap_get", error)
        return _value(kind[0], bytes(FFI.buffer(buffer, size[0])))


def _value(kind: int, raw: bytes) -> Value:
    if kind == CMAP_STRING:
        return to_text(raw.split(b"\0", 1)[0])
    form = _FORMATS.get(kind)
    if form is None or struct.calcsize(form) != len(raw):
        return raw
    number: int | float = struct.unpack(form, raw)[0]
    return number


@as_callback("cmap_notify_fn_t", Cmap.OPEN)
def _key_changed(_track: int, _event: int, key: Any, *_: Any) -> KeyChanged:
    return KeyChanged(to_text(FFI.string(key)))
