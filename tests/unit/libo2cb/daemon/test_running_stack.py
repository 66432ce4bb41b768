"""Which starts are refused, on a directory tree that has what a real kernel shows in /sys."""

import fcntl
import itertools
import shutil
import struct

import pytest

from libo2cb.config import parse
from libo2cb.daemon import dlm_claim, running_stack
from libo2cb.errors import ConfigurationError
from libo2cb.events import Event, log
from libo2cb.kernel.dlm.real import RealDlm
from libo2cb.kernel.locks import LockDirectory
from libo2cb.kernel.o2cb.configfs import RealFs
from libo2cb.kernel.tree import TreeKernel

DRIVERS = ("dlm", "classic", "links")
ENGINES = {"corosync": 'kind = "corosync"', "o2cb": 'kind = "o2cb", volume = "/srv/control"'}
CLUSTER = "kernel/config/cluster/prod"


class Machine:
    def __init__(self, root):
        self.root = root
        self.write("fs/ocfs2/cluster_stack", "o2cb")
        (root / "run").mkdir()

    def write(self, path, text=""):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def config(self, driver, engine='kind = "corosync"', port=7777):
        tables = f'engine = {{ {engine} }}\nkernel.driver = "{driver}"\ncluster.port = {port}\n'
        return parse(f'{tables}fencing.kind = "manual"\nsockets.run = "{self.root}/run"')

    def start(self, config, *, record):
        """Create the state that running daemons would have. An older release writes no record."""
        if config.kernel.driver == "dlm":
            self.write("dlm.pid")
            self.write("fs/ocfs2/cluster_stack", "cman" if config.engine.kind == "corosync" else "o2cb")
            for name, value in (("nodeid", "1"), ("local", "1"), ("addr_list", "AF_INET\t10.0.0.1")):
                self.write(f"kernel/config/dlm/cluster/comms/1/{name}", value)
        else:
            for name, value in (("num", "1"), ("local", "1"), ("ipv4_address", "10.0.0.1"), ("ipv4_port", "7777")):
                self.write(f"{CLUSTER}/node/n1/{name}", value)
            (self.root / CLUSTER / "heartbeat").mkdir()
        if record:
            running_stack.follow(config, log(Event.CLUSTER_MADE))

    def mount(self, driver):
        if driver == "dlm":
            self.write("kernel/dlm/VOLUME/id")
            return
        self.write(f"{CLUSTER}/heartbeat/VOLUME/dev", "sdb\n" if driver == "classic" else "")
        if driver == "links":
            (self.root / CLUSTER / "heartbeat/VOLUME/n1").symlink_to("../../node/n1")


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(RealFs, "rmdir", lambda self, path: shutil.rmtree(self._full(path)))  # as configfs does
    monkeypatch.setattr(running_stack, "choose_dlm", lambda _: RealDlm(str(tmp_path)))
    tree = TreeKernel(RealFs(str(tmp_path / "kernel/config/cluster")))
    monkeypatch.setattr(running_stack, "choose_kernel", lambda _: tree)
    monkeypatch.setattr(dlm_claim, "PID_FILE", tmp_path / "dlm.pid")
    return Machine(tmp_path)


@pytest.mark.parametrize("record", [True, False])
@pytest.mark.parametrize(("runs", "configured"), list(itertools.product(DRIVERS, DRIVERS)))
def test_under_a_mount_only_the_running_driver_starts(machine, runs, configured, record):
    machine.start(machine.config(runs), record=record)
    machine.mount(runs)
    config = machine.config(configured)
    assert running_stack.running(config).kernel.driver == runs
    if runs == configured:
        assert running_stack.refusal(config) is None
        running_stack.take_over(config)
    else:
        assert f'write kernel.driver = "{runs}" into controld.toml again' in running_stack.refusal(config).do
        with pytest.raises(ConfigurationError, match="VOLUME uses"):
            running_stack.take_over(config)


def test_another_engine_is_refused_under_a_mount(machine):
    machine.start(machine.config("dlm"), record=True)
    machine.mount("dlm")
    other = machine.config("dlm", 'kind = "sandbox", hub = "/hub", node = "n1"')
    assert 'write engine.kind = "corosync" into' in running_stack.conflict(other).do


