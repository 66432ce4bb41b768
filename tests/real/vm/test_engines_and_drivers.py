"""With each engine and driver, every command and key either works, or says that it does not apply there.

The commands run on one node whose daemons are ready. Those that would change it get a device or a node that does not
exist, and have to come as far as saying so; their own tests show the rest.
"""

import re
import subprocess
import sys
from contextlib import contextmanager

import pytest

from libo2cb.config import Config
from libo2cb.config.scope import unused_keys
from libo2cb.ctl.parser import SUBCOMMANDS
from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import Lab
from tests.real.vm.lab.corosync import CLASSIC, DEADLINE, LINKS, Cluster
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.o2cb.lab import PlainCluster, o2cb_cluster
from tests.support.manual import tables

_HUB = {"kind": "sandbox", "hub": "/hub", "node": "n1"}
SETUPS = {
    "dlm": ({"kind": "corosync"}, {"driver": "dlm"}),
    "links": ({"kind": "corosync"}, {"driver": "links"}),
    "classic": ({"kind": "corosync"}, {"driver": "classic"}),
    "o2cb": ({"kind": "o2cb", "volume": "/control"}, {"driver": "dlm"}),
    "sandbox-dlm": (_HUB, {"driver": "dlm", "root": "/kernel"}),
    "sandbox-links": (_HUB, {"driver": "sandbox", "root": "/kernel"}),
}
SANDBOXES = "sandbox-dlm sandbox-links"
WITHOUT_DLM = "links classic sandbox-links"
NOT_CLASSIC = {"classic": "kernel.driver is classic"}
NO_SANDBOX = {SANDBOXES: "sandbox"}
ONLY_DLM = {"links classic": 'needs? "dlm"', **NO_SANDBOX}
NO_RESERVATIONS = {"o2cb": "reservations do not work with the engine o2cb", **NOT_CLASSIC}

COMMANDS = {
    # The command line: what it says where it applies, and what it says in the other setups.
    "status": ("^OK ", {}),
    "status --count": ("^0$", {"o2cb": "^1$"}),
    "check": ("^ok +daemons", {}),
    "validate": ("^(PASSED|INCOMPLETE|FAILED): ", NOT_CLASSIC | NO_SANDBOX),
    "validate --crash /none": ("not the mount point", {"o2cb": "runs on O2CB"} | NOT_CLASSIC | NO_SANDBOX),
    "ok-to-stop": ("^(yes|no), ", {}),
    "config": ("o2cb_controld runs with these values", {}),
    "fence setup nvme --dry-run /none": ("no device /none", NO_RESERVATIONS),
    "fence setup scsi --dry-run /none": ("no device /none", NO_RESERVATIONS),
    "fence setup sbd --dry-run /none": ("sbd is missing|/none", NOT_CLASSIC | NO_SANDBOX),
    "fence drop --dry-run /none": ("does not fence by reservations", NO_RESERVATIONS),
    "fence test": ("fencing.kind .* has no fence devices", NOT_CLASSIC),
    "fence unfence": ("fencing.kind .* has no fence devices", NOT_CLASSIC),
    "fence now n1": ("n1 is this node", {"o2cb": "cannot reset a running node"} | NOT_CLASSIC),
    "fence ack n1": ("does not await fencing", NOT_CLASSIC),
    "setup volume --dry-run /none /srv/none": ("needs systemd", ONLY_DLM),
    # With links and classic it refuses once it has read the volume (test_setup_o2cb.py of the unit tests).
    "setup o2cb --dry-run /none": ("/none", {f"dlm {SANDBOXES}": "O2CB is not online"}),
    "grow /none": ("/none", ONLY_DLM),
    "fsck /none": ("/none is not a block device", NO_SANDBOX),
    "waive volume_damaged /none": ("is no device", {f"links classic {SANDBOXES}": "does not apply"}),
    "convert /none": ("/none", {}),
    "history": ("No failures|in the journal", NOT_CLASSIC),
    "metrics": ("^ocfs2_", {}),
    "report --timeout 1 -o {scratch}/report.tar.gz": ("report.tar.gz$", {}),
    "-S -d /none test": ("/none", {"o2cb": "O2CB itself serves"} | NOT_CLASSIC),
    "replace": ("o2cb_controld", {}),
}

