"""The code around corosync's libraries: declarations, errors, callbacks, worker, host names, choice of engine."""

import asyncio
import resource
import socket
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from errno import EACCES, EAGAIN, ECONNREFUSED, EIO, EMFILE, ENFILE, ENOENT, ENOMEM, ENOSPC
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from libo2cb import choose
from libo2cb.config import parse
from libo2cb.engine.corosync import build, errors, libraries, nodelist
from libo2cb.engine.corosync.callbacks import Confchg, KeyChanged, Message, NodeList, TotemConfchg
from libo2cb.engine.corosync.channel import CorosyncChannel
from libo2cb.engine.corosync.cmap import CMAP_STRING, Cmap, _key_changed, _value
from libo2cb.engine.corosync.cpg import Cpg, _confchg, _deliver, _totem
from libo2cb.engine.corosync.libraries import FFI
from libo2cb.engine.corosync.membership import CorosyncMembership, _MembershipLink
from libo2cb.engine.corosync.quorum import Quorum, _nodelist, _quorum
from libo2cb.engine.corosync.resolver import Resolver, has_address
from libo2cb.engine.corosync.session import Connection, Connector
from libo2cb.engine.corosync.worker import Worker
from libo2cb.engine.port import ChannelMember, Configured, MembershipEvent
from libo2cb.errors import O2cbError
from libo2cb.sandbox.engine.ports import SandboxChannel, SandboxMembership
from protocol.identity import Ring

PATIENCE = 20.0


def test_generated_declarations_are_up_to_date() -> None:
    output = "run python -m libo2cb.engine.corosync.build"
    assert build.generate() == build.TARGET.read_text(encoding="utf-8"), output


def test_neither_compiler_nor_parser_is_imported_at_run_time() -> None:
    code = (
        "import sys; import libo2cb.engine.corosync.membership, libo2cb.engine.corosync.channel; "
        "print([m for m in sys.modules if m.split('.')[0] in ('pycparser', 'cffi', 'setuptools')])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"


# errors


@pytest.mark.parametrize(
    ("code", "words"),
    [
        (2, "cpg_join failed with CS_ERR_LIBRARY (2): corosync is not running, or has just exited; start it"),
        (11, "CS_ERR_ACCESS (11): corosync admits only root and the users in its uidgid.d; run the daemon as root, or"),
        (15, "make /dev/shm larger"),
        (9999, "cpg_join failed with unknown corosync error (9999)"),
    ],
)
def test_an_error_names_call_code_and_meaning_and_what_to_do(code: int, words: str) -> None:
    error = errors.CorosyncError("cpg_join", code)
    assert isinstance(error, O2cbError)
    assert words in error.sentence()
    assert (error.call, error.error) == ("cpg_join", code)


@contextmanager
def loaded_from(monkeypatch: pytest.MonkeyPatch, name: str, file: str, package: str) -> Iterator[None]:
    """Reload the libraries, one of them from another file."""
    monkeypatch.setitem(libraries._FILES, name, (file, package))
    libraries.libraries.cache_clear()
    try:
        yield
    finally:
        libraries.libraries.cache_clear()


def test_a_library_that_is_missing_is_named_with_its_package(monkeypatch: pytest.MonkeyPatch) -> None:
    elsewhere = loaded_from(monkeypatch, "cpg", "libcpg-of-nobody.so.4", "libcpg4")
    with elsewhere, pytest.raises(errors.LibraryMissing) as caught:
        CorosyncChannel("group")
    assert "libcpg-of-nobody.so.4 cannot be loaded" in caught.value.sentence()
    assert "apt-get install libcpg4" in caught.value.sentence()


def test_a_library_of_an_older_corosync_is_named_before_anything_is_called(monkeypatch: pytest.MonkeyPatch) -> None:
    """The library libcmap stands in for libquorum 3.0: it loads, but lacks the functions."""
    too_old = loaded_from(monkeypatch, "quorum", "libcmap.so.4", "libquorum5")
    with too_old, pytest.raises(errors.LibraryTooOld) as caught:
        CorosyncMembership("o2cb")
    assert "libcmap.so.4 is too old: it has no quorum_" in caught.value.sentence()
    assert "install corosync 3.1 or later" in caught.value.sentence()


def test_call_is_retried_on_try_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(libraries, "RETRY_TIME", 0.1)

    class Library:
        def __init__(self, *answers: int) -> None:
            self.answers = list(answers)

        def cpg_join(self, _number: int) -> int:
            return self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]

    libraries.call_with_retry(Library(6, 6, 1), "cpg_join", 1)
    with pytest.raises(errors.CorosyncError, match=r"CS_ERR_TRY_AGAIN \(6\)"):
        libraries.call_with_retry(Library(6), "cpg_join", 1)
    with pytest.raises(errors.CorosyncError, match="CS_ERR_EXIST"):
        libraries.call_with_retry(Library(6, 14), "cpg_join", 1)
    with pytest.raises(errors.CorosyncError, match="CS_ERR_TRY_AGAIN"):
        libraries.call(Library(6, 1), "cpg_join", 1)


