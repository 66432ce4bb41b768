"""`o2cb_sandbox` with a real hub, and with small stand-ins in place of the daemons."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from libo2cb import config
from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox import arguments, cli, power
from libo2cb.sandbox.homes import NodeSettings, Sandbox, SandboxError, register_process, write_config
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.refs import SandboxRefs
from tests.sandbox_cleanup import cleaned_up
from tests.support.waiting import until

PATIENCE = 30.0
# A "daemon" that writes two lines, has a child with a session of its own, and has left a grandchild to init.
DAEMON = "o2cb_controld=sh -c 'echo {config}; (sleep 600 & echo $!); setsid sleep 600 & exec sleep 600'"


class Box:
    """A sandbox in a temporary directory, and its command."""

    def __init__(self, root: Path) -> None:
        self.sandbox = Sandbox(root)

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "libo2cb.sandbox.cli", "--home", str(self.sandbox.root), *words]
        return subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)

    def ok(self, *words: str) -> str:
        done = self.run(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def refused(self, *words: str) -> str:
        done = self.run(*words)
        assert done.returncode == 1, done.stdout
        return done.stderr

    def status(self) -> dict[str, dict[str, Any]]:
        return {n["name"]: n for n in json.loads(self.ok("status", "--json"))["nodes"]}

    def history(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.sandbox.history.read_bytes().splitlines()]

    def living(self, name: str) -> list[Process]:
        """The processes of a node, with their children."""
        roots = [p for _, p in power.live_processes(self.sandbox.node(name))]
        children = [c.pid for p in roots for c in psutil.Process(p.pid).children(recursive=True)]
        return roots + [p for pid in children if (p := Process.of(pid))]


@pytest.fixture
def box() -> Iterator[Box]:
    root = Path(tempfile.mkdtemp(prefix="box"))  # pytest's directories are too long for a Unix socket's name
    made = Box(root)
    try:
        with cleaned_up(root):
            yield made
            made.ok("down")
    finally:
        shutil.rmtree(root)


@pytest.mark.long
def test_exited_daemon_is_restarted_within_the_same_boot(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    until("n1 runs", lambda: len(box.living("n1")) == 2)
    boot = box.status()["n1"]["boot"]
    for process in box.living("n1"):
        process.kill(signal.SIGKILL)
    until("its processes have ended", lambda: not box.living("n1"))
    assert "n1 was already on; restarted: o2cb_controld" in box.ok("start", "n1", "--daemon", DAEMON)
    assert box.status()["n1"]["boot"] == boot
    assert "n1 is already on" in box.refused("start", "n1", "--daemon", DAEMON)


@pytest.mark.long
def test_start_waits_for_a_daemon_that_is_still_exiting(box: Box) -> None:
    box.ok("up", "--nodes", "1")
    node = box.sandbox.node("n1")
    daemon, log = dict(power.live_processes(node))["ocfs2_controld"], node.log / "ocfs2_controld.jsonl"
    daemon.kill(signal.SIGSTOP)
    with log.open("a") as file:
        file.write('{"event": "exiting"}\n')
    threading.Timer(3, daemon.kill, [signal.SIGKILL]).start()
    assert "restarted: ocfs2_controld" in box.ok("start", "n1")
    assert "n1 is already on" in box.refused("start", "n1")


@pytest.mark.long
def test_sandbox_goes_through_up_kill_start_and_down(box: Box) -> None:
    assert "up: n1, n2" in box.ok("up", "--nodes", "2", "--daemon", DAEMON)
    home = box.sandbox.node("n2")
    until("both nodes run", lambda: len(box.living("n1")) == len(box.living("n2")) == 2)
    written, orphan = (home.log / "o2cb_controld.jsonl").read_text().splitlines()
    assert written == str(home.config)
    status = box.status()
    assert status["n2"]["members"] == [1, 2]
    assert (status["n2"]["power"], status["n2"]["engine"], status["n2"]["quorate"]) == ("on", "up", True)
    assert "n2" in box.ok("status")
    assert "is already up" in box.refused("up")
    assert "n2 is already on" in box.refused("start", "n2", "--daemon", DAEMON)

    (home.root / "kernel" / "tree" / "sandbox").mkdir()
    (image := home.root / "image").write_bytes(b"\0" * 4096)
    SandboxMounts(home.mounts).enter(str(image), "/mnt", "00" * 16)
    left_to_init = Process.of(int(orphan))
    assert left_to_init is not None
    victims, first_life = [*box.living("n2"), left_to_init], status["n2"]["boot"]
    SandboxRefs(box.sandbox.node("n2").root).keep("F", 2)
    assert box.ok("kill", "n2") == "n2 is off: verified, none of its processes is running\n"
    assert SandboxRefs(box.sandbox.node("n2").root).count("F") == 0, "the kernel's reference counts should be reset"
    assert not any(p.alive() for p in victims)
    assert len(box.living("n1")) == 2, "the other node should be unaffected"
    assert not (home.root / "kernel" / "tree").exists()
    assert SandboxMounts(home.mounts).entries() == []
    assert box.ok("kill", "n2") == "n2 is off already: verified, none of its processes is running\n"
    assert "n2 is off" in box.refused("engine", "n2", "start")
    assert box.status()["n1"]["members"] == [1]

    box.ok("start", "n2", "--address", "10.0.0.99", "--daemon", DAEMON)
    status = box.status()
    assert status["n2"]["boot"] not in (None, first_life)
    assert status["n2"]["address"] == "10.0.0.99"
    assert status["n1"]["members"] == [1, 2]
    everything = box.living("n1") + box.living("n2")
    box.ok("down")
    assert not any(p.alive() for p in everything)
    assert "does not answer" in box.refused("status")
    reported = [(x["op"], x.get("boot")) for x in box.history() if x.get("node") == 2 and "boot" in x]
    second_life = status["n2"]["boot"]
    assert reported == [(op, life) for life in (first_life, second_life) for op in ("boot", "power_off", "dead")]


def test_power_off_is_verified_even_without_a_hub(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    hub = json.loads(box.sandbox.hub_record.read_bytes())["pid"]
    os.kill(hub, signal.SIGKILL)
    victims = box.living("n1")
    assert "but the hub" in box.ok("kill", "n1")
    assert victims
    assert not any(p.alive() for p in victims)


@pytest.mark.long
def test_a_registered_process_dies_with_its_node_and_none_registers_on_a_dead_one(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    home = box.sandbox.node("n1")
    code = (
        "import sys, time, pathlib; from libo2cb.sandbox.homes import register_process;"
        f"register_process(pathlib.Path({str(home.root)!r}), 'mount'); print('in', flush=True); time.sleep(600)"
    )
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout is not None
        assert client.stdout.readline() == "in\n"
        box.ok("kill", "n1")
        assert client.wait(PATIENCE) == -signal.SIGKILL
    with pytest.raises(SandboxError, match="n1 is off; power it on"):
        register_process(home.root)


def test_records_of_clients_that_have_ended_do_not_pile_up(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    home = box.sandbox.node("n1")
    with subprocess.Popen(["sleep", "600"]) as client:
        living = Process.of(client.pid)
        assert living is not None
        for started in range(3):
            register_process(home.root, f"ended{started}", Process(client.pid, started))
        register_process(home.root, "mount", living)
        assert sorted(p.stem for p in home.processes.glob("*.json")) == [f"mount-{client.pid}", "o2cb_controld"]
        client.kill()


def test_reused_pid_is_left_alone(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    with subprocess.Popen(["sleep", "600"]) as innocent:
        now = Process.of(innocent.pid)
        assert now is not None
        old = Process(now.pid, now.started - 1)
        register_process(box.sandbox.node("n1").root, "mount", old)
        box.ok("kill", "n1")
        assert now.alive()
        innocent.kill()


@pytest.mark.long
def test_unreadable_process_record_prevents_a_verified_power_off(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    record = box.sandbox.node("n1").processes / "mount-1.json"
    record.write_text("{")
    assert "cannot be verified to be off" in box.refused("kill", "n1")
    record.unlink()
    assert "n1 is off: verified" in box.ok("kill", "n1")


@pytest.mark.long
def test_a_node_may_switch_itself_off(box: Box) -> None:
    own = f"{sys.executable} -m libo2cb.sandbox.cli --home {box.sandbox.root} kill n1"
    box.ok("up", "--nodes", "2", "--daemon", DAEMON)
    box.ok("kill", "n1")
    box.run("start", "n1", "--daemon", DAEMON, "--daemon", f"suicide=sh -c '{own}; sleep 600'")
    until(
        "the second power-off is recorded",
        lambda: [x["op"] for x in box.history() if x.get("node") == 1].count("dead") == 2,
    )
    assert box.living("n1") == []
    assert box.living("n2")


@pytest.mark.long
def test_paused_node_leaves_the_ring_and_returns_on_resume(box: Box) -> None:
    box.ok("up", "--nodes", "3", "--daemon", DAEMON)
    until("n3 runs", lambda: len(box.living("n3")) == 2)
    box.ok("pause", "n3")

    def states() -> set[str]:
        return {psutil.Process(p.pid).status() for p in box.living("n3")}

    until("all are stopped", lambda: states() == {psutil.STATUS_STOPPED})
    status = box.status()
    assert (status["n3"]["engine"], status["n1"]["members"]) == ("hung", [1, 2])
    box.ok("resume", "n3")
    until("all have resumed", lambda: psutil.STATUS_STOPPED not in states())
    assert box.status()["n1"]["members"] == [1, 2, 3]
    assert "not hung" in box.refused("resume", "n3")
    box.ok("pause", "n3")
    assert "n3 is off: verified" in box.ok("kill", "n3"), "a paused node can be switched off"


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (("hold", "n1", "ocfs2_controled"), "invalid choice: 'ocfs2_controled'"),
        (("release", "n1", "ocfs2_controld.chanel"), "invalid choice: 'ocfs2_controld.chanel'"),
        (("order", "n1", "o2cb_controld,ocfs2"), '"ocfs2" is not a daemon'),
    ],
)
def test_unknown_stream_is_a_usage_error(box: Box, words: tuple[str, ...], says: str) -> None:
    """Otherwise the hold would succeed, and a caller that waits for its effect would wait forever."""
    done = box.run(*words)
    assert done.returncode == 2
    assert says in done.stderr


@pytest.mark.long
def test_engine_commands_partition_heal_and_report_errors(box: Box) -> None:
    box.ok("up", "--nodes", "3", "--daemon", DAEMON)
    box.ok("cut", "n1,n2|n3")
    status = box.status()
    assert [status[n]["members"] for n in ("n1", "n3")] == [[1, 2], [3]]
    box.ok("heal")
    box.ok("readdress", "n2", "10.0.0.22")
    box.ok("order", "n1", "o2cb_controld,ocfs2_controld")
    box.ok("hold", "n1", "ocfs2_controld.channel")
    assert "order o2cb_controld,ocfs2_controld; hold ocfs2_controld.channel" in box.ok("status")
    box.ok("release", "n1", "ocfs2_controld")
    box.ok("order", "n1", "-")
    status = box.status()
    assert (status["n1"]["order"], status["n1"]["holds"]) == ([], [])
    assert (status["n2"]["address"], status["n1"]["members"]) == ("10.0.0.22", [1, 2, 3])
    for do, state in (
        ("stop", "down"),
        ("start", "up"),
        ("restart", "up"),
        ("hang", "hung"),
        ("resume", "up"),
        ("kill", "down"),
    ):
        box.ok("engine", "n3", do)
        assert box.status()["n3"]["engine"] == state
    assert "allowed" in box.ok("ask-shutdown", "n2"), "there is no listener to veto it"
    assert "is down" in box.refused("ask-shutdown", "n2")
    assert "empty side" in box.refused("cut", "n1|")
    assert "the nodes are n1, n2, n3" in box.refused("cut", "n7")
    assert "its nodes are n1, n2, n3" in box.refused("kill", "n7")


def test_daemons_can_load_the_generated_configuration(box: Box) -> None:
    write_config(box.sandbox, "n1", NodeSettings(mount=7.0, grace=5.0, join_delay=0.0, port=7001))
    home = box.sandbox.node("n1")
    read = config.load(home.config)
    assert (read.engine.kind, read.engine.hub, read.engine.node) == ("sandbox", str(box.sandbox.hub), "n1")
    assert (read.kernel.driver, read.kernel.root) == ("sandbox", home.root / "kernel")
    assert (read.sockets.clients, read.sockets.ordering) == (str(home.clients), str(home.ordering))
    assert read.sockets.run == home.run
    assert (read.cluster.port, read.timeouts.mount, read.timeouts.grace, read.timeouts.join_delay) == (7001, 7, 5, 0)
    assert (read.fencing.kind, read.fencing.command[1:]) == (
        "command",
        ("-m", "libo2cb.sandbox.cli", "--home", str(box.sandbox.root), "kill"),
    )
    assert read.log.format == "json"
    write_config(box.sandbox, "n1", NodeSettings(fencing="none"))
    assert config.load(home.config).fencing.kind == "none"


def test_fence_command_kills_the_named_node(box: Box) -> None:
    box.ok("up", "--nodes", "2", "--daemon", DAEMON)
    command = config.load(box.sandbox.node("n1").config).fencing.command
    victims = box.living("n2")
    done = subprocess.run([*command, "n2"], check=True, capture_output=True, text=True, timeout=60)
    assert done.stdout.startswith("n2 is off: verified")
    assert not any(p.alive() for p in victims)


def test_a_directory_that_is_too_long_is_refused() -> None:
    with pytest.raises(SandboxError, match=r"bytes too long.*108"):
        Sandbox(Path("/home") / ("x" * 90)).check_room(["n1"])
    Sandbox(Path("/home/short")).check_room(["n1", "n100"])


def test_a_hub_that_cannot_start_is_an_error_with_its_reason(box: Box) -> None:
    (box.sandbox.root / "hub.jsonl").mkdir()
    assert "the hub did not start" in box.refused("up", "--nodes", "1", "--daemon", DAEMON)


@pytest.mark.long
def test_a_daemon_that_cannot_be_started_leaves_the_node_off(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    box.ok("kill", "n1")
    home = box.sandbox.node("n1")
    (home.log / "second.jsonl").mkdir()
    assert "cannot start sleep 600" in box.refused("start", "n1", "--daemon", DAEMON, "--daemon", "second=sleep 600")
    assert not home.mark.exists()
    assert box.living("n1") == []
    assert box.status()["n1"]["engine"] == "down"


@pytest.mark.long
def test_up_takes_over_what_an_earlier_sandbox_left(box: Box) -> None:
    box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    left = box.living("n1")
    os.kill(json.loads(box.sandbox.hub_record.read_bytes())["pid"], signal.SIGKILL)
    assert "up: n1" in box.ok("up", "--nodes", "1", "--daemon", DAEMON)
    assert left
    assert not any(p.alive() for p in left)


def test_number_after_up_is_refused_unless_such_a_directory_exists(box: Box, tmp_path: Path) -> None:
    command = [sys.executable, "-m", "libo2cb.sandbox.cli", "--home", "A", "up", "3"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[4])}
    done = subprocess.run(command, check=False, capture_output=True, text=True, cwd=tmp_path, env=environment)
    assert done.returncode == 1
    assert "--nodes 3" in done.stderr
    assert "./3" in done.stderr
    assert [*tmp_path.iterdir()] == []
    assert "name different directories" in box.refused("up", str(tmp_path / "other"))
    assert [*tmp_path.iterdir()] == []
    assert arguments.home(None, "./3") == Path.cwd() / "3"
    (tmp_path / "3").mkdir()
    assert arguments.home(str(tmp_path / "3"), str(tmp_path / "3")) == tmp_path / "3"


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (("readdress", "n1", "n2"), '"n2" is not an address'),
        (("start", "n1", "--address", "10.0.0"), '"10.0.0" is not an address'),
        (("order", "n1", "o2cb_controld"), "is not an order"),
        (("up", "--cluster", "storage-cluster-1"), "17 bytes"),
        (("up", "--cluster", ""), "empty"),
    ],
)
def test_invalid_argument_is_a_usage_error(box: Box, words: tuple[str, ...], says: str) -> None:
    done = box.run(*words)
    assert done.returncode == 2
    assert says in done.stderr
    assert not box.sandbox.plan.exists()


def test_invalid_setting_is_refused_with_its_option(box: Box) -> None:
    assert "--port: " in box.refused("up", "--port", "99999")
    assert "--grace: " in box.refused("up", "--grace", "0")
    assert not box.sandbox.hub.exists()


def test_spaces_around_names_are_stripped() -> None:
    assert arguments.names("n1, n2 ,") == ("n1", "n2")
    assert arguments.address(" 10.0.0.5 ") == "10.0.0.5"
    assert arguments.address("fd00::2") == "fd00::2"


def test_down_reports_a_missing_sandbox(tmp_path: Path) -> None:
    assert Box(tmp_path / "nowhere").ok("down") == f"nothing is up: {tmp_path / 'nowhere'} contains no sandbox\n"


def test_a_mistyped_flag_shows_the_usage_of_its_subcommand(capsys):
    with pytest.raises(SystemExit, match="2"):
        cli.main(["status", "--jsn"])
    assert capsys.readouterr().err.startswith("usage: o2cb_sandbox status ")