KEYS = {
    # The key: a value that is not its default, and the setups in which that is refused or has no effect.
    "cluster.name": ("prod", ""),
    "cluster.port": (7000, ""),
    "cluster.detour": (True, f"links classic o2cb {SANDBOXES}"),
    "cluster.same_disks": ([["naa.6001", "naa.6002"]], f"links classic {SANDBOXES}"),
    "node.diskless": (True, f"o2cb {WITHOUT_DLM}"),
    "engine.hub": ("/other", "dlm links classic o2cb"),
    "engine.node": ("n2", "dlm links classic o2cb"),
    "engine.volume": ("/other", f"dlm links classic {SANDBOXES}"),
    "kernel.root": ("/other", ""),
    "kernel.dirty_limit_mib": (7, SANDBOXES),
    "kernel.safe_writes": (False, SANDBOXES),
    "sockets.clients": ("@other", "classic"),
    "sockets.ordering": ("@other", ""),
    "sockets.run": ("/other", ""),
    "sockets.max_per_uid": (7, ""),
    "sockets.dlm_tool": (True, WITHOUT_DLM),
    "fencing.kind": ("pacemaker", "classic"),
    "fencing.command": (["/bin/true"], "classic"),
    "fencing.device": ([{"agent": "fence_ipmilan"}], "classic"),
    **{f"fencing.{key}": (7, "classic") for key in ("timeout", "retry", "retry_max", "test_every")},
    "fencing.cache_survives": (True, "classic"),
    "fencing.survivor": ("n1", "classic o2cb"),
    "fencing.delay": (7, "classic o2cb"),
    "log.format": ("json", ""),
    "log.level": ("debug", ""),
    **{f"timeouts.{key}": (700, "classic") for key in ("mount", "grace", "join_delay", "restart")},
    "timeouts.reconnect": (70, "classic o2cb"),
    "timeouts.join": (7, WITHOUT_DLM),
    "timeouts.stuck": (70, f"links classic {SANDBOXES}"),
    "status.waiting": (1, ""),
    "status.ring": (8192, ""),
    **{f"o2cb.{key}": (7000, "dlm o2cb sandbox-dlm") for key in tables()["o2cb"].model_fields},
}


def test_the_tables_leave_nothing_out():
    assert [name for name in SUBCOMMANDS if not any(f"{line} ".startswith(f"{name} ") for line in COMMANDS)] == []
    keys = {f"{table}.{key}" for table, model in tables().items() for key in model.model_fields}
    assert keys == {*KEYS, "engine.kind", "kernel.driver"}


def _does_not_apply(setup, key):
    (engine, kernel), (table, _, name) = SETUPS[setup], key.partition(".")
    method = {"fencing.command": "command", "fencing.device": "agents"}.get(key, "manual")
    file = {"engine": engine, "kernel": kernel, "fencing": {"kind": method}}
    file[table] = {**file.get(table, {}), name: KEYS[key][0]}
    try:
        unused = dict(unused_keys(Config.model_validate(file)))
    except ValueError as error:
        assert table in {"engine", "o2cb", "node"}, "a file that has loaded before must still load"
        return "remove" in str(error)
    assert unused.keys() <= {key, "fencing.kind"}
    return key in unused


@pytest.mark.parametrize("key", KEYS)
def test_a_key_that_does_not_apply_is_named(key):
    assert {setup for setup in SETUPS if _does_not_apply(setup, key)} == set(KEYS[key][1].split())


@contextmanager
def _guests(setup):
    if setup in {"links", "classic"}:
        with VmLab.up() as lab, Cluster.up(lab, (1,), LINKS if setup == "links" else CLASSIC, setup) as cluster:
            yield cluster
            cluster.power_off(1)
    else:
        with stock(Rig(nodes=1)) if setup == "dlm" else o2cb_cluster(1, "local", PlainCluster) as cluster:
            yield cluster


def _try_all(setup, ocfs2_ctl, scratch):
    wrong = []
    for line, (usual, others) in COMMANDS.items():
        expected = next((said for setups, said in others.items() if setup in setups.split()), usual)
        said = ocfs2_ctl(line.format(scratch=scratch).split())
        print(f"{setup}# ocfs2_ctl {line}\n{said[:2500]}")
        wrong += [line] if "Traceback" in said or not re.search(expected, said, re.MULTILINE) else []
    assert wrong == []


@pytest.mark.apart
@pytest.mark.parametrize("setup", ["dlm", "links", "classic", "o2cb"])
def test_each_command_on_a_real_kernel(setup):
    with _guests(setup) as cluster:

        def ocfs2_ctl(words):
            return cluster.guests[1].call("libo2cb.ctl.__main__", "main", words, seconds=DEADLINE).out

        cluster.until("the node is healthy", lambda: ocfs2_ctl(["status"]).startswith("OK"))
        _try_all(setup, ocfs2_ctl, "/run")


@pytest.mark.long
@pytest.mark.parametrize("setup", SANDBOXES.split())
def test_each_command_in_the_sandbox(setup, tmp_path, monkeypatch):
    with Lab.up(1, NodeSettings(driver=SETUPS[setup][1]["driver"])) as lab:
        monkeypatch.setenv("OCFS2_CONTROLD_CONFIG", str(lab["n1"].home.config))

        def ocfs2_ctl(words):
            command = (sys.executable, "-m", "libo2cb.ctl", *words)
            done = subprocess.run(command, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True)
            return done.stdout + done.stderr

        _try_all(setup, ocfs2_ctl, tmp_path)
        file = lab["n1"].home.config
        file.write_text(file.read_text().replace("[cluster]\n", "[cluster]\ndetour = true\n"))
        assert re.search("note +config +cluster.detour has no effect", ocfs2_ctl(["check"]))
