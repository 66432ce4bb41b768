"""The Ansible role's decisions on a model of the hosts, and its tasks under ansible-lint.

tests/real/vm/test_package_ansible.py runs it on real machines.
"""

import itertools
import json
import os
import re
import runpy
import subprocess
import sys
from copy import deepcopy
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from libo2cb.check import corosync
from libo2cb.system.install import HERE
from tests.support.manual import DOCS, blocks, snippets

ROLE = HERE / "ansible/roles/ocfs2"
role = SimpleNamespace(**runpy.run_path(str(ROLE / "filter_plugins/ocfs2.py")))
DISK = "/dev/disk/by-id/wwn-0x5000"


class Host:
    def __init__(self, number):
        self.number, self.text, self.loaded, self.key = number, "", "", ""
        self.version, self.fences, self.diskless, self.lockspaces = "", False, False, []
        self.overrides = {}


class Site:
    """Hosts that carry out the plans. Each effect on a host is a point at which a run can be interrupted."""

    def __init__(self, *numbers):
        self.hosts, self.inventory, self.disk = {}, {}, {"keys": 0, "signatures": []}
        self.version, self.name, self.unfenced, self.titles = "1", "prod", [], []
        self.add(*numbers)

    def add(self, *numbers):
        for it in numbers:
            self.hosts[f"n{it}"] = Host(it)
            self.inventory[f"n{it}"] = {"ocfs2_id": it, "ocfs2_addresses": [f"10.0.0.{it}"]}

    def survey(self, name):
        host, running, status = self.hosts[name], None, None
        members = {it.number for it in self.hosts.values() if it.loaded}
        if host.loaded:
            running = {**corosync.parse(host.loaded), "local": str(host.number)}
            running |= {f"runtime.members.{it}.status": "joined" for it in members}
            listed = map(int, re.findall(r"nodeid: (\d+)", host.loaded))
            states = {f"n{it}": "online" if it in members else "offline" for it in listed}
            states |= dict.fromkeys(self.unfenced, "unclean")
            status = {"states": states, "unfenced": self.unfenced, "changed_keys": []}
        diskless = self.inventory[name].get("ocfs2_diskless", False)
        return {
            "wanted": {"version": self.version, "disks": [] if diskless else [DISK], "diskless": diskless},
            "hostname": name,
            "addresses": [f"10.0.0.{host.number}"],
            "proxmox": False,
            "file": {
                "owner": "role" if role.MARK in host.text else "other" if host.text else "nobody",
                "text": host.text,
            },
            "key": host.key,
            "running": running,
            "lockspaces": host.lockspaces,
            "lacking": [] if host.version else ["corosync"],
            "version": host.version,
            "complete": bool(host.version),
            "newer": host.version > self.version,
            "fences": host.fences,
            "diskless": host.diskless,
            "disks": {} if diskless else {DISK: self.disk},
            "fence_disks": {} if diskless else {"scsi": [DISK]},
            "status": status,
            **host.overrides,
        }

    def plan(self, silent=()):
        playing = [name for name in self.inventory if name not in silent]
        answers = {name: {"ocfs2_survey": {"rc": 0, "stdout": json.dumps(self.survey(name))}} for name in playing}
        hostvars = {name: given | answers.get(name, {}) for name, given in self.inventory.items()}
        return role.next_step(list(self.inventory), hostvars, playing, self.name)

    def effects(self, silent=()):
        for _ in range(self.plan(silent).get("steps", 1)):
            plan = self.plan(silent)
            assert plan["action"] != "stop", plan["title"]
            self.titles += [plan["title"]] if plan["title"] else []
            for name in plan["hosts"]:
                if plan["action"] == "install":
                    self.hosts[name].version = self.version
                    yield
                elif plan["action"] == "declare":
                    self.hosts[name].diskless ^= True
                    yield
            yield from self._corosync(plan) if plan["action"] == "corosync" else ()
        assert self.plan(silent)["action"] == "none"
        for host in (self.hosts[name] for name in self.inventory if name not in silent):
            if not host.diskless:
                host.fences, host.lockspaces, self.disk = True, ["vm"], {"keys": 2, "signatures": ["ocfs2"]}
                yield

    def _corosync(self, plan):
        source = self.hosts[plan["key_host"]]
        for host in sorted(map(self.hosts.get, plan["keyless"]), key=lambda it: it is not source):
            host.key = source.key or os.urandom(8).hex()
            yield
        for name in itertools.chain(*plan["write"]):
            self.hosts[name].text = plan["text"]
            yield
        if plan["reload"]:
            members = [it for it in self.hosts.values() if it.loaded]
            assert {it.text for it in members} == {plan["text"]}
            assert 2 * len(members) > plan["text"].count("nodeid") or "two_node" in plan["text"], "quorum is lost"
            for host in members:
                host.loaded = host.text
            yield
        for host in map(self.hosts.get, plan["start"]):
            assert (bool(host.version), host.lockspaces, host.key) == (True, [], source.key)
            host.loaded = host.text
            yield

    def play(self, silent=()):
        self.titles = []
        list(self.effects(silent))
        return self

    def refusal(self, silent=()):
        plan = self.plan(silent)
        assert plan["action"] == "stop", plan
        return plan["title"]

    def the_file(self):
        [(text, loaded, key)] = {(it.text, it.loaded, it.key) for it in self.hosts.values()}
        assert (text, bool(key)) == (loaded, True)
        return text


