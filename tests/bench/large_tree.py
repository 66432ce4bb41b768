"""The row "return" of stock.py: a node that has read a large tree dies, and mounts again as soon as it has booted.

It runs in User-Mode Linux 6.12, which computes at the host's speed, but has slow system calls and only one processor.
With more processors it runs in QEMU.
"""

import time

from tests.failures.large_tree import FILES
from tests.real.vm.lab import many_files
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import STABLE

_MOUNT = "mount -t ocfs2 /dev/vda /mnt/0"
_HOUR = 3600


def measure(control: str, files: int = FILES, processors: int = 1) -> dict[str, list[float]]:
    """One sample of each figure. n1 masters the tree's locks, n2 writes, and n3 dies."""
    fields = {"nodes": 3, "megabytes": 400 + files // 200, "suite": STABLE, "control": control}
    fields |= {"processors": processors, "init": many_files.Roomy(files=files)}
    with stock(Rig(**fields) if processors == 1 else emulated("several processors", **fields)) as cluster:
        for number in cluster.on:
            cluster.mount(number).check()
        many_files.share_tree(cluster, 1, 3, "/mnt/0/tree", files)
        writer = many_files.Writer(cluster, 2, "/mnt/0/log")
        before = len(many_files.recoveries(cluster, 1))
        cluster.power_off(3)
        cluster.replayed(3)
        cluster.power_on(3)
        began = time.time()
        # dlm_controld's mount waits in the kernel. Ours is refused, and repeated as a boot would.
        cluster.run(3, f"ours boot-mounts /mnt/0 '{_MOUNT}'" if control == "ours" else _MOUNT, _HOUR).check()
        mounted, pause = time.time() - began, writer.longest_pause(began)
        assert cluster.on == [1, 2, 3]
        step = many_files.recoveries(cluster, 1)[before]
        cluster.each(cluster.power_off, cluster.on)
    return {"return, pause in s": [pause], "return, mounted after s": [mounted], "return, recovery in s": [step]}