@pytest.mark.parametrize("record", [True, False])
@pytest.mark.parametrize(("runs", "configured"), list(itertools.product(ENGINES, ENGINES)))
def test_lockspaces_require_the_engine_that_created_them(machine, runs, configured, record):
    if runs == "o2cb":
        machine.start(machine.config("classic"), record=False)
        machine.mount("classic")
    machine.start(machine.config("dlm", ENGINES[runs]), record=record)
    config = machine.config("dlm", ENGINES[configured])
    assert (running_stack.conflict(config) is None) == (runs in {configured, "corosync"})
    machine.mount("dlm")
    # Without a record, lockspaces beside classic mounts may also be those of an older release on corosync.
    accepted = runs == configured or (runs == "o2cb" and not record)
    assert (running_stack.conflict(config) is None) == accepted


@pytest.mark.parametrize("record", ["", "{", "[]", '{"boot": "another"}', "\xff"])
def test_a_damaged_or_stale_record_refuses_nothing(machine, record):
    config = machine.config("dlm")
    machine.start(config, record=False)
    machine.mount("dlm")
    machine.write(f"run/{running_stack.RECORD}", record)
    assert running_stack.refusal(config) is None


@pytest.mark.parametrize("record", [True, False])
def test_restart_under_mounts_is_accepted_despite_later_classic_mounts(machine, record):
    config = machine.config("dlm")
    machine.start(config, record=record)
    machine.mount("dlm")
    machine.start(machine.config("classic"), record=False)
    machine.mount("classic")
    machine.write("fs/ocfs2/cluster_stack", "o2cb")
    assert running_stack.refusal(config) is None


def test_a_record_from_before_a_downgrade_does_not_outweigh_the_kernel(machine):
    running_stack.follow(machine.config("classic"), log(Event.CLUSTER_MADE))
    machine.start(machine.config("dlm"), record=False)
    machine.mount("dlm")
    assert running_stack.refusal(machine.config("dlm")) is None


@pytest.mark.parametrize("driver", ["classic", "links"])
def test_lockspaces_of_dlm_controld_do_not_block_another_driver(machine, driver):
    machine.start(machine.config("dlm"), record=True)
    machine.mount("dlm")
    machine.write("dlm.pid", "4711\n")
    with (machine.root / "dlm.pid").open("r+") as file:
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
        running_stack.take_over(machine.config(driver))
    assert (machine.root / "kernel/config/dlm/cluster/comms/1").exists()
    running_stack.follow(machine.config(driver), log(Event.CLUSTER_MADE))
    assert running_stack.refusal(machine.config(driver)) is None, "dlm_controld has exited"


def test_a_registered_o2cb_is_refused_only_on_the_same_port(machine):
    machine.start(machine.config("classic"), record=False)
    assert "listens on port 7777" in running_stack.conflict(machine.config("dlm")).why
    running_stack.take_over(machine.config("dlm", port=21064))
    assert (machine.root / CLUSTER).exists()


@pytest.mark.parametrize(
    ("old", "new", "left"), [("classic", "dlm", CLUSTER), ("dlm", "links", "kernel/config/dlm/cluster/comms/1")]
)
def test_an_unused_stack_of_a_predecessor_is_taken_down_once_nobody_serves_it(machine, old, new, left):
    machine.start(machine.config(old), record=True)
    config = machine.config(new)
    assert "restart o2cb_controld first" in str(running_stack.refusal(config))
    with LockDirectory(config.sockets.run).claim_service(), pytest.raises(ConfigurationError, match="still serves"):
        running_stack.take_over(config)
    assert (machine.root / left).exists()
    running_stack.take_over(config)
    assert not (machine.root / left).exists()
    assert running_stack.refusal(config) is None


def test_an_unused_region_is_removed_before_the_nodes(machine, monkeypatch):
    config, removed = machine.config("links"), []
    machine.start(config, record=True)
    machine.write(f"{CLUSTER}/heartbeat/VOLUME/dev")
    rmdir = RealFs.rmdir
    monkeypatch.setattr(RealFs, "rmdir", lambda self, path: (removed.append(path), rmdir(self, path)))
    running_stack.take_down(config)
    assert removed == ["prod/heartbeat/VOLUME", "prod/node/n1", "prod"]
