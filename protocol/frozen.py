"""Immutable values: frozen dataclasses, fast copies of them, and an immutable mapping."""

from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, ValuesView
from dataclasses import dataclass, field, fields
from functools import cache, wraps
from typing import TYPE_CHECKING, Any, TypeVar, dataclass_transform, overload

K = TypeVar("K")
V = TypeVar("V")
D = TypeVar("D")
T = TypeVar("T")


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen(plain: type[T]) -> type[T]:
    """Short for `@dataclass(frozen=True, slots=True)`."""
    return dataclass(frozen=True, slots=True)(plain)


if TYPE_CHECKING:  # under this name, the type checker verifies the fields of each call
    from dataclasses import replace as replace  # noqa: PLC0414 (re-exported)
else:

    def replace(old: T, /, **changes: object) -> T:
        """Return a copy of a slotted dataclass with some fields changed.

        A much faster `dataclasses.replace`. Fields are copied directly, so the class must not have a `__post_init__`.

        Raises:
            TypeError: there is no such field.
        """
        new = copied(old)
        setters = _setters(type(old))
        for name, value in changes.items():
            if name not in setters:
                raise TypeError(f"{type(old).__name__} has no field {name!r}")
            setters[name](new, value)
        return new


def copied(old: T) -> T:
    """Return a shallow copy of a slotted dataclass."""
    kind: Any = type(old)  # mypy considers type[T] unhashable
    copy: Callable[[T], T] = _copier(kind)
    return copy(old)


@cache
def _copier(kind: Any) -> Callable[[Any], Any]:
    """Generate the copy function of a class. For the fields `name` and `port`, it looks like this.

        def copy(old):
            new = make(kind)
            new.name = old.name
            new.port = old.port
            return new

    A frozen class rejects assignments, so its fields are set with `set_name(new, old.name)`. The state machine copies
    about sixty values per mount, and a loop over their fields would take several times as long.
    """
    line = "set_{0}(new, old.{0})" if kind.__dataclass_params__.frozen else "new.{0} = old.{0}"
    lines = ["new = make(kind)", *map(line.format, _setters(kind)), "return new"]
    names = {"make": kind.__new__, "kind": kind} | {f"set_{name}": setter for name, setter in _setters(kind).items()}
    exec("\n ".join(["def copy(old):", *lines]), names)  # noqa: S102 (our own field names)
    copy: Callable[[Any], Any] = names["copy"]
    copy.__qualname__ = f"{kind.__qualname__}.copy"
    return copy


@cache
def _setters(kind: Any) -> dict[str, Callable[[Any, Any], None]]:
    """Return the slot setter of each field. The setters bypass `__setattr__`, so they work on a frozen class too."""
    return {f.name: vars(kind)[f.name].__set__ for f in fields(kind)}


def cached_for_last(function: Callable[[T], V]) -> Callable[[T], V]:
    """Remember the result for the last argument, which is immutable. Unlike `lru_cache`, this does not hash it."""
    last: tuple[T, V] | None = None

    @wraps(function)
    def cached(value: T) -> V:
        nonlocal last
        known = last  # another thread may replace it
        if known is None or known[0] is not value:
            known = last = value, function(value)
        return known[1]

    return cached


class FrozenMap(Mapping[K, V]):
    """An immutable mapping. `put`, `without` and `merge` return a new one.

    The state machine iterates over all groups in each step, so the views are the dict's own. Those inherited from
    Mapping would cost several calls per item.

    Args:
        items: the contents, which are copied.
    """

    __slots__ = ("_hash", "_items")

    def __init__(self, items: Mapping[K, V] | None = None) -> None:
        self._items: dict[K, V] = dict(items or {})
        self._hash: int | None = None

    @classmethod
    def _of(cls, items: dict[K, V]) -> "FrozenMap[K, V]":
        """Wrap a dict without copying it. The caller must not keep a reference."""
        made = cls.__new__(cls)
        made._items = items  # noqa: SLF001 (an instance of this class)
        made._hash = None  # noqa: SLF001 (likewise)
        return made

    def __getitem__(self, key: K) -> V:
        return self._items[key]

    def __iter__(self) -> Iterator[K]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def __contains__(self, key: object) -> bool:
        return key in self._items

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, /, default: V | D) -> V | D: ...
    def get(self, key: K, /, default: V | D | None = None) -> V | D | None:
        """Return the value for a key, or the default."""
        return self._items.get(key, default)

    def keys(self) -> KeysView[K]:
        """The keys."""
        return self._items.keys()

    def values(self) -> ValuesView[V]:
        """The values."""
        return self._items.values()

    def values_reversed(self) -> Iterator[V]:
        """The values in reverse order."""
        return reversed(self._items.values())

    def items(self) -> ItemsView[K, V]:
        """The (key, value) pairs."""
        return self._items.items()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, FrozenMap) and self._items == other._items

    def __hash__(self) -> int:
        if self._hash is None:
            self._hash = hash(frozenset(self._items.items()))
        return self._hash

    def __repr__(self) -> str:
        return f"FrozenMap({self._items!r})"

    def put(self, key: K, value: V) -> "FrozenMap[K, V]":
        """Return a copy with this key set to this value."""
        items = self._items.copy()
        items[key] = value
        return self._of(items)

    def merge(self, items: Mapping[K, V]) -> "FrozenMap[K, V]":
        """Return a copy updated with these items."""
        return self._of({**self._items, **items})

    def without(self, key: K) -> "FrozenMap[K, V]":
        """Return the map without this key. A missing key is not an error."""
        if key not in self._items:
            return self
        items = self._items.copy()
        del items[key]
        return self._of(items)


EMPTY: FrozenMap[Any, Any] = FrozenMap()
