"""The plugin on two nodes of the sandbox's engine. A directory replaces each kernel, and the test moves the clock."""

import asyncio
import os
import shutil
from contextlib import AsyncExitStack, asynccontextmanager
from functools import wraps

import pytest

from libo2cb.config import ENVIRONMENT
from libo2cb.config.fencing import Fencing
from libo2cb.engine.port import ChannelMember
from libo2cb.kernel.disks import identifiers
from libo2cb.status.facts import Facts
from libo2cb.status.screens import status
from ocfs2_controld.core.events import FencingReadiness, ResetDue
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.plugins.array_outage import kernel, plugin
from protocol.frozen import FrozenMap, replace
from tests.engine.hubs import running_hub
from tests.support.waiting import eventually
from tests.unit import samples
from tests.unit.ocfs2_controld.plugin_support import context_on, state_of

pytestmark = pytest.mark.slow
VOLUME = "A" * 32


def on_a_loop(test):
    return wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


class Node:
    """Has OCFS2 on the multipath device dm-0, whose paths sda and sdb report a write cache."""

    def __init__(self, hub, number, clock):
        self.posted, self.root = [], hub.home / f"kernel{number}"
        self.write("sys/block/dm-0", stat="1 0 0 0 1")
        self.write("sys/block/dm-0/dm", uuid="mpath-31", name="data")
        self.write("sys/block/dm-0/slaves")
        for path in ("sda", "sdb"):
            self.write(f"sys/block/{path}/queue", write_cache="write back")
            self.write(f"sys/block/{path}/device", state="running", wwid="naa.1")
            self.write(f"sys/block/{path}/holders")
            (self.root / f"sys/block/{path}/holders/dm-0").symlink_to("../../dm-0")
            (self.root / f"sys/block/dm-0/slaves/{path}").symlink_to(f"../../{path}")
        self.write("sys/dev/block")
        (self.root / "sys/dev/block/254:0").symlink_to("../../block/dm-0")
        self.list_mount("rw")
        self.context = context_on(hub, number, hub.home)
        self.context.post, self.context.now = self.posted.append, lambda: clock[0]
        self.plugin = plugin.ArrayOutage(self.context, kernel.DiskFinder(self.root))
        self.state = state_of(ChannelMember(number, os.getpid()))
        self.state.locals = FrozenMap({VOLUME: Local(region=True, running=True, mount_points=("/srv/vm",))})

    def write(self, directory, **files):
        (self.root / directory).mkdir(parents=True, exist_ok=True)
        for name, value in files.items():
            (self.root / "new").write_text(f"{value}\n")
            (self.root / "new").rename(self.root / directory / name)

    def stack(self, name, number, lower, **files):
        self.write(f"sys/block/{name}", dev=number, **files)
        for directory in (f"{name}/slaves", f"{name}/dm", f"{lower}/holders"):
            self.write(f"sys/block/{directory}")
        (self.root / f"sys/block/{name}/slaves/{lower}").symlink_to(f"../../{lower}")
        (self.root / f"sys/block/{lower}/holders/{name}").symlink_to(f"../../{name}")
        (self.root / f"sys/dev/block/{number}").symlink_to(f"../../block/{name}")

    def list_mount(self, options):
        self.write("proc/self", mountinfo=options and f"36 35 254:0 / /srv/vm rw - ocfs2 /dev/dm-0 {options}")

    def set_paths(self, state, *paths):
        for path in paths or ("sda", "sdb"):
            self.write(f"sys/block/{path}/device", state=state)

    def cannot_read(self):
        """Both nodes have the same file for a disk, which would otherwise answer this one's test reads."""
        self.plugin._prober.close()
        self.plugin._prober.probe = lambda *_: None

    @property
    def resets(self):
        return [event.why for event in self.posted if isinstance(event, ResetDue)]

    @property
    def may_fence(self):
        last = {event.method: event for event in self.posted if isinstance(event, FencingReadiness)}
        return all(event.may_fence or not event.why for event in last.values())


