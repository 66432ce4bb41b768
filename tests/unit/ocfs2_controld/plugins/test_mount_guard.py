"""Which boots count towards keeping a volume unmounted. tests/real/vm/test_crash_loop.py has real panics."""

import asyncio
import json
import re
import threading
from errno import EBUSY, EUCLEAN
from uuid import uuid4

import pytest

from libo2cb.status import screens
from libo2cb.status.facts import Facts
from libo2cb.volumes import fstab, table
from ocfs2_controld.core.events import JoinScreened, ScreeningOffered
from ocfs2_controld.core.filesystem import Local, Usage
from ocfs2_controld.core.plugin import PluginSpec
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.dlm.state import DlmState, WaitingJoin
from ocfs2_controld.plugins.mount_guard import kernel, notes, plugin
from ocfs2_controld.plugins.mount_guard.kernel import Panics
from ocfs2_controld.plugins.mount_guard.notes import Note
from protocol.damage import Place
from protocol.frozen import FrozenMap, replace
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.unit import samples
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


def test_a_timed_hold_outlasts_a_restart_of_the_daemon_and_one_more_crash_renews_it():
    held = Note(WEB, ("a", "b", "c"), timed=True).waited("d", 100)
    assert held.found_in("d").waited("d", 1899).is_held
    assert held.found_in("e").waited("e", 5000).until == 6800
    assert not (free := held.found_in("d").waited("d", 1900)).is_held
    assert not free.found_in("e").is_held
    assert ENDINGS["crash"](free.mounting("d", 0)).found_in("e").is_held
    assert ENDINGS["late-crash"](free.mounting("d", 0)).found_in("e") == Note(WEB, timed=True)
    assert held.without("a").waited("d", 200) == Note(WEB, ("b", "c"), timed=True)
    assert Note(WEB, held.crashes).waited("d", 100).waited("d", 10**9).is_held


def test_the_file_of_release_0_6_is_read_and_that_release_sees_no_timed_note():
    volume = '{"lockspace": "web", "label": "web", "device": "/dev/sdb", "backings": [], "uuid": "AB"}'
    note = f'{{"volume": {volume}, "crashes": ["a"], "boot": "b", "counts": true, "mounted": true, "until": 9.0}}'
    [old] = notes.decode(f'{{"version": 1, "notes": [{note}]}}'.encode())
    assert old == Note(WEB, ("a",), "b", counts=True, mounted=True, until=9.0)
    both = (old, replace(old, timed=True))
    assert notes.decode(notes.encode(both).encode()) == both
    assert len(json.loads(notes.encode(both))["notes"]) == 1


@pytest.fixture
def boot(tmp_path, monkeypatch):
    """Runs the plugin up to its answer to a join, and then loses power. Returns the errno."""
    monkeypatch.setattr(plugin, "FILE", tmp_path / "state/notes")

    async def run(before=lambda _: None, *, panics=Panics.ON_ERROR, fenced=False, reboots=True):
        monkeypatch.setattr(kernel, "reboots_after_a_panic", lambda: reboots)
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
    assert [boot(panics=Panics.NEVER), boot(panics=None)] == [0, EUCLEAN]
    assert boot(lambda guard: guard.release(Place("other", "", uuid="CD"))) == EUCLEAN
    assert boot(lambda guard: guard.release(Place("on-disk", "", uuid="AB"))) == 0


def test_a_mount_that_cannot_reboot_the_node_gets_no_note(boot):
    assert [boot(panics=Panics.NEVER), boot(panics=None), boot(panics=Panics.ON_ABORT, reboots=False)] == [0, 0, 0]
    assert not plugin.FILE.exists()


def test_ocfs2_without_the_option_is_held_for_a_time_and_status_advises_no_check(boot, monkeypatch):
    assert [boot(panics=Panics.ON_ABORT) for _ in range(4)] == [0, 0, 0, EBUSY]
    shown = []
    assert boot(lambda guard: shown.append(guard.extend_report(samples.ocfs2())), panics=Panics.NEVER) == 0
    screen = "\n".join(screens.status(Facts(ocfs2=shown[0])))
    assert re.search(r"(?s)\[crash_loop\].* again in (29|30) min.*array has free space.*waive crash_loop", screen)
    assert "fsck" not in screen
    assert boot(lambda guard: guard.release(WEB), panics=Panics.ON_ABORT) == 0
    monkeypatch.setattr(notes, "HOLD_SECONDS", 0.0)
    assert [boot(panics=Panics.ON_ABORT) for _ in range(4)] == [0] * 4


