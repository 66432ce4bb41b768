"""Immutable values: frozen dataclasses, fast copies of them, and an immutable mapping."""

from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, ValuesView
from dataclasses import MISSING, FrozenInstanceError, dataclass, field, fields
from functools import cache, wraps
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar, dataclass_transform, overload

K = TypeVar("K")
V = TypeVar("V")
D = TypeVar("D")
T = TypeVar("T")


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen(plain: type[T]) -> type[T]:
    """Do what `@dataclass(frozen=True, slots=True)` does, in a third of the time.

    `dataclass` compiles six methods per class, which takes a quarter of a daemon's startup time. This compiles one.

    Raises:
        TypeError: the class has a `default_factory` or a `__post_init__`, so it needs `dataclass` itself.
    """
    kind: Any = dataclass(init=False, repr=False, eq=False, slots=True)(plain)
    if hasattr(kind, "__post_init__") or any(f.default_factory is not MISSING for f in fields(kind)):
        raise TypeError(f"{kind.__name__} has a default_factory or a __post_init__: use @dataclass for it")
    compared = [f.name for f in fields(kind) if f.compare]
    key: Callable[[object], object] = attrgetter(*compared) if compared else lambda _: ()
    kind.__init__ = _initializer(kind)
    kind.__eq__ = lambda self, other: key(self) == key(other) if type(other) is type(self) else NotImplemented
    kind.__hash__ = lambda self: hash(key(self))
    kind.__setattr__ = kind.__delattr__ = _refuse
    kind.__repr__, kind.__getstate__, kind.__setstate__ = _shown, _values, _restore
    told = kind.__dataclass_params__
    told.init = told.repr = told.eq = told.frozen = True
    made: type[T] = kind
    return made


def _initializer(kind: Any) -> Callable[..., None]:
    """Generate `def __init__(self, name, port=default_port): set_name(self, name); set_port(self, port)`."""
    own = fields(kind)
    parameters = [f.name if f.default is MISSING else f"{f.name}=default_{f.name}" for f in own]
    lines = [f"set_{f.name}(self, {f.name})" for f in own] or ["pass"]
    made = _compiled(kind, "__init__", ["self", *parameters], lines, {f"default_{f.name}": f.default for f in own})
    made.__annotations__ = {f.name: f.type for f in own}
    return made


def _refuse(_value: object, name: str, *_: object) -> NoReturn:
    raise FrozenInstanceError(f"cannot assign to field {name!r}")


def _shown(value: Any) -> str:
    pairs = ", ".join(f"{f.name}={getattr(value, f.name)!r}" for f in fields(value) if f.repr)
    return f"{type(value).__qualname__}({pairs})"


def _values(value: Any) -> list[object]:
    return [getattr(value, f.name) for f in fields(value)]


def _restore(value: Any, values: list[object]) -> None:
    for f, each in zip(fields(value), values, strict=True):
        object.__setattr__(value, f.name, each)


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
    return _compiled(kind, "copy", ["old"], lines, {"make": kind.__new__, "kind": kind})


def _compiled(
    kind: Any, name: str, parameters: list[str], lines: list[str], names: dict[str, Any]
) -> Callable[..., Any]:
    """Compile a function whose globals are `names` and a `set_FIELD` for each field of the class."""
    seen = names | {f"set_{each}": setter for each, setter in _setters(kind).items()}
    exec("\n ".join([f"def {name}({', '.join(parameters)}):", *lines]), seen)  # noqa: S102 (our own field names)
    function: Callable[..., Any] = seen[name]
    function.__qualname__ = f"{kind.__qualname__}.{name}"
    return function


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
