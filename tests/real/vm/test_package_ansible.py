"""The playbook takes bare machines to a cluster, and through its later life. The tests share a boot, and run in order.

tests/package/test_ansible.py has the role's refusals in full.
"""

import base64
import re
from contextlib import ExitStack, contextmanager

import pytest

from libo2cb.kernel import safe_writes
from tests.conftest import FAILED
from tests.package.chroot import next_version
from tests.real.vm.lab import cache, playbook
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.playbook import DEBIANS, LUNS, NEWEST
from tests.support.manual import DOCS, blocks
from tests.support.systemd_guests import POINT, stays_mounted, write

pytestmark = pytest.mark.apart
CONF, KEY = "/etc/corosync/corosync.conf", "/etc/corosync/authkey"
FILES = f"sha256sum {CONF} {KEY} /etc/fstab /etc/ocfs2/controld.toml 2>&1 || true"


@pytest.fixture(scope="module")
def site():
    with playbook.site() as made:
        yield made


@pytest.fixture(autouse=True)
def journals(site, request):
    yield
    for node in site.nodes.values() if request.node.stash.get(FAILED, False) else ():
        print(node.run("journalctl -o short-precise -n 150 -u corosync -u o2cb_controld -u ocfs2_controld").out)


def everywhere(site, command):
    return both(site.nodes.values(), lambda node: run(node, command))


def changes(done):
    return sum(map(int, re.findall(r" changed=(\d+) ", done.check())))


def refuses(site, message, *options, version=NEWEST):
    before = everywhere(site, FILES)
    done = site.play(*options, version=version)
    assert (done.code != 0, message in done.out) == (True, True), done.out
    assert everywhere(site, FILES) == before


def interrupt(site, *tasks, version=NEWEST):
    """Each run is killed when the first host has finished one of these tasks, while the others may be within it."""
    output = ""
    for task in tasks:
        done = site.play("-vvv" if "key" in task else "--diff", version=version, until=rf"^TASK .*{task}")
        assert re.search(task, done.out.splitlines()[-1]), done.out
        output += done.out
    return output


def assert_one_cluster(site, mounting):
    assert len(set(everywhere(site, f"sha256sum {CONF} {KEY}"))) == 1
    both(site.nodes.values(), lambda node: node.until("sleep 2; ocfs2_ctl status --strict", 120))
    for number in mounting:
        assert run(site.nodes[number], f"cat {POINT}/kept") == "kept\n"
    assert f" {len(mounting)} registered" in run(site.nodes[2], f"sg_persist -k {LUNS[0]}")


@contextmanager
def writing(*nodes):
    with ExitStack() as stack:
        for node in nodes:
            stack.enter_context(stays_mounted(node))
        yield
        write(*nodes)


def test_no_cluster_is_founded_unless_every_host_has_answered(site):
    site.install(1, 2)
    site.inventory(1, 2, 3)
    refuses(site, "n3 did not take part", version=DEBIANS)
    site.inventory(1, 2)
    refuses(site, "n2 did not take part", "--limit", "n1")


def test_a_wrong_address_and_runs_that_are_interrupted_at_each_stage_end_in_one_cluster_with_a_volume(site):
    site.inventory(2, 1, n2={"ocfs2_addresses": ["10.8.1.2"], "ocfs2_id": 7})
    interrupt(site, "Run apt-get")
    output = interrupt(site, "Make the key", "Store the key")
    key = run(site.nodes[1], f"base64 -w0 {KEY}")
    kept = b"".join(file.read_bytes() for file in site.home.rglob("*") if file.is_file())
    assert (key[:40] in output, key[:40].encode() in kept, base64.b64decode(key) in kept) == (False, False, False)
    interrupt(site, "Write corosync.conf:", "Start corosync", version=DEBIANS)
    site.nodes[2].until("sleep 2; corosync-cfgtool -s | grep 10.8.1.2")
    site.inventory(2, 1)
    interrupt(site, "Start corosync", r"Set up fencing\]", "Validate", version=DEBIANS)
    interrupt(site, "Set up the other volumes")
    site.play(version=DEBIANS).check()
    run(site.nodes[1], f"echo kept >{POINT}/kept; sync {POINT}/kept {POINT}")
    assert_one_cluster(site, (1, 2))
    assert everywhere(site, f"base64 -w0 {KEY}; systemctl start writer") == [key] * 2