def test_the_file_is_that_of_the_guide_in_whatever_order_the_hosts_are_listed():
    ours = corosync.parse(Site(2, 1).play().the_file())
    assert ours == {**corosync.parse(snippets("text corosync.conf")[0]), "totem.config_version": "1"}


def test_members_are_updated_and_nodes_are_added_one_at_a_time():
    site = Site(1, 2).play()
    site.add(5, 4, 3)
    site.version, site.inventory["n5"]["ocfs2_diskless"] = "2", True
    assert site.play().titles == [
        "Install packages on n3, n4, n5",
        "Declare that n5 has no disks",
        *(f"Update the package on n{it}" for it in (1, 2)),
        *(f"Add n{it} to the cluster" for it in (3, 4, 5)),
    ]
    assert ("config_version: 4" in site.the_file(), "two_node" in site.the_file()) == (True, False)
    assert site.play().titles == []


@pytest.mark.parametrize(("before", "new"), [((), (1, 2, 3)), ((2,), (1,)), ((1, 2), (3, 4)), ((1, 2, 3), (1, 4))])
@pytest.mark.parametrize("then", ["nothing", "all reboot", "one is reinstalled"])
def test_the_next_run_repairs_one_that_was_interrupted_anywhere(before, new, then):
    start = Site(*before).play() if before else Site()
    start.add(*new)
    expected = deepcopy(start).play().the_file()
    for count in range(sum(1 for _ in deepcopy(start).effects())):
        site = deepcopy(start)
        list(itertools.islice(site.effects(), count))
        if then == "all reboot":
            for host in site.hosts.values():
                host.loaded, host.lockspaces = host.text if host.loaded else "", []
        elif then == "one is reinstalled" and len(before) > 1:
            site.add(2)
        assert site.play().the_file() == expected, count


