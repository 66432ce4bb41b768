"""Which boots count towards keeping a volume unmounted. tests/real/vm/test_crash_loop.py has real panics."""

import asyncio
import threading
from errno import EBUSY, EUCLEAN
from uuid import uuid4

import pytest

from libo2cb.volumes import fstab, table
from ocfs2_controld.core.events import JoinScreened, ScreeningOffered
from ocfs2_controld.core.filesystem import Local, Usage
from ocfs2_controld.core.plugin import PluginSpec
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.dlm.state import DlmState, WaitingJoin
from ocfs2_controld.plugins.mount_guard import kernel, notes, plugin
from ocfs2_controld.plugins.mount_guard.notes import Note
from protocol.damage import Place
from protocol.frozen import FrozenMap, replace
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.unit.ocfs2_controld.plugin_support import A, host_of, state_of

WEB = Place("web", "web", "/dev/sdb", uuid="AB")
ENDINGS = {
    "crash": lambda it: it.seen_mounted(it.boot, 100).at(399, in_use=True, fenced=False),
    "panic-in-mount": lambda it: it.at(900, in_use=True, fenced=False),
    "late-crash": lambda it: it.seen_mounted(it.boot, 100).at(400, in_use=True, fenced=False),
    "unmount": lambda it: it.seen_mounted(it.boot, 100).at(101, in_use=False, fenced=False),
    "failed-mount": lambda it: it.at(1, in_use=False, fenced=False),
    "fence": lambda it: it.at(1, in_use=True, fenced=True),
}


@pytest.mark.parametrize(
    ("boots", "held"),
    [
        ("crash crash", False),
        ("crash panic-in-mount crash", True),
        ("crash crash unmount crash", False),
        ("crash crash late-crash crash", False),
        ("crash crash fence failed-mount", False),
        ("crash crash fence failed-mount crash", True),
    ],
)
def test_three_early_crashes_in_a_row_hold_the_volume(boots, held):
    note = Note(WEB)
    for number, ending in enumerate(boots.split()):
        note = ENDINGS[ending](note.mounting(str(number), 0).found_in(str(number))).found_in("next")
    assert note.is_held == note.found_in("later").is_held == held
    assert not note.without("0").is_held


@pytest.fixture
def boot(tmp_path, monkeypatch):
    """Runs the plugin up to its answer to a join, and then loses power. Returns the errno."""
    monkeypatch.setattr(plugin, "FILE", tmp_path / "state/notes")

    async def run(before=lambda _: None, *, panics=True, fenced=False):
        monkeypatch.setattr(kernel, "joining", lambda _: (WEB, panics))
        events = asyncio.Queue()
        spec = PluginSpec("guard", "plugins.mount_guard.plugin:MountGuard", bool, "")
        host, state = host_of([spec], tmp_path, post=events.put_nowait), state_of(A)
        state = replace(state, settings=replace(state.settings, boot=uuid4().hex, driver=DLM))
        await host.start()
        assert await events.get() == ScreeningOffered(offered=True)
        host.update(state)
        await (guard := host.slots["guard"].running)._loaded.wait()
        before(guard)
        host.update(replace(state, driver_state=DlmState(WaitingJoin("web", 10))))
        errno = (await events.get()).errno
        if fenced:
            mounted = FrozenMap({"web": Local(usage=Usage.USED)})
            host.update(replace(state, locals=mounted, fencing=replace(state.fencing, self_fenced="no key")))
            await host.before_reset()
            await guard.flush()
        return errno

    return lambda *arguments, **options: asyncio.run(run(*arguments, **options))


def test_the_note_is_stored_before_the_mount_and_the_hold_lasts_until_a_check(boot):
    assert [boot(), boot(fenced=True), boot(), boot(), boot()] == [0, 0, 0, 0, EUCLEAN]
    assert [boot(panics=False), boot(panics=None)] == [0, EUCLEAN]
    assert boot(lambda guard: guard.release(Place("other", "", uuid="CD"))) == EUCLEAN
    assert boot(lambda guard: guard.release(Place("on-disk", "", uuid="AB"))) == 0


def test_a_volume_without_the_option_gets_no_note(boot):
    assert [boot(panics=False), boot(panics=None)] == [0, 0]
    assert not plugin.FILE.exists()


def test_a_disk_that_refuses_or_hangs_fails_no_mount(boot, monkeypatch):
    plugin.FILE.parent.touch()
    assert boot() == 0
    ended = threading.Event()
    monkeypatch.setattr(plugin, "store", lambda *_: ended.wait())
    monkeypatch.setattr(plugin, "JOIN_SHARE", 0.01)
    assert boot() == 0
    ended.set()


def test_a_damaged_file_is_replaced(boot):
    plugin.FILE.parent.mkdir()
    plugin.FILE.write_text('{"version": 1, "notes": [7]}')
    assert boot() == 0
    assert notes.decode(plugin.FILE.read_bytes())[0].counts


def test_a_volume_that_is_being_checked_is_refused_under_another_lock_table(boot):
    assert boot(lambda guard: guard.checks.append(("n2", Place("on-disk", "", uuid="AB"))), panics=False) == EBUSY


@pytest.mark.parametrize(
    ("command", "options", "expected"),
    [
        ("/dev/sdb /srv -t gfs2 -o rw,errors=panic", "", True),
        ("-oerrors=panic,errors=withdraw /srv", "errors=panic", False),
        ("/dev/sdb /mnt", "errors=panic", False),
        ("/srv", "errors=panic", True),
        ("/dev/sdc /mnt -o errors=panic", "rw", False),
        ("-a", "", None),
    ],
)
def test_the_command_decides_before_fstab(monkeypatch, command, options, expected):
    monkeypatch.setattr(table, "device_of", str)
    entries = fstab.parse(f"/dev/sdb /srv gfs2 {options}" if options else "")
    assert kernel.asks_for_panic(["/dev/sdb"], [command.split()], entries) is expected


@pytest.mark.parametrize("errno", [0, EUCLEAN])
def test_a_join_waits_for_the_answer_to_that_very_join(errno):
    sim = DlmCheckedCluster(1)
    sim.power_on(1)
    sim.settle()
    sim.ocfs2(1, ScreeningOffered(offered=True))
    sim.join(1, "F")
    sim.wait(1)
    fs, asked_at = DLM.waiting_join(sim.nodes[1].ocfs2)
    for at in (asked_at - 1, asked_at):
        assert DLM.waiting_join(sim.nodes[1].ocfs2)
        sim.ocfs2(1, JoinScreened(fs, at, errno, "why"))
        sim.wait(1)
    assert bool(sim.nodes[1].mounts.get("F")) == (not errno)


def test_only_the_node_that_is_cut_off_expects_a_fence():
    sim = DlmCheckedCluster(3)
    for number in sim.nodes:
        sim.power_on(number)
    sim.settle()
    for number in sim.nodes:
        sim.join(number, "F")
        sim.wait(1)
    [fs] = sim.nodes[1].ocfs2.locals
    for failed, expected in ((3, False), (2, True)):
        sim.power_off(failed)
        sim.settle()
        assert notes.expects_fence(sim.nodes[1].ocfs2, fs) == expected