# callbacks: called as the libraries call them


class Library:
    """Calls back from its dispatch."""

    def __init__(self, *steps: Callable[[], int]) -> None:
        self.steps = list(steps)

    def cpg_dispatch(self, _number: int, _how: int) -> int:
        return self.steps.pop(0)() if self.steps else errors.TRY_AGAIN

    quorum_dispatch = cmap_dispatch = cpg_dispatch

    def cpg_finalize(self, _number: int) -> int:
        return errors.LIBRARY


@contextmanager
def opened(kind: type[Cpg | Quorum | Cmap], number: int, *steps: Callable[[], int]) -> Iterator[Any]:
    handle: Any = kind.__new__(kind)
    handle._number, handle._library = number, Library(*steps)
    handle._said, handle._failed = deque(), None
    kind.OPEN[number] = handle
    try:
        yield handle
    finally:
        kind.OPEN.pop(number, None)


def step(callback: Any, *arguments: Any) -> Callable[[], int]:
    def called() -> int:
        callback(*arguments)
        return errors.OK

    return called


def test_each_callback_becomes_a_value() -> None:
    data = FFI.new("char[]", b"a\0b")
    members = FFI.new("struct cpg_address[]", [(1, 11, 0), (3, 33, 0)])
    left, joined = FFI.new("struct cpg_address[]", [(2, 22, 3)]), FFI.new("struct cpg_address[]", [(3, 33, 1)])
    nodes = FFI.new("uint32_t[]", [1, 3])
    ring = FFI.new("struct cpg_ring_id *", (1, 1 << 40))[0]
    steps = (
        step(_deliver, 7, FFI.NULL, 1, 11, data, 3),
        step(_deliver, 7, FFI.NULL, 1, 11, FFI.NULL, 0),
        step(_confchg, 7, FFI.NULL, members, 2, left, 1, joined, 1),
        step(_confchg, 7, FFI.NULL, members, 1, FFI.NULL, 0, FFI.NULL, 0),
        step(_totem, 7, ring, 2, nodes),
    )
    with opened(Cpg, 7, *steps) as cpg:
        assert list(cpg.take(100)) == [
            Message(ChannelMember(1, 11), b"a\0b"),
            Message(ChannelMember(1, 11), b""),
            Confchg(
                (ChannelMember(1, 11), ChannelMember(3, 33)), ((ChannelMember(2, 22), 3),), ((ChannelMember(3, 33), 1),)
            ),
            Confchg((ChannelMember(1, 11),), (), ()),
            TotemConfchg(Ring(1 << 40, 1), (1, 3)),
        ]
    ring = FFI.new("struct quorum_ring_id *", (1, 9))[0]
    both = (
        step(_nodelist, 7, ring, 2, nodes, 1, nodes, 0, FFI.NULL),
        step(_quorum, 7, 1, ring, 0, nodes),
    )
    with opened(Quorum, 7, *both) as quorum:
        assert list(quorum.take(1)) == [NodeList(Ring(9, 1), (1, 3), (1,), ())], (
            "take should return no more than requested"
        )
        (output,) = quorum.take(1)
        assert (output.ring, output.quorate) == (Ring(9, 1), True)
    key, nothing = FFI.new("char[]", b"nodelist.\xff"), FFI.new("struct cmap_notify_value *", (0, 0, FFI.NULL))[0]
    with opened(Cmap, 7, step(_key_changed, 7, 1, 4, key, nothing, nothing, FFI.NULL)) as cmap:
        assert [output.key for output in cmap.take(9)] == ["nodelist.\udcff"]


