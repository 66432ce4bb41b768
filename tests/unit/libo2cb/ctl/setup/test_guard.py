"""The guard of a format, with the real wipefs and partx. tests/real/vm/test_used_machine.py has the lock."""

import struct
import subprocess
from contextlib import contextmanager
from dataclasses import replace

import pytest

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.ctl.setup import changes, guard
from libo2cb.kernel.disks import block
from libo2cb.status.facts import Facts
from tests.unit import samples


def table(start, sectors):
    return struct.pack("<450xB3xII48x2s", 0x83, start, sectors, b"\x55\xaa").ljust(4 << 20, b"\0")


@pytest.mark.parametrize(
    ("meanwhile", "message"),
    [
        (lambda _: None, ""),
        (lambda disk: disk.write_bytes(bytes(4 << 20)), "no longer has the partition"),
        (lambda disk: disk.write_bytes(table(2048, 4096)), "no longer has the partition"),
        (lambda disk: subprocess.run(["/sbin/mkswap", "-f", disk], check=True, capture_output=True), "holds swap"),
    ],
)
def test_the_whole_disk_is_read_again_under_the_lock(tmp_path, monkeypatch, meanwhile, message):
    disk, partition, written = tmp_path / "disk", tmp_path / "sda" / "sda1", tmp_path / "written"
    disk.write_bytes(table(2048, 2048))
    partition.mkdir(parents=True)
    for name in ("partition", "start", "size"):
        (partition / name).write_text("2048\n")

    @contextmanager
    def lock(*_):
        meanwhile(disk)
        yield 0

    monkeypatch.setenv("PATH", "/usr/sbin", prepend=":")
    monkeypatch.setattr(block, "in_sysfs", lambda _: partition)
    monkeypatch.setattr(block, "device_node", lambda _: str(disk))
    monkeypatch.setattr(guard, "exclusive_lock", lock)
    plan = [guard.guarded(changes.Command("Write", ("touch", str(written))), "sda1", lambda: None)]
    if message:
        with pytest.raises(Failure, match=message):
            changes.apply(plan, yes=True)
    else:
        changes.apply(plan, yes=True)
    assert written.exists() == (not message)


def test_the_lock_is_skipped_only_where_no_node_can_have_it(monkeypatch):
    def on_dlm(facts, **more):
        return replace(facts, ocfs2=facts.ocfs2.model_copy(update={"driver": "dlm", **more}))

    held = (*samples.dead().groups, samples.healthy().groups[0].model_copy(update={"fs": guard.LOCKSPACE}))
    for facts, expected in (
        (on_dlm(samples.healthy()), True),
        (on_dlm(samples.dead(), engine=samples.engine(1, 3)), True),
        (on_dlm(samples.dead(), groups=held), True),
        (on_dlm(samples.dead()), False),
        (Facts(), False),
    ):
        monkeypatch.setattr(common, "facts", lambda *_, facts=facts: facts)
        assert guard.cluster_has_lock(None) == expected


def test_the_wait_for_a_format_is_announced_in_one_whole_line(monkeypatch, capfd):
    members = iter((["n2"], ["n2"], []))
    monkeypatch.setattr(guard, "_in_lockspace", lambda _: next(members))
    monkeypatch.setattr(guard, "_is_free", lambda: False)
    monkeypatch.setattr(guard, "POLL_SECONDS", 0)
    assert guard.await_format(None)
    assert capfd.readouterr().out == "Waiting for n2 to finish a format. Ctrl-C gives up.\n"
