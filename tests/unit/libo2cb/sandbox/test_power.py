"""Reading a node's process records while another command removes them."""

from pathlib import Path

import pytest

from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox import homes, power
from libo2cb.sandbox.homes import NodeHome, SandboxError, write_record


@pytest.fixture
def node(tmp_path):
    home = NodeHome(tmp_path / "n1")
    home.make()
    write_record(home.processes / "running.json", Process.current(), "running", session=False)
    return home


@pytest.mark.parametrize("reads_before", [0, 1])
def test_a_record_may_be_removed_at_any_time_after_the_listing(node, monkeypatch, reads_before):
    """A power-off and a new client both remove the records of dead processes, and status takes no lock."""
    ours, ended = Process.current(), node.processes / "ended.json"
    write_record(ended, Process(ours.pid, ours.started - 1), "ended", session=False)
    read, reads = Path.read_bytes, []

    def remove_and_read(path):
        if len(reads) == reads_before:
            ended.unlink()
        reads.append(path)
        return read(path)

    monkeypatch.setattr(Path, "read_bytes", remove_and_read)
    assert power.live_processes(node) == [("running", ours)]
    assert reads[0] == ended
    assert not ended.exists()


@pytest.mark.parametrize("content", [b"", b"{", b"[]", b"\xff", b'{"pid": 1}', b'{"pid": "x", "started": 1}'])
def test_a_damaged_record_does_not_count_as_removed(node, content):
    (node.processes / "mount-1.json").write_bytes(content)
    with pytest.raises(SandboxError, match=r"mount-1\.json does not identify its process"):
        power.live_processes(node)


def test_an_unreadable_record_does_not_count_as_removed(node):
    (node.processes / "mount-1.json").mkdir()
    with pytest.raises(SandboxError, match=r"mount-1\.json does not identify its process"):
        power.live_processes(node)


def test_a_registration_passes_over_a_damaged_record_and_hides_no_other_error(node, monkeypatch):
    node.mark.touch()
    (node.processes / "mount-1.json").write_bytes(b"{")
    homes.register_process(node.root, "first")
    homes.register_process(node.root, "gone", Process(Process.current().pid, 0))

    def refuse(*_, **__):
        raise PermissionError

    monkeypatch.setattr(Path, "unlink", refuse)
    with pytest.raises(PermissionError):
        homes.register_process(node.root, "second")