def test_an_exception_in_a_callback_is_raised_where_it_was_dispatched() -> None:
    with opened(Cpg, 7, step(_deliver, 7, FFI.NULL, 1, 11, FFI.NULL, 0)) as cpg:
        cpg.emit = None  # any error in the callback would do
        with pytest.raises(TypeError, match="not callable"):
            list(cpg.take(1))
        assert list(cpg.take(1)) == [], "it should be raised only once"


def test_lost_connection_raises_and_a_closed_one_yields_nothing_more() -> None:
    message = step(_deliver, 7, FFI.NULL, 1, 11, FFI.NULL, 0)
    with opened(Cpg, 7, message, lambda: errors.LIBRARY) as cpg:
        received = cpg.take(100)
        assert isinstance(next(received), Message)
        with pytest.raises(errors.CorosyncError, match="cpg_dispatch failed with CS_ERR_LIBRARY"):
            next(received)
    with opened(Cpg, 7, message, message) as cpg:
        received = cpg.take(100)
        next(received)
        cpg.finalize()
        cpg.finalize()
        assert list(received) == []


@pytest.mark.parametrize(
    ("kind", "raw", "value"),
    [
        (2, b"\x01", 1),
        (6, b"\x02\0\0\0", 2),
        (5, b"\xff\xff\xff\xff", -1),
        (8, b"\xff" * 8, 2**64 - 1),
        (10, b"\0\0\0\0\0\0\xf0\x3f", 1.0),
        (11, b"name\0", "name"),
        (11, b"\xff", "\udcff"),
        (6, b"\x02", b"\x02"),
        (12, b"raw", b"raw"),
    ],
)
def test_cmap_values_are_decoded_by_type(kind: int, raw: bytes, value: object) -> None:
    assert _value(kind, raw) == value


# the worker