@pytest.mark.parametrize(
    ("disk", "silent", "message"),
    [
        ({}, ["n2"], "n2 did not take part"),
        ({"keys": 1}, [], "has reservation keys"),
        ({"signatures": ["LVM2_member"]}, [], "holds LVM2_member"),
        ({"keys": None}, [], "cannot read"),
        ({"signatures": None}, [], "cannot read"),
    ],
)
def test_a_cluster_is_founded_only_with_all_hosts_and_on_unused_disks_also_after_an_interruption(disk, silent, message):
    for count in (2, 4, 6):
        site = Site(1, 2)
        list(itertools.islice(site.effects(), count))
        site.disk |= disk
        assert message in site.refusal(silent)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda it: it.inventory.pop("n2"), "removes no node"),
        (lambda it: it.inventory["n2"].update(ocfs2_id=7), "renumbers no node"),
        (lambda it: it.inventory["n2"].update(ocfs2_name="b"), "Renaming a node"),
        (lambda it: it.inventory["n2"].update(ocfs2_addresses="10.0.0.9"), "Changing a node's address"),
        (lambda it: it.inventory["n3"].update(ocfs2_id=1), "both have 1"),
        (lambda it: it.inventory["n3"].update(ocfs2_id=0), "needs an ocfs2_id"),
        (lambda it: it.inventory["n3"].update(ocfs2_addresses=["127.0.1.1"]), "no loopback"),
        (lambda it: it.inventory["n3"].update(ocfs2_addresses=["10.0.0.9"]), "does not have the address"),
        (lambda it: it.inventory["n3"].update(ocfs2_name="a\n}"), "cannot be the name"),
        (lambda it: it.inventory["n1"].update(ocfs2_diskless=True), "uses a shared disk"),
        (lambda it: vars(it).update(name="test"), "is in the cluster prod"),
        (lambda it: vars(it).update(version="0"), "is newer"),
        (lambda it: vars(it).update(unfenced=["n2"]), "the fence of n2"),
        (lambda it: vars(it.hosts["n3"]).update(key="another"), "differs between n1, n2 and n3"),
        (lambda it: vars(it.hosts["n2"]).update(loaded=""), "does not restart corosync"),
        (lambda it: vars(it.hosts["n2"]).update(text=it.hosts["n2"].text + "# mine\n"), "has been edited"),
        (lambda it: it.hosts["n1"].overrides.update(lacking=["corosync"]), "restarts corosync"),
        (lambda it: it.hosts["n1"].overrides.update(status=None), "do not answer"),
        (lambda it: it.hosts["n3"].overrides.update(hostname="n1"), "host name of another node"),
        (lambda it: it.hosts["n3"].overrides.update(disks={}), "does not see"),
        (lambda it: it.hosts["n3"].overrides.update(proxmox=True), "use pvecm"),
    ],
)
def test_it_stops_before_it_adds_a_node(change, message):
    site = Site(1, 2).play()
    site.add(3)
    assert "n2 did not take part" in site.refusal(["n2"])
    change(site)
    assert message in site.refusal()


def test_a_reinstalled_host_needs_a_member_and_its_predecessors_fence():
    site = Site(1, 2, 3).play()
    site.add(1)
    assert "did not take part" in site.refusal(["n2", "n3"])
    site.unfenced = ["n1"]
    assert "Replacing a dead node" in site.refusal()
    site.unfenced = []
    site.play(["n3"]).the_file()


def test_no_member_is_updated_while_another_is_missing():
    site = Site(1, 2, 3).play()
    site.version, site.hosts["n3"].loaded = "2", ""
    assert "misses n3" in site.refusal(["n3"])


@pytest.mark.parametrize("has_moved", [False, True])
def test_a_new_node_is_ready_only_once_its_daemons_have_moved_to_its_id(has_moved):
    report = {"ready": True, "engine": {"quorate": True}}
    status = {"ocfs2": report, "o2cb": report | {"ready": has_moved}, "node_states": {"n3": "online"}}
    assert role.is_ready(json.dumps(status), ["n3"]) == has_moved


def test_nobody_is_told_to_remove_a_member_whose_daemons_are_merely_down():
    site = Site(1, 2, 3).play()
    site.version = "2"
    site.hosts["n1"].overrides["status"] = {"states": {"n3": "no daemon"}, "unfenced": [], "changed_keys": []}
    assert "n1 gets no answer from the daemons on n3: see `ocfs2_ctl status` there" in site.refusal()


