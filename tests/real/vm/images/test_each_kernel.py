"""One scene with images on each supported kernel. test_kernels.py adds live migration and fio."""

import pytest

from tests.real.vm.images import kernels
from tests.real.vm.images.image import one_of_each
from tests.real.vm.images.kernels import QEMU

pytestmark = pytest.mark.apart
cluster, point = kernels.cluster, kernels.point


def test_images_of_all_kinds_hold_every_write(cluster, point):
    images = one_of_each(cluster.guests[1], point, 16, QEMU)
    for image in images:
        image.write(cluster.guests[1], 300)
    assert [text for image in images for text in image.damage(cluster.guests[2])] == []
    print(f"{point}: {sum(image.flushed for image in images)} writes")
