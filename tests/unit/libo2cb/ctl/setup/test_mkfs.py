"""The layout of a new OCFS2 volume, as the real mkfs.ocfs2 works it out for a sparse file."""

import os
import shutil
import subprocess
import uuid
from pathlib import Path

import pytest

from libo2cb.ctl.setup.disk import Disk
from libo2cb.ctl.setup.mkfs import NewVolume


@pytest.mark.skipif(not shutil.which("mkfs.ocfs2"), reason="needs Debian's ocfs2-tools")
@pytest.mark.parametrize(
    ("size", "small_files", "cluster_kib"),
    [
        (100 << 20, False, 4),
        (512 << 20, False, 64),
        (1 << 40, False, 64),
        (1 << 40, True, 4),
        (100 << 40, False, 64),
        (200 << 40, False, 128),
    ],
)
def test_a_volume_for_images_has_the_clusters_of_qcow2_unless_it_is_huge(tmp_path, size, small_files, cluster_kib):
    (tmp_path / "size").write_text(str(size // 512))
    new = NewVolume("ocfs2", Path("/srv/vm"), "prod", "cman", 2, small_files, uuid.uuid4())
    with os.fdopen(os.memfd_create("sparse"), "wb") as image:
        image.truncate(size)
        command = new.command(Disk(f"/proc/{os.getpid()}/fd/{image.fileno()}", tmp_path))
        done = subprocess.run([*command, "--dry-run", "-F"], capture_output=True, text=True, check=True)
    assert f"Volume size: {size} " in done.stdout
    assert f"Cluster size: {cluster_kib << 10} " in done.stdout
    assert "refcount" not in done.stdout
    assert "append-dio" not in done.stdout
