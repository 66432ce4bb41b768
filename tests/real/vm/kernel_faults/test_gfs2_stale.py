"""A fault of the kernel that our module does not cure: after a power loss, a write into a hole shows a deleted file.

GFS2 ends the transaction that allocates the blocks before their pages are dirty, and a commit can come in between.
"""

import pytest

from tests.real.vm.lab import uml
from tests.real.vm.safe_writes import scenes

pytestmark = pytest.mark.apart


@pytest.mark.parametrize("with_module", [False, True])
@pytest.mark.parametrize("suite", [uml.STABLE, uml.FASTEST])
def test_a_write_into_a_hole_shows_a_deleted_file(suite, with_module):
    scene = ("uploads_beside_commits", "hole")
    for _ in range(5):  # it is a race, which a busy host can miss
        if blocks := scenes.play("gfs2_aimed", suite, "gfs2", [scene], with_module=with_module)[scene]:
            break
    print(f"{blocks} blocks of the deleted file show")
    assert blocks, "the kernel may have been repaired"