def test_a_mistyped_disk_is_neither_reserved_nor_formatted(site):
    n1 = site.nodes[1]
    run(n1, f"mkswap {LUNS[1]}")
    site.inventory(1, 2, volumes=2)
    refuses(site, f"{LUNS[1]} holds swap", version=DEBIANS)
    run(n1, f"dd if=/dev/zero of={LUNS[1]} bs=1M count=1 oflag=direct")
    site.inventory(1, 2, volumes=2, n2={"ocfs2_volumes": [{"device": LUNS[0], "path": "/srv/more/"}]})
    refuses(site, "/srv/more would be on different disks")
    assert "NO registered" in run(n1, f"sg_persist -k {LUNS[1]}")


def test_an_inventory_that_lacks_members_changes_no_cluster(site):
    site.install(3, 4, diskless=4)
    site.inventory(3)
    assert "another cluster may be using it" in site.play().out
    run(site.nodes[3], f"test ! -e {KEY}; grep 'cluster_name: debian' {CONF}")
    site.inventory(3, 1)
    refuses(site, "Removing a node", version=DEBIANS)
    site.inventory(1, 2, 3)
    refuses(site, "n2 did not take part", "--limit", "n1,n3")


def test_a_third_node_and_one_without_the_disks_are_added_while_the_others_write(site):
    site.inventory(4, 3, 2, 1, diskless=4)
    with writing(site.nodes[1], site.nodes[2]):
        interrupt(site, "Have all members reload")
        site.play().check()
    assert_one_cluster(site, (1, 2, 3))
    assert "2Node" not in run(site.nodes[1], f"corosync-quorumtool -s; grep 'config_version: 3' {CONF}")


def test_the_first_host_is_restored_the_package_updated_and_a_volume_added_in_one_run(site):
    (site.home / "next.deb").write_bytes(next_version(site.package))
    site.package = "next.d*"
    site.nodes.pop(1).crash()
    site.inventory(1, 2, 3, 4, volumes=2, diskless=4)
    with writing(site.nodes[2]):
        site.install(1)
        site.nodes[2].until("sleep 3; ocfs2_ctl status | grep 'n1 .*offline'")
        output = site.play(version=DEBIANS).check()
    assert safe_writes.RISKS["ocfs2"] in output
    assert re.findall(r"Run apt-get: Update the package on (\w+)]", output) == ["n2", "n3", "n4"]
    assert_one_cluster(site, (1, 2, 3))
    assert run(site.nodes[1], "ocfs2_ctl status").count("+next") == 4
    both(map(site.nodes.get, (1, 2, 3)), lambda node: run(node, "mountpoint /srv/more"))


def test_a_second_run_changes_nothing_and_a_check_tells_the_truth(site):
    assert changes(site.play()) == 0
    run(site.nodes[2], "systemctl disable san-login")
    assert changes(site.play("--check", version=DEBIANS)) == 1
    assert site.nodes[2].run("systemctl is-enabled san-login").out == "disabled\n"


def test_the_manuals_own_playbook_works_through_su_and_an_ini_file_and_fails_with_the_check(site):
    everywhere(site, "useradd -m admin; cp -r .ssh ~admin; chown -R admin ~admin; echo root:lab | chpasswd")
    run(site.nodes[3], "chmod 666 /dev/dlm-monitor")
    _, own = (body for info, body in blocks(DOCS / "ansible.md") if info == "yaml")
    (site.home / "own.yml").write_text(own)
    through_su = "ansible_user=admin\nansible_become_method=su\nansible_become_password=lab"
    (site.home / "hosts.ini").write_text(f"[storage]\nn[1:3]\nn4 ocfs2_diskless=true\n[storage:vars]\n{through_su}\n")
    output = site.play("-i", "hosts.ini", version=DEBIANS, book=site.home / "own.yml").out
    run(site.nodes[3], "chmod 600 /dev/dlm-monitor; journalctl -t su | grep admin")
    assert re.findall(r"(?m)^(n\d) .* failed=1", output) == ["n3"]
    assert "Failed: every user can open" in output


def test_a_build_whose_daemons_cannot_start_gets_no_further_than_one_host(site):
    tree = site.home / "bad"
    cache.run("dpkg-deb", "--raw-extract", str(site.home / "next.deb"), str(tree))
    cache.run("sed", "-i", "s/^Version: .*/&+bad/", str(tree / "DEBIAN/control"))
    next(tree.rglob("ocfs2_controld/__main__.py")).write_text("raise ImportError\n")
    cache.run("dpkg-deb", "-Zgzip", "-z1", "--build", str(tree))
    for version in (DEBIANS, NEWEST):
        refuses(site, "The update has failed here", "-e", "ocfs2_package=bad.deb", version=version)
    assert "".join(everywhere(site, "dpkg-query -W ocfs2-controld")).count("+bad") == 1
