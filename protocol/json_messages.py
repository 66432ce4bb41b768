"""Decoding of messages that are one JSON object with a "version", as in health.py and stuck.py."""

import json
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


def decode_versioned(payload: bytes, version: int, build: Callable[[dict[str, Any]], T]) -> T | None:
    """Build a message from the payload's fields. Return None if it is malformed or of another version."""
    try:
        fields = json.loads(payload)
        return build(fields) if fields["version"] == version else None
    except (ValueError, TypeError, KeyError, RecursionError):
        return None


def typed(value: object, kind: type[T]) -> T:
    """Return a field's value.

    Raises:
        TypeError: it is not of this type.
    """
    if not isinstance(value, kind):
        raise TypeError(f"expected {kind.__name__}")
    return value