def test_a_volume_that_has_lost_the_option_is_counted_anew_and_keeps_its_hold_with_it(boot):
    assert [boot() for _ in range(4)] == [0, 0, 0, EUCLEAN]
    assert [boot(panics=Panics.ON_ABORT) for _ in range(4)] == [0, 0, 0, EBUSY]
    assert boot() == EUCLEAN


@pytest.mark.parametrize(
    ("file", "text", "reboots"),
    [
        *(("sys/kernel/panic", seconds, seconds != "0") for seconds in ("0", "10", "-1")),
        *(("kernel/kexec_crash_loaded", loaded, loaded == "1") for loaded in "01"),
        *(("class/watchdog/watchdog0/state", state, state == "active") for state in ("active", "inactive")),
    ],
)
def test_what_reboots_a_node_after_a_panic(monkeypatch, tmp_path, file, text, reboots):
    monkeypatch.setattr(kernel, "PROC", tmp_path)
    monkeypatch.setattr(kernel, "SYS", tmp_path)
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).write_text(f"{text}\n")
    assert kernel.reboots_after_a_panic() == reboots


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
    check = "n2", Place("on-disk", "", uuid="AB")
    assert boot(lambda guard: guard.checks.append(check), panics=Panics.NEVER) == EBUSY


@pytest.mark.parametrize(
    ("command", "options", "expected"),
    [
        ("/dev/sdb /srv -t ocfs2 -o ro,errors=panic", "", Panics.ON_ERROR),
        ("-oerrors=panic,errors=remount-ro /srv", "errors=panic", Panics.ON_ABORT),
        ("/dev/sdb /mnt", "ro,errors=panic", Panics.ON_ABORT),
        ("/srv", "errors=panic", Panics.ON_ERROR),
        ("/dev/sdc /mnt -o errors=panic", "rw", Panics.ON_ABORT),
        ("-r /srv", "rw", Panics.NEVER),
        ("/dev/sdb /mnt/ro -o rw,noatime", "ro", Panics.ON_ABORT),
        ("-a", "ro", Panics.NEVER),
    ],
)
def test_the_command_decides_before_fstab(monkeypatch, command, options, expected):
    monkeypatch.setattr(table, "device_of", str)
    entries = fstab.parse(f"/dev/sdb /srv ocfs2 {options}" if options else "")
    assert kernel._panics(kernel.options_for(["/dev/sdb"], [command.split()], entries), is_ocfs2=True) is expected
    assert kernel.options_for(["/dev/sdd"], [command.split()], entries) is None


@pytest.mark.parametrize("commands", [["mount /srv", "mount.ocfs2 {}"], ["mount.ocfs2 {}", "mount /srv"], ["mount {}"]])
def test_an_ordinary_mount_waits_neither_for_a_search_of_the_disks_nor_for_the_units(monkeypatch, tmp_path, commands):
    """In counted guests the first takes 40 ms and the second 20, of a mount that needs 135."""
    uuid, device = "AB" * 16, tmp_path / "sdb"
    for pid, command in enumerate(commands, 99):
        words = command.format("/dev/sdb /srv -o rw,errors=panic").split()
        (process := tmp_path / str(pid)).mkdir()
        (process / "comm").write_text(f"{words[0]}\n")
        (process / "status").write_text("Name:\tmount\nUid:\t0\t0\t0\t0\n")
        (process / "cmdline").write_text("\0".join(words))
    monkeypatch.setattr(kernel, "PROC", tmp_path)
    monkeypatch.setattr(kernel, "uuids_by_device", lambda: {device: uuid})
    monkeypatch.setattr(table, "device_of", {"/dev/sdb": device}.get)
    monkeypatch.setattr(kernel, "devices_of", lambda *_: pytest.fail("the disks are searched"))
    monkeypatch.setattr(table, "read_table", lambda: pytest.fail("fstab and the units are read"))
    place, panics = kernel.joining(uuid)
    assert (place.device, panics) == ("/dev/sdb", Panics.ON_ERROR)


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