def test_worker_runs_calls_in_order_on_one_thread_and_exits() -> None:
    async def run() -> None:
        seen: list[str] = []
        worker = Worker("w", lambda: seen.append("entered"))
        threads = await asyncio.gather(*(worker.call(threading.current_thread) for _ in range(3)))
        assert len(set(threads)) == 1
        with pytest.raises(ZeroDivisionError):
            await worker.call(lambda: 1 // 0)
        go = threading.Event()
        stuck = worker.call(lambda: go.wait(PATIENCE))
        stuck.cancel()
        behind = worker.call(lambda: seen.append("after the stuck one"))
        assert seen == ["entered"], "the next call should wait behind the hung one"
        worker.end()
        go.set()
        await behind
        await asyncio.to_thread(threads[0].join, PATIENCE)
        assert not threads[0].is_alive()

    asyncio.run(run())


def test_call_fails_if_no_thread_starts_and_the_next_one_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        worker = Worker("w")
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", _no_thread)
            with pytest.raises(OSError, match="cannot start a thread"):
                await worker.call(lambda: 1)
            assert Resolver().resolve(["n1"], PATIENCE) == {}
        assert await worker.call(lambda: 2) == 2
        worker.end()

    asyncio.run(run())


def _no_thread(_thread: threading.Thread) -> None:
    raise RuntimeError("can't start new thread")


def test_call_returning_after_the_loop_has_closed_is_harmless() -> None:
    go, worker = threading.Event(), Worker("w")

    async def run() -> threading.Thread:
        thread = await worker.call(threading.current_thread)
        worker.call(lambda: go.wait(PATIENCE))
        return thread

    thread = asyncio.run(run())
    worker.end()
    go.set()
    thread.join(PATIENCE)
    assert not thread.is_alive()


# a list of keys


class CmapLibrary:
    """Two keys; the second one is answered with an error."""

    def __init__(self, get: int, end: int) -> None:
        self.keys = [b"nodelist.node.0.name", b"nodelist.node.1.name"]
        self.get, self.end, self.open = get, end, 0

    def cmap_iter_init(self, _number: int, _prefix: bytes, _iterator: Any) -> int:
        self.open += 1
        return errors.OK

    def cmap_iter_next(self, _number: int, _iterator: int, key: Any, size: Any, _kind: Any) -> int:
        if not self.keys:
            return self.end
        name = self.keys[0] + b"\0"
        FFI.buffer(key)[0 : len(name)] = name
        size[0] = 3
        return errors.OK

    def cmap_get(self, _number: int, _key: Any, value: Any, size: Any, kind: Any) -> int:
        name = self.keys.pop(0)
        FFI.buffer(value)[0:3] = b"n1\0"
        size[0], kind[0] = 3, CMAP_STRING
        return errors.OK if b".0." in name else self.get

    def cmap_iter_finalize(self, _number: int, _iterator: int) -> int:
        self.open -= 1
        return errors.OK


@pytest.mark.parametrize(
    ("get", "end", "call"),
    [
        (errors.NOT_EXIST, errors.NO_SECTIONS, None),
        (errors.LIBRARY, errors.NO_SECTIONS, "cmap_get"),
        (errors.OK, errors.LIBRARY, "cmap_iter_next"),
    ],
)
def test_error_during_key_iteration_gives_no_partial_result(get: int, end: int, call: str | None) -> None:
    """If corosync dies during the read, the keys so far must not be taken for the whole configuration."""
    cmap: Any = Cmap.__new__(Cmap)
    cmap._number, cmap._library = 7, CmapLibrary(get, end)
    if call is None:
        assert cmap.read("nodelist.") == {"nodelist.node.0.name": "n1"}
    else:
        with pytest.raises(errors.CorosyncError, match=rf"{call} failed with CS_ERR_LIBRARY"):
            cmap.read("nodelist.")
    assert cmap._library.open == 0


# a connection


class Refusing:
    """Opens a connection, and keeps it although corosync refuses the request (as libquorum 3.1 does)."""

    def __init__(self, *answers: int) -> None:
        self.answers = list(answers)
        self.open: list[int] = []

    def quorum_model_initialize(self, number: Any) -> int:
        number[0] = len(self.answers)
        self.open.append(number[0])
        return self.answers.pop(0)

    def quorum_finalize(self, number: int) -> int:
        self.open.remove(number)
        return errors.OK


def test_refused_connection_is_closed() -> None:
    library, number = Refusing(errors.TRY_AGAIN, errors.INVALID_PARAM), FFI.new("quorum_handle_t *")
    with pytest.raises(errors.NotConnected, match="CS_ERR_INVALID_PARAM"):
        libraries.connect(library, "quorum_model_initialize", number)
    assert library.open == []
    library.answers = [errors.TRY_AGAIN, errors.OK]
    libraries.connect(library, "quorum_model_initialize", number)
    assert library.open == [number[0]]


@pytest.mark.parametrize(
    ("code", "errno", "words", "away"),
    [
        (2, ECONNREFUSED, "CS_ERR_LIBRARY (2): corosync is not running, or has just exited; start it", True),
        (2, EMFILE, "corosync has no descriptor left for another connection; let it open more", False),
        (2, ENFILE, "Too many open files in system; let this machine open more files", False),
        (2, EIO, "CS_ERR_LIBRARY (2): Input/output error", False),
        (6, EAGAIN, "corosync is busy", True),
        (8, ENOMEM, "out of memory", False),
        (11, EACCES, "corosync admits only root", False),
        (12, ENOENT, "in a different /dev/shm from the one that this process sees; give both the same one", False),
        (15, ENOSPC, "make /dev/shm larger", False),
    ],
)
def test_connection_error_gives_the_reason(code: int, errno: int, words: str, away: bool) -> None:
    error = errors.NotConnected("cmap_initialize", code, errno)
    assert words in error.sentence()
    assert error.away is away


class Refused(Connection):
    """Fails to open, with one error after the other, and signals when it has run out of them."""

    def __init__(self, *refusals: O2cbError) -> None:
        self.refusals = list(refusals)
        self.through = threading.Event()

    def open(self) -> None:
        if len(self.refusals) == 1:
            self.through.set()
        raise self.refusals.pop(0) if len(self.refusals) > 1 else self.refusals[0]

    def handles(self) -> tuple[tuple[Any, Any], ...]:
        return ()

    def attached(self) -> None:
        raise AssertionError("it was never open")

    def detached(self) -> None:
        pass

    async def drained(self, patience: float) -> None:
        pass

    def close(self, *, leave: bool) -> None:
        pass


@pytest.mark.parametrize("code", sorted(errors.EXITED))
def test_corosync_exiting_during_connect_is_reported_once_as_not_running(code: int) -> None:
    async def run() -> None:
        away = errors.NotConnected("cmap_initialize", errors.LIBRARY, ECONNREFUSED)
        link = Refused(away, errors.CorosyncError("cmap_track_add", code), away)
        received: list[str] = []
        session: Connector[str] = Connector("w", lambda: link, str)
        await session.start(received.append)
        assert await asyncio.to_thread(link.through.wait, PATIENCE)
        await session.close(leave=False)
        assert received == [away.sentence()]

    asyncio.run(run())


# a reload during a read


class Keys:
    """A cmap with scripted keys that counts its reads."""

    def __init__(self) -> None:
        self.lists = [("n1",), ("half", "of"), ("n1", "n2")]
        self.notices = 0

    def read(self, prefix: str) -> dict[str, Any]:
        if prefix != "nodelist.":
            return {}
        names = self.lists.pop(0)
        if self.lists:
            self.notices = 1  # it changes while it is read
        return {f"nodelist.node.{i}.{k}": v for i, n in enumerate(names) for k, v in (("nodeid", i + 1), ("name", n))}

    def take(self, limit: int) -> Iterator[KeyChanged]:
        notices, self.notices = min(limit, self.notices), 0
        yield from [KeyChanged("nodelist.local_node_pos")] * notices


def test_configuration_that_changed_during_the_read_is_never_reported() -> None:
    async def run() -> None:
        received: list[MembershipEvent] = []
        came = asyncio.Event()

        def sink(event: MembershipEvent) -> None:
            received.append(event)
            came.set()

        worker = Worker("w")
        session = SimpleNamespace(worker=worker, pause=lambda _: None, resume=lambda _: None, emit=sink)
        link: Any = _MembershipLink(session, Resolver(), count(1), lambda _: None, dlm=False)  # type: ignore[arg-type]
        link._cmap, link._cfg, link._attached = Keys(), None, True
        link._configuration = nodelist.read({}, 1, "n1", {})
        link._handle_key_change(KeyChanged("config.reload_in_progress"))
        await asyncio.wait_for(came.wait(), PATIENCE)
        assert [[n.name for n in e.nodes] for e in received if isinstance(e, Configured)] == [["n1", "n2"]]
        link.detached()
        worker.end()

    asyncio.run(run())


# host names


def test_host_names_are_resolved_without_waiting_for_a_hung_resolver(monkeypatch: pytest.MonkeyPatch) -> None:
    go = threading.Event()
    asked: list[str] = []

    def getaddrinfo(host: bytes, *_: Any) -> list[Any]:
        name = host.decode()
        asked.append(name)
        if name == "silent":
            go.wait(PATIENCE)
        if name == "unknown":
            raise socket.gaierror(-2, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("10.0.0.1", 0))] * 2

    monkeypatch.setattr("libo2cb.engine.corosync.resolver.socket.getaddrinfo", getaddrinfo)
    resolver = Resolver()
    assert resolver.resolve([]) == {}
    assert resolver.resolve(["db1", "unknown"], PATIENCE) == {"db1": "10.0.0.1"}
    assert resolver.resolve(["db1", "silent"], 0.05) == {"db1": "10.0.0.1"}, "earlier results should be kept"
    assert resolver.resolve(["db3"], 0.05) == {}
    assert "db3" not in asked, "there should be at most one thread"
    go.set()
    assert resolver.resolve(["db1"], PATIENCE) == {"db1": "10.0.0.1"}
    assert resolver.resolve(["silent", "db3"], PATIENCE).keys() == {"silent", "db3"}
    assert resolver.addresses(["db3"], PATIENCE) == {"db3": ("10.0.0.1",)}, (
        "results for several socket types should be merged"
    )


