"""What is refused before a filesystem grows. Growth itself is tested in guests, by real/vm/test_grow.py."""

from unittest.mock import Mock

import pytest

from libo2cb.kernel.disks.cluster_groups import Geometry
from libo2cb.kernel.disks.resize import CannotGrow, check_backups, check_limits
from libo2cb.kernel.disks.superblock import SIGNATURE

GIB, TIB = 1 << 10, 1 << 20
MEGABYTE_CLUSTERS = Geometry(4096, 1 << 20, generation=1, bitmap_inode=11, backups=(GIB, 4 * GIB), checksums=False)


@pytest.mark.parametrize(("now", "largest"), [(TIB, 16 * TIB - 1), (16 * TIB, (1 << 32) - 1)])
def test_size_is_accepted_up_to_the_limit(now, largest):
    check_limits(MEGABYTE_CLUSTERS, now, largest)
    with pytest.raises(CannotGrow):
        check_limits(MEGABYTE_CLUSTERS, now, largest + 1)


@pytest.mark.parametrize(
    ("now", "wanted", "message"),
    [(16 * TIB - 1, 16 * TIB, "cannot pass 16 TiB .* -J block64"), (20 * TIB, 1 << 32, "cannot exceed 4294967295 MiB")],
)
def test_size_that_the_kernel_would_get_wrong_is_refused(now, wanted, message):
    with pytest.raises(CannotGrow, match=message):
        check_limits(MEGABYTE_CLUSTERS, now, wanted)


def disk_with_backups(*gigabytes):
    return lambda block: SIGNATURE if block * 4096 / 2**30 in gigabytes else b"a user's data"


@pytest.mark.parametrize(("now", "backups"), [(GIB - 1, ()), (GIB + 1, (1,)), (TIB, (1, 4))])
def test_complete_set_of_backup_superblocks_is_accepted(now, backups):
    disk = Mock(side_effect=disk_with_backups(*backups))
    check_backups(MEGABYTE_CLUSTERS, now, disk)
    assert [block * 4096 >> 30 for (block,), _ in disk.call_args_list] == list(backups)


@pytest.mark.parametrize(
    ("now", "message"), [(4 * GIB, "cannot grow from exactly 4 GiB"), (4 * GIB + 1, "no backup superblock at 4 GiB")]
)
def test_a_backup_superblock_is_never_written_into_a_file(now, message):
    with pytest.raises(CannotGrow, match=message):
        check_backups(MEGABYTE_CLUSTERS, now, disk_with_backups(1))
