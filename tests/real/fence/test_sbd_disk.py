"""Debian's sbd on loop devices. The daemon is never started here: it would reset this machine."""

import os

import pytest

from libo2cb.command.common import Failure
from libo2cb.config import Fencing
from libo2cb.ctl.setup import sbd as setup
from libo2cb.ctl.setup.changes import Command, apply
from libo2cb.fence import sbd
from tests.process.lab import OCFS2, Lab, NodeSettings
from tests.real.fence.agents import PACKAGES, agent, device, script
from tests.real.vm.lab import cache
from tests.support.fence_agents import configure, fence, trial, typed, until_action


@pytest.fixture
def new_disk(tmp_path):
    paths = []

    def attach():
        (image := tmp_path / f"image{len(paths) or ''}").write_bytes(bytes(8 << 20))
        try:
            paths.append(cache.run("losetup", "--find", "--show", str(image)).strip())
        except cache.Unavailable as why:
            pytest.skip(str(why))
        return paths[-1]

    yield attach
    for path in paths:
        cache.run("blockdev", "--setrw", path)
        cache.run("losetup", "--detach", path)


@pytest.fixture
def disk(new_disk):
    return new_disk()


@pytest.fixture
def program(tmp_path, monkeypatch):
    try:
        root = cache.unpacked(*cache.lacking("sbd"), *PACKAGES)
    except cache.Unavailable as why:
        pytest.skip(str(why))
    libraries = f"{root}/usr/lib:{root}/usr/lib/x86_64-linux-gnu"
    path = script(tmp_path / "sbd", f'LD_LIBRARY_PATH={libraries} exec {root}/usr/sbin/sbd -R "$@"')
    monkeypatch.setattr(sbd, "PROGRAM", str(path))
    for name in ("ENVIRONMENT", "UNIT", "DEV"):
        monkeypatch.setattr(setup, name, tmp_path / name)
    return path


def creations(directory, disk):
    """The commands of the plan that write to a disk."""
    path = directory / "controld.toml"
    path.write_text('[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n')
    changes = setup.plan(path, Fencing(), "n1", [disk], seconds=1)
    return [each for each in changes if isinstance(each, Command) and "create" in each.words]


@pytest.mark.apart
@pytest.mark.usefixtures("program")
def test_a_disk_that_holds_data_is_not_overwritten(tmp_path, disk):
    with open(disk, "r+b") as file:  # noqa: PTH123 (a device)
        os.pwrite(file.fileno(), b"x", 900_000)
    with pytest.raises(Failure, match="data of an unknown kind"):
        creations(tmp_path, disk)
    cache.run("mkswap", disk)
    with pytest.raises(Failure, match=r"holds data \(swap\)"):
        creations(tmp_path, disk)
    with pytest.raises(Failure, match="not a block device"):
        creations(tmp_path, str(tmp_path / "image"))


@pytest.mark.apart
def test_a_blank_disk_is_prepared_once_and_a_fence_takes_msgwait(tmp_path, disk, program):
    (create,) = creations(tmp_path, disk)
    apply([create], yes=True)
    assert not creations(tmp_path, disk)
    table = device("*", agent("fence_sbd", tmp_path), devices=disk, sbd_path=program, power_timeout=3)
    assert not fence(tmp_path, table).ok, "the sbd of n2 has never run, so it has no slot"

    tool = sbd.Sbd(str(program))
    tool.run([disk], "allocate", "n2")
    assert (tool.header(disk), tool.slots(disk)) == ((1, 7), {0: "n2"})
    assert trial(tmp_path, table).text == "fence_sbd answers: n2 is on (msgwait 7 s)"
    for _ in ("clear", "off already"):
        result = fence(tmp_path, table)
        assert (result.ok, f"{disk} says off" in result.output, result.seconds >= 7) == (True, True, True)

    script(program, "exit 127")
    with pytest.raises(Failure, match="has an sbd header, but sbd cannot read it"):
        creations(tmp_path, disk)


@pytest.mark.usefixtures("program")
@pytest.mark.long
def test_a_disk_that_was_taken_while_the_question_was_open_is_not_overwritten(tmp_path, disk):
    plan = creations(tmp_path, disk)
    apply(plan, yes=True)
    with pytest.raises(Failure, match="another node has prepared"):
        apply(plan, yes=True)
    cache.run("mkswap", "--force", disk)
    with pytest.raises(Failure, match=r"holds data \(swap\)"):
        apply(plan, yes=True)


@pytest.mark.long
def test_of_three_disks_a_fence_needs_two_and_outlasts_the_watchdog(tmp_path, new_disk, program):
    tool, links = sbd.Sbd(str(program)), [tmp_path / name for name in "abc"]
    for link in links:
        link.symlink_to(new_disk())
        tool.run([str(link)], "-1", "1", "-4", "2", "create")
        tool.run([str(link)], "allocate", "n2")
    table = device("*", agent("fence_sbd", tmp_path), devices=",".join(map(str, links)), sbd_path=program)
    assert len({tool.slot(str(link), "N2").identity for link in links} - {""}) == 3
    assert trial(tmp_path, table).ok

    # sbd can open these two, and calls its failed writes a delivery. The agent's status is that of the third.
    for link in links[:2]:
        cache.run("blockdev", "--setro", str(link))
    assert "sbd needs 2 of its 3 disks" in fence(tmp_path, table).text
    assert [tool.slot(str(link), "n2").message for link in links] == ["clear", "clear", "off"]

    cache.run("blockdev", "--setrw", str(links[1]))
    links[0].unlink()
    assert "a fence still works with the other disks" in trial(tmp_path, table).text
    result = fence(tmp_path, table)
    assert (result.ok, result.seconds >= 6) == (True, True)


@pytest.mark.apart
@pytest.mark.process
def test_nodes_whose_path_leads_to_different_disks_report_it_despite_complete_slots(tmp_path, new_disk, program):
    tool = sbd.Sbd(str(program))
    with Lab.up(2, NodeSettings(driver="dlm"), daemons=False) as lab:
        for node in lab.nodes.values():
            disk = new_disk()
            for words in (("create",), ("allocate", "n1"), ("allocate", "n2")):
                tool.run([disk], *words)
            table = device("*", agent("fence_sbd", tmp_path), devices=disk, sbd_path=program)
            configure(node, f'kind = "agents"\n{table}')
            node.start("o2cb_controld")
            node.start(OCFS2)
        lab["n1"].ready()
        until_action(lab["n1"], "the sbd of n2 watches")
        assert "the fence disks differ" in typed(lab["n1"], "--fence-test", code=2)
