"""The commands of docs/install.md and the cache mode of docs/images.md, through ten power losses.

The nodes have systemd, and fence by the reservations of an iSCSI target. Each takes over when the other fails.
"""

import time
from functools import partial

import pytest

from tests.real.vm.images.image import SECONDS, Qemu, one_of_each, whole_lines
from tests.real.vm.lab.pair import DISK
from tests.real.vm.lab.site import site
from tests.support import manual
from tests.support.stock_guests import typed

pytestmark = pytest.mark.apart
LOSSES, WRITES = 10, 100_000


def flushed_writes(image):
    lines = [line.split() for line in whole_lines(image.ledger)]
    assert all(words[0] in "WZDF" for words in lines), lines[-3:]
    writes = {words[1] for words in lines if words[0] == "W"}
    return sum(number in writes for words in lines if words[0] == "F" for number in words[1:])


def have_written(images, count):
    time.sleep(1)  # reading the ledgers takes processor time from the guests
    return sum(map(flushed_writes, images)) >= count and all(map(flushed_writes, images))


def test_images_are_whole_after_100_000_writes_and_ten_power_losses():
    with site(megabytes=2100) as cluster:
        for node, step in ((1, "fencing"), (2, "fencing"), (1, "format"), (2, "volume")):
            typed(cluster, node, f"{manual.typed(step)[0].replace(DISK, cluster.disks[0].device)} --yes")
        cluster.each(cluster.save, cluster.on)
        images = one_of_each(cluster.guests[1], "/srv/vm", 64, Qemu())
        for loss in range(LOSSES):
            writer, other = 1 + loss % 2, 2 - loss % 2
            for image in images:
                image.begin(cluster.guests[writer])
            if loss:
                cluster.power_on(other)
                cluster.wait(other, "mountpoint /srv/vm")
            cluster.until("enough is flushed", partial(have_written, images, WRITES // LOSSES), SECONDS)
            cluster.power_off(writer)
            cluster.replayed(writer, loss // 2 + 1)
            assert [text for image in images for text in image.damage(cluster.guests[other])] == []
            print(f"loss {loss + 1}: {sum(image.flushed for image in images)} flushed writes so far", flush=True)
        assert sum(image.flushed for image in images) >= WRITES
        typed(cluster, other, "systemctl stop /srv/vm")
        cluster.fsck()
