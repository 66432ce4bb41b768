"""What check, status, ok-to-stop and the setup say of the modules. real/vm/test_safe_writes_gate.py has real ones."""

import os
import re
from argparse import Namespace

import pytest

from libo2cb import peer_check as messages
from libo2cb.command.common import Failure
from libo2cb.config import parse
from libo2cb.ctl.check import safe_writes as check
from libo2cb.ctl.check import update
from libo2cb.ctl.fsck import waive
from libo2cb.ctl.setup.safe_writes import decide
from libo2cb.ctl.status import command as status
from libo2cb.status import lapses
from libo2cb.status.redundancy import degraded, strict_exit_code
from libo2cb.status.verdict import exit_code, findings
from libo2cb.volumes.safe_writes import needed, node_volumes
from tests.real.vm.lab.machine import SOURCE
from tests.support.safe_writes import RUNNING, TYPES, Kernels, assembled
from tests.unit import samples

OCFS2, GFS2, READ_ONLY = "/dev/a /srv/vm ocfs2 rw", "/dev/b /srv/web gfs2 rw", "/dev/a /srv/vm ocfs2 ro"
NEXT = "6.1.0-10-amd64"


@pytest.fixture
def machine(tmp_path, monkeypatch):
    made = Kernels(tmp_path, monkeypatch)
    made.file("sys/module/gfs2/refcnt")
    return made


def config(key="", engine='kind = "corosync"'):
    line = key and f"kernel.safe_writes = {key}"
    return parse(f'engine = {{ {engine} }}\nkernel.driver = "dlm"\n{line}')


def lines(key=""):
    return list(check.check_safe_writes(config(key), node_volumes(), ()))


def grades(key):
    return " ".join(it.grade for it in lines(key))


def facts():
    return status._with_modules(config(), samples.healthy())


def set_up(fstype="ocfs2", key=""):
    return decide(Namespace(without_safe_writes=False, dry_run=False), config(key), fstype, is_writable=True)


def add_series_without_headers(machine):
    machine.headers(RUNNING)
    machine.package(f"linux-image-{RUNNING}")
    machine.package("linux-image-amd64", depends=f"linux-image-{RUNNING}")


@pytest.mark.parametrize(
    ("key", "fstab", "types"),
    [
        ("", OCFS2, ["ocfs2"]),
        ("", GFS2, ["gfs2"]),
        ("true", GFS2, ["gfs2"]),
        ("", f"{GFS2}\n{OCFS2}", ["ocfs2", "gfs2"]),
        ("false", f"{GFS2}\n{OCFS2}", []),
        ("", f"{READ_ONLY}\n{GFS2},spectator", []),
        ("", f"{GFS2},lockproto=lock_nolock", []),
        ("", "", []),
        ("true", "", ["ocfs2"]),
    ],
)
def test_a_node_needs_the_modules_of_its_writable_volumes(machine, key, fstab, types):
    machine.file("etc/fstab", fstab)
    assert needed(config(key), node_volumes()) == types


def test_a_mount_counts_without_a_line_in_fstab_unless_it_is_for_one_node(machine):
    machine.file("etc/fstab", OCFS2)
    machine.file("proc/mounts", f"{OCFS2},heartbeat=none 0 0\n{GFS2} 0 0")
    assert needed(config(), node_volumes()) == ["gfs2"]
    machine.file("proc/mounts", f"{OCFS2},heartbeat=none,cluster_stack=cman 0 0")
    assert needed(config(), node_volumes()) == ["ocfs2"]


def test_the_volumes_of_o2cb_need_the_module_only_if_the_key_is_written(machine):
    machine.file("etc/fstab", f"{OCFS2}\n{GFS2}")
    on_o2cb = 'kind = "o2cb", volume = "/control"'
    assert needed(config(engine=on_o2cb), node_volumes()) == ["gfs2"]
    assert needed(config("true", engine=on_o2cb), node_volumes()) == ["ocfs2", "gfs2"]
    machine.file("sys/kernel/config/cluster/old/node/n1/num")
    assert needed(config(), node_volumes()) == ["gfs2"]


def test_beside_dlm_controld_the_default_needs_no_module(machine, monkeypatch):
    machine.file("etc/fstab", f"{OCFS2}\n{GFS2}")
    monkeypatch.setattr("libo2cb.volumes.served.program_name", lambda pid: "dlm_controld" if pid == os.getpid() else "")
    assert needed(config(), node_volumes()) == ([] if os.geteuid() == 0 else ["ocfs2", "gfs2"])


@pytest.mark.parametrize(
    ("key", "line", "not_loaded", "before_a_reboot"),
    [
        ("true", OCFS2, "wrong", "fine wrong"),
        ("true", "", "wrong", "fine wrong"),
        ("", OCFS2, "wrong", "fine wrong"),
        ("", GFS2, "wrong", "fine wrong"),
        ("", "", "note", "fine note"),
        ("", READ_ONLY, "", ""),
        ("false", OCFS2, "note", "fine note"),
        ("false", GFS2, "note", "fine note"),
    ],
)
def test_the_check_fails_where_a_module_is_needed(machine, key, line, not_loaded, before_a_reboot):
    machine.file("etc/fstab", line)
    assert grades(key) == not_loaded
    machine.load(fstype="gfs2" if line == GFS2 else "ocfs2")
    assert (grades(key), messages.reboot_obstacles(config(key))) == (before_a_reboot[:4], "")
    machine.install(NEXT, built=False)
    assert grades(key) == before_a_reboot
    assert (f"linux-headers-{NEXT}" in messages.reboot_obstacles(config(key))) == ("wrong" in before_a_reboot)


