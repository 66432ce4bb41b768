"""The engine's directory on the control volume."""

from contextlib import closing

from libo2cb.engine.o2cb.directory import NAME, VolumeDirectory


def test_the_second_node_to_create_it_deletes_only_its_own_draft(tmp_path):
    with closing(VolumeDirectory(tmp_path)) as directory:
        directory.create({"entry": "first"})
        directory.create({"entry": "second"})
        assert directory.read_link("entry") == "first"
    assert [each.name for each in tmp_path.iterdir()] == [NAME]