class Site:
    def __init__(self, hub, monkeypatch):
        self.clock, self.file = [0.0], hub.home / "controld.toml"
        self.one, self.two = Node(hub, 1, self.clock), Node(hub, 2, self.clock)
        self.disk = hub.home / "disk"
        monkeypatch.setenv(ENVIRONMENT, str(self.file))
        monkeypatch.setattr(plugin, "device_node", lambda _: str(self.disk))

    def answer(self, value):
        line = "" if value is None else f"fencing.cache_survives = {str(value).lower()}"
        self.file.write_text(f'engine.kind = "corosync"\nkernel.driver = "dlm"\n{line}')

    async def surveyed(self):
        """Wait for a survey that has begun after now."""
        for _ in range(3):
            before = self.one.plugin._disks
            await eventually(lambda before=before: self.one.plugin._disks is not before)

    async def looked(self):
        """Wait for a look at the paths that has begun after now."""
        for _ in range(2):
            before = self.one.plugin._paths
            await eventually(lambda before=before: self.one.plugin._paths is not before)

    async def pass_time(self, seconds):
        await self.looked()
        for _ in range(seconds):
            self.clock[0] += 1
            await self.looked()


@pytest.fixture
def site(monkeypatch):
    async def no_pause(_event, _at_most):
        await asyncio.sleep(0.005)

    monkeypatch.setattr(plugin, "LOOK_SECONDS", 0.002)
    monkeypatch.setattr(plugin, "next_change", no_pause)

    @asynccontextmanager
    async def running(survives=False):
        async with running_hub(2) as hub, AsyncExitStack() as stack:
            made = Site(hub, monkeypatch)
            made.answer(survives)
            for node in (made.one, made.two):
                node.context._plugin = node.plugin  # so that its tasks are cancelled before it is closed
                stack.push_async_callback(node.context.close)
                node.plugin.update(node.state)
            await made.surveyed()
            yield made
            assert [node.context.failure() for node in (made.one, made.two)] == [None, None]

    return running


@on_a_loop
async def test_a_node_without_all_paths_counts_down_holds_all_fences_and_resets(site):
    async with site() as it:
        it.one.set_paths("blocked", "sda")
        await it.pass_time(30)
        assert it.one.posted == []
        it.one.set_paths("transport-offline")
        await it.pass_time(10)
        screen = "\n".join(status(Facts(samples.o2cb(), it.one.plugin.extend_report(samples.ocfs2()))))
        assert "this node resets itself in 5 s" in screen
        await eventually(lambda: not it.two.may_fence)
        assert (it.one.may_fence, it.one.resets) == (False, [])
        await it.pass_time(5)
        assert it.one.resets[0].startswith("/dev/mapper/data has no path left")
        await eventually(lambda: it.clock.append(it.clock.pop() + 0.1) or it.two.may_fence)


@pytest.mark.parametrize("cure", ["path", "answer", "read-only"])
@on_a_loop
async def test_the_reset_is_cancelled(site, cure):
    async with site() as it:
        it.one.set_paths("blocked")
        await it.pass_time(14)
        assert not it.one.may_fence
        if cure == "path":
            it.one.set_paths("running", "sdb")
        elif cure == "answer":
            it.answer(True)
        else:
            it.one.list_mount("ro")
        await it.surveyed()
        await it.pass_time(30)
        assert (it.one.resets, it.one.may_fence) == ([], True)


@on_a_loop
async def test_a_path_that_returns_after_the_last_look_cancels_the_reset(site, monkeypatch):
    async with site() as it:
        it.one.set_paths("blocked")
        await it.pass_time(14)
        outdated = dict(it.one.plugin._paths)
        monkeypatch.setattr(kernel, "read_paths", lambda _: dict(outdated))
        it.one.set_paths("running")
        await it.pass_time(2)
        assert it.one.resets == []


@pytest.mark.parametrize("survives", [None, False, True])
@on_a_loop
async def test_only_a_yes_prevents_the_reset(site, survives):
    async with site(survives) as it:
        it.one.set_paths("blocked")
        await it.pass_time(30)
        assert bool(it.one.posted) == bool(it.one.resets) == (not survives)


@on_a_loop
async def test_an_idle_disk_is_read_so_that_its_outage_counts_from_the_beginning(site):
    async with site() as it:
        it.disk.write_bytes(bytes(4096))
        await eventually(lambda: [clock.silent for clock in it.one.plugin._clocks.values()] == [0])