def test_a_name_without_ipv4_gives_ipv6_but_a_known_ipv4_address_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = {"six": ["fd00::6"], "both": ["fd00::4", "10.0.0.4"]}

    def getaddrinfo(host: bytes, _port: None, family: int, *_: Any) -> list[Any]:
        found = [a for a in hosts[host.decode()] if family == socket.AF_UNSPEC or ":" not in a]
        if not found:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return [(0, 0, 0, "", (address, 0)) for address in found]

    monkeypatch.setattr("libo2cb.engine.corosync.resolver.socket.getaddrinfo", getaddrinfo)
    resolver, expected = Resolver(), {"six": ("fd00::6",), "both": ("10.0.0.4",)}
    assert resolver.addresses(hosts, PATIENCE) == expected
    hosts["both"].pop()
    assert resolver.addresses(hosts, PATIENCE) == expected
    assert resolver.resolve(hosts, PATIENCE) == {"both": "10.0.0.4"}


def test_system_resolver_and_address_check_work_on_this_machine() -> None:
    assert Resolver().resolve(["localhost"]) == {"localhost": "127.0.0.1"}
    assert has_address("127.0.0.1")
    assert not has_address("192.0.2.1"), "no machine has an address of the documentation network"
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        assert has_address("192.0.2.1"), "a descriptor shortage must not count as a missing address"
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