@pytest.mark.parametrize(("edit", "accepted"), [("config_version: 1", True), ("config_version: 1\ntoken: 9", False)])
def test_a_file_without_its_checksum_is_taken_back_unless_a_setting_would_be_lost(edit, accepted):
    site = Site(1, 2).play()
    intact = site.the_file()
    for host in site.hosts.values():
        host.text = re.sub(r".*Checksum.*\n", "", intact).replace("config_version: 1", edit)
    assert site.play().the_file() == intact if accepted else "has been edited" in site.refusal()


def test_anothers_cluster_is_used_as_it_is():
    site, (text,) = Site(1, 2), snippets("text corosync.conf")
    site.name, site.inventory = "", {"n1": {}, "n2": {}}
    for host in site.hosts.values():
        host.text, host.loaded, host.key = text, text, "theirs"
    assert (site.play().titles, site.the_file()) == (["Install packages on n1, n2"], text)
    site.add(3)
    assert "Adding a node" in site.refusal()
    site.inventory = {"n1": {}}
    assert "also has n2" in site.refusal()


@pytest.fixture
def example(tmp_path):
    """What the manual's inventory wants of a host, with a package beside it."""
    (text,) = (body for info, body in blocks(DOCS / "ansible.md") if info == "yaml")
    given = {key.removeprefix("ocfs2_"): value for key, value in yaml.safe_load(text)["ocfs2"]["vars"].items()}
    for folder in ("tree/DEBIAN", "dist"):
        (tmp_path / folder).mkdir(parents=True, mode=0o755)
    control = "Package: ocfs2-controld\nVersion: 1+2\nArchitecture: all\nMaintainer: none\nDescription: none\n"
    (tmp_path / "tree/DEBIAN/control").write_text(control)
    subprocess.run(("dpkg-deb", "--build", "tree", "dist"), cwd=tmp_path, check=True, capture_output=True)
    return {"diskless": False, **given}


def test_the_manuals_inventory_is_understood(example, tmp_path):
    wanted = role.request(example, str(tmp_path))
    assert (wanted["version"], Path(wanted["package"]).is_file()) == ("1+2", True)
    assert wanted["volumes"][0]["arguments"] == ["--format", "--type=ocfs2", "--", DISK, "/srv/vm"]
    del example["volumes"][0]["format"]
    assert role.request(example, str(tmp_path))["volumes"][0]["arguments"] == ["--", DISK, "/srv/vm"]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"volumes": [{"device": DISK, "path": "/srv/vm", "format": "false"}]}, "without quotes"),
        ({"volumes": [{"device": DISK, "path": "/srv/vm", "fromat": True}]}, "fromat"),
        ({"volumes": [{"device": DISK, "path": path} for path in ("/a", "/b")]}, "same device"),
        ({"disks": DISK}, "must be a list"),
        ({"package": "none.deb"}, "matches 0 files"),
        ({"package": "tree/DEBIAN/control"}, "as a Debian package"),
    ],
)
def test_a_mistake_in_the_inventory_is_named(example, tmp_path, change, message):
    with pytest.raises(role.Stop, match=message):
        role.request(example | change, str(tmp_path))


def test_each_recipe_that_it_names_exists():
    source = (ROLE / "filter_plugins/ocfs2.py").read_text()
    titles = {title for _, title in re.findall(r"""_recipe\((["'])(.+?)\1\)""", source)}
    assert titles
    assert titles <= set(re.findall(r"(?m)^## (.*)", (DOCS / "recipes.md").read_text()))


@pytest.mark.long
def test_ansible_lint_finds_nothing(tmp_path):
    commands = Path(sys.executable).parent
    subprocess.run(("cp", "-r", HERE / "ansible", tmp_path), check=True)  # it leaves a cache in its project
    done = subprocess.run(
        (commands / "ansible-lint", "--offline", "--strict", "--profile", "production", "--project-dir", ".", "."),
        cwd=tmp_path / "ansible",
        env={"PATH": f"{commands}:{os.environ['PATH']}", "HOME": str(tmp_path), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