@pytest.mark.parametrize(("seconds", "resets"), [(10, False), (30, True)])
@on_a_loop
async def test_a_path_on_standby_is_none_until_it_takes_over(site, seconds, resets):
    async with site() as it:
        it.one.write("sys/block/sdb/device", access_state="standby")
        await it.pass_time(30)
        it.one.set_paths("blocked", "sda")
        await it.pass_time(seconds)
        it.one.write("sys/block/sdb/device", access_state="active/optimized")
        await it.pass_time(30)
        assert bool(it.one.resets) == resets


@pytest.mark.parametrize(
    ("change", "resets"),
    [
        ("", True),
        ("thin", True),
        ("closed", False),
        ("read-only", False),
        ("not shared", False),
        ("mounted read-only", False),
        ("leg of a mirror", False),
        ("below DRBD", False),
        ("below a closed device", False),
    ],
)
@on_a_loop
async def test_an_open_logical_volume_of_a_shared_group_is_protected(site, monkeypatch, change, resets):
    closed = {"closed": "dm-1", "below a closed device": "dm-2"}.get(change)
    monkeypatch.setattr(identifiers, "open_count", lambda device: int(device.name != closed))
    monkeypatch.setattr(identifiers, "mapper_targets", lambda _: {"linear"})
    async with site() as it:
        name = {"thin": "pool_tdata", "leg of a mirror": "guest_rimage_0"}.get(change, "guest")
        it.one.stack("dm-1", "254:1", "dm-0", ro=int(change == "read-only"))
        it.one.write("sys/block/dm-1/dm", uuid="LVM-1", name=f"my--vg-{name}")
        if change.startswith("below"):
            it.one.stack("drbd0" if "DRBD" in change else "dm-2", "254:2", "dm-1")
        lockspaces = {"lvm_other" if change == "not shared" else "lvm_my-vg": Local(region=True, running=True)}
        if change == "mounted read-only":
            it.one.write("proc/self", mountinfo="36 35 254:1 / /srv/vm ro - ocfs2 /dev/dm-1 ro")
            lockspaces["B" * 32] = it.one.state.locals[VOLUME]
        it.one.state.locals = FrozenMap(lockspaces)
        it.one.plugin.update(it.one.state)
        await it.surveyed()
        it.one.set_paths("blocked")
        await it.pass_time(30)
        assert bool(it.one.resets) == resets


@on_a_loop
async def test_a_mirror_resets_nobody(site, monkeypatch):
    monkeypatch.setattr(kernel, "LAYOUT_SECONDS", 0)
    async with site() as it:
        it.one.write("sys/block/md0/md", level="raid1")
        it.one.write("sys/block/md0/slaves")
        (it.one.root / "sys/block/md0/slaves/dm-0").symlink_to("../../dm-0")
        (it.one.root / "sys/dev/block/254:0").unlink()
        (it.one.root / "sys/dev/block/254:0").symlink_to("../../block/md0")
        await it.surveyed()
        it.one.set_paths("blocked")
        await it.pass_time(30)
        assert it.one.posted == []


@pytest.mark.parametrize("shuts_down", [False, True])
@on_a_loop
async def test_paths_that_are_removed_count_except_in_a_shutdown(site, monkeypatch, shuts_down):
    """The volume has already left the mount table, as while its unmount hangs."""
    monkeypatch.setattr(plugin, "is_shutting_down", lambda: shuts_down)
    async with site() as it:
        it.one.list_mount("")
        for path in ("sda", "sdb"):
            shutil.rmtree(it.one.root / "sys/block" / path)
        await it.pass_time(1)
        await it.surveyed()
        await it.pass_time(30)
        assert bool(it.one.resets) != shuts_down


def leave_the_volume(node):
    node.list_mount("")
    node.state.locals = FrozenMap()
    node.plugin.update(node.state)


@pytest.mark.parametrize("peer_uses_it", [True, False])
@on_a_loop
async def test_nothing_counts_while_a_peer_reads_the_disk(site, peer_uses_it):
    async with site() as it:
        if not peer_uses_it:
            leave_the_volume(it.two)
            await eventually(lambda: not it.two.plugin._disks)
        it.disk.write_bytes(bytes(4096))
        it.one.set_paths("blocked")
        it.one.cannot_read()
        for _ in range(8):
            await it.pass_time(5)
            await eventually(lambda: [clock.silent for clock in it.one.plugin._clocks.values()] == [0])
        await eventually(lambda: it.one.may_fence and it.two.may_fence)
        assert it.one.resets == []
        it.disk.unlink()
        await eventually(lambda: it.clock.append(it.clock.pop() + 0.5) or it.one.resets)