@pytest.mark.parametrize("fstype", TYPES)
def test_headers_that_do_not_follow_are_named_before_a_new_kernel_has_come(machine, monkeypatch, capsys, fstype):
    machine.load(fstype=fstype)
    add_series_without_headers(machine)
    with pytest.raises(Failure, match=r"Do: apt-get install linux-headers-amd64\. "):
        set_up(fstype)
    assert set_up(fstype, key="false") is False, "a waiver holds meanwhile"

    machine.file("etc/fstab", OCFS2 if fstype == "ocfs2" else GFS2)
    assert set_up(fstype), "a node that is in service can be set up again"
    assert [(it.grade, it.do) for it in lines()[1:]] == [("wrong", "apt-get install linux-headers-amd64")]
    monkeypatch.setattr(check, "DEFAULT_PATH", machine.file("controld.toml", "mistake"))
    check.main()
    assert capsys.readouterr().out.endswith("do: apt-get install linux-headers-amd64\n")

    machine.package("linux-headers-amd64")
    assert (grades(""), set_up(fstype, key="false")) == ("fine", True)


def test_a_waiver_stays_while_another_volume_lacks_its_module(machine):
    machine.file("etc/fstab", GFS2)
    machine.load()
    assert set_up("ocfs2", key="false") is False


@pytest.mark.parametrize(("fstype", "line"), [("ocfs2", OCFS2), ("gfs2", GFS2)])
def test_status_asks_for_action_with_the_cause_and_the_remedy(machine, fstype, line):
    machine.file("etc/fstab", line)
    machine.load("N", fstype)
    found = findings(facts())
    assert ([it.code for it in found], exit_code(found)) == (["safe_writes_missing"], 2)
    assert found[0].head == f"this node refuses writable mounts of {fstype.upper()}"
    assert "probes are switched off" in str(found[0].lines)
    assert "safe_writes = false" in str(found[0].lines)


def test_a_next_kernel_without_the_module_degrades_the_node_and_a_failed_build_needs_action(machine):
    machine.file("etc/fstab", OCFS2)
    machine.load()
    before = degraded(facts())
    machine.install(NEXT, built=False)
    [reason] = set(degraded(facts())) - set(before)
    assert f"apt-get install linux-headers-{NEXT}" in reason
    assert (findings(facts()), strict_exit_code(facts())) == ((), 1)

    machine.headers(NEXT)
    machine.file(f"var/lib/ocfs2-controld/failed-builds/{NEXT}")
    assert [it.code for it in findings(facts())] == ["safe_writes_missing"]
    machine.file("etc/kernel/proxmox-boot-pin", RUNNING)
    assert (findings(facts()), degraded(facts())) == ((), before)


def test_an_older_loaded_module_asks_for_a_reboot_and_holds_nothing_up(machine):
    machine.file("etc/fstab", OCFS2)
    machine.load()
    machine.module(RUNNING, "ocfs2_safe_writes", assembled(["srcversion=NEW"]))
    assert [(it.grade, "reboot" in it.do) for it in lines()[1:]] == [("note", True)]
    assert ["reboot" in note for note in facts().mount_notes] == [True]
    assert (findings(facts()), degraded(facts())) == ((), degraded(samples.healthy()))
    assert (messages.reboot_obstacles(config()), set_up()) == ("", True)


@pytest.mark.parametrize("how", ["now", "by the build", "by a function"])
def test_a_lapsed_cure_is_reported_until_it_is_waived_and_holds_nothing_up(machine, monkeypatch, how):
    monkeypatch.setattr(lapses, "WAIVERS", machine.root / "waivers")
    machine.file("etc/fstab", GFS2)
    machine.load(fstype="gfs2")
    machine.install(NEXT)
    machine.headers(NEXT)
    wants = "wants=ordered_data:old_end|new_end"
    machine.file("sys/module/gfs2_safe_writes/parameters/lapsed")
    machine.module(NEXT, "gfs2_safe_writes", assembled([wants]))
    machine.module(NEXT, "gfs2", assembled(functions=["new_end"]))
    assert (grades(""), findings(facts())) == ("fine", ())

    if how == "now":
        machine.file("sys/module/gfs2_safe_writes/parameters/lapsed", "ordered_data")
    elif how == "by the build":
        machine.module(NEXT, "gfs2_safe_writes", assembled([wants, "lapsed=ordered_data"]))
    else:
        machine.module(NEXT, "gfs2", assembled(functions=["renamed"]))
    [finding] = findings(facts())
    assert (finding.code, finding.head.startswith("after a reboot")) == ("cure_lapsed", how != "now")
    assert grades("") == "fine wrong"
    assert "ocfs2_ctl waive cure_lapsed gfs2" in lines()[1].do
    assert (messages.reboot_obstacles(config()), list(update.objections(config(), is_booted=True))) == ("", [])
    assert set_up("gfs2")

    assert "to undo that: rm" in waive._accept_lapses(config(), "/srv/web/")
    assert (grades(""), findings(facts())) == ("fine note", ())
    machine.file("sys/module/gfs2_safe_writes/parameters/lapsed", "ordered_data,another")
    assert ["another" in finding.head for finding in findings(facts())] == [True]


def test_each_cure_that_can_lapse_has_its_risk():
    source = "".join(path.read_text() for path in (SOURCE / "libo2cb/system/safe_writes").glob("*.c"))
    assert set(re.findall(r'MODULE_INFO\((?:lapsed|wants), "(\w+)', source)) == set(lapses.RISKS)