# the choice of engine


def test_only_the_configured_engine_is_loaded() -> None:
    engine = '[engine]\nkind = "sandbox"\nhub = "/x/hub.sock"\nnode = "n1"\n'
    sandbox = parse(engine + '[kernel]\ndriver = "sandbox"\nroot = "/x/kernel"\n[fencing]\nkind = "none"\n')
    assert isinstance(choose.membership(sandbox, "a"), SandboxMembership)
    assert isinstance(choose.channel(sandbox, "a"), SandboxChannel)
    code = """if True:
        import sys
        from libo2cb.config import parse
        from libo2cb import choose
        config = parse('[engine]\\nkind = "corosync"\\n[kernel]\\ndriver = "sandbox"\\nroot = "/x/kernel"\\n')
        print("corosync" in str(sys.modules.keys()))
        try:
            choose.membership(config, "a"), choose.channel(config, "a")
        except Exception as error:
            print(type(error).__name__)
        print("libo2cb.sandbox.engine.ports" in sys.modules)
    """
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    output = done.stdout.splitlines()
    assert output[0] == output[-1] == "False", "an engine that is not configured should not be imported"
    assert output[1:-1] in ([], ["LibraryMissing"])


def test_group_name_and_ring_size_are_limited() -> None:
    with pytest.raises(ValueError, match="at most 128 bytes"):
        CorosyncChannel("ö" * 65)
    assert nodelist.MAX_RING_MEMBERS == 128


def test_the_package_lists_its_modules() -> None:
    package = Path(build.__file__).parent
    output = (package / "__init__.py").read_text()
    for path in package.glob("*.py"):
        assert path.name in output or path.name == "__init__.py"