@on_a_loop
async def test_a_peer_reads_no_other_disk_and_stops_when_the_path_is_back(site):
    async with site() as it:
        leave_the_volume(it.two)
        for name, identity, hidden in (("sdc", "naa.2", 0), ("nvme0c0n1", "naa.1", 1)):
            it.two.write(f"sys/block/{name}", wwid=identity, hidden=hidden)
        await eventually(lambda: not it.two.plugin._disks)
        it.one.set_paths("blocked")
        await eventually(lambda: list(it.two.plugin._probes) == ["/dev/mapper/data"])
        it.one.set_paths("running")
        await eventually(lambda: it.clock.append(it.clock.pop() + 0.5) or not it.two.plugin._probes)
        assert it.two.resets == []


@on_a_loop
async def test_a_read_that_succeeds_overrules_sysfs(site):
    async with site() as it:
        leave_the_volume(it.two)
        it.two.cannot_read()
        it.disk.write_bytes(bytes(4096))
        it.one.write("sys/block/sdb/device", access_state="standby")
        it.one.set_paths("transport-offline", "sda")
        for _ in range(8):
            await it.pass_time(5)
            await eventually(lambda: [clock.silent for clock in it.one.plugin._clocks.values()] == [0])
        assert it.one.resets == []
        it.disk.unlink()
        await eventually(lambda: it.clock.append(it.clock.pop() + 0.5) or it.one.resets)


@pytest.mark.parametrize(("lost", "resets"), [("old", False), ("old before the move", False), ("new", True)])
@on_a_loop
async def test_only_the_disk_to_which_a_volume_has_moved_counts(site, lost, resets):
    async with site() as it:
        node = it.one
        node.write("sys/block/sdc/queue", write_cache="write back")
        node.write("sys/block/sdc/device", state="running", wwid="naa.2")
        node.stack("dm-2", "254:2", "sdc", stat="1 0 0 0 1")
        node.write("sys/block/dm-2/dm", uuid="mpath-32", name="new")
        node.stack("dm-1", "254:1", "dm-0")
        node.write("proc/self", mountinfo="36 35 254:1 / /srv/vm rw - ocfs2 /dev/dm-1 rw")
        node.state.locals = FrozenMap({"B" * 32: node.state.locals[VOLUME]})
        node.plugin.update(node.state)
        await it.surveyed()
        assert [disk.title for disk in node.plugin._disks] == ["/dev/mapper/data"]
        if lost == "old before the move":
            node.set_paths("blocked")
            await it.pass_time(2)
        (node.root / "sys/block/dm-1/slaves/dm-2").symlink_to("../../dm-2")
        (node.root / "sys/block/dm-1/slaves/dm-0").unlink()
        node.set_paths("blocked", *["sdc"] * (lost == "new"))
        await it.surveyed()
        await it.pass_time(30)
        assert bool(node.resets) == resets


@pytest.mark.parametrize(("forgets", "resets"), [(True, True), (None, True), (False, False)])
@on_a_loop
async def test_a_yes_does_not_lift_the_reset_for_keys_that_may_be_forgotten(site, monkeypatch, forgets, resets):
    known = {} if forgets is None else {"forgets": forgets}
    monkeypatch.setattr(
        kernel, "persistence", lambda _f, _n, disks: {disk: it for disk in disks for it in known.values()}
    )
    async with site(survives=True) as it:
        fencing = Fencing.model_validate({"kind": "agents", "device": [{"agent": "fence_mpath"}]})
        it.one.context.config = it.one.context.config.model_copy(update={"fencing": fencing})
        await eventually(lambda: len(it.one.plugin._forgets) == len(known))
        it.one.set_paths("blocked")
        await it.pass_time(30)
        it.one.state.fencing = replace(it.one.state.fencing, without_quorum_since=it.clock[0])
        it.one.plugin.update(it.one.state)
        await it.pass_time(10)
        assert (it.one.resets, it.one.may_fence) == ([], True)
        await it.pass_time(10)
        assert bool(it.one.resets) == resets
