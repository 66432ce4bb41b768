"""The kernel's own NVMe target over TCP, in a QEMU guest. It has reservations from Linux 6.13 on.

It listens on two addresses, so each node has two controllers under the kernel's native multipath.
"""

import threading
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from tests.real.vm.lab.guest import Guest
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import NEWEST

PACKAGES: Final = ("nvme-cli", "libnvme1", "libjson-c5")
"""What a node needs."""
ADDRESSES: Final = ("10.9.0.100", "10.9.0.101")
_NQN: Final = "nqn.2007-09.invalid.lab:disks"


def _uuid(kind: int, number: int) -> str:
    return f"{number:08x}-{kind:04x}-4000-8000-000000000000"


def device(volume: int) -> str:
    """A namespace's stable name in the nodes."""
    return f"/dev/disk/by-id/nvme-uuid.{_uuid(1, volume + 1)}"


class Target:
    """Serves each image as a namespace, until it is closed. Those that are `plain` have no reservations.

    Its guest boots in the background, until `serve` is called.
    """

    def __init__(self, lab: VmLab, images: Sequence[Path], plain: Sequence[int] = ()) -> None:
        self._lab, self._plain = lab, plain
        self._hardware = replace(lab.hardware(100), name="nvmet", memory=384, disks=images, suite=NEWEST)
        self.guest = Guest(self._hardware, lab.home)
        self._serving: Guest | None = None
        self._lock = threading.Lock()

    def serve(self) -> None:
        """Export the namespaces, unless that has been done. Their identifiers are the same in each boot."""
        script = f"""
            set -e; ip link set eth0 up; modprobe -a nvmet nvmet-tcp
            cd /sys/kernel/config/nvmet; s=subsystems/{_NQN}; mkdir $s
            echo 1 >$s/attr_allow_any_host; echo 1 >$s/attr_serial
        """
        for volume in range(len(self._hardware.disks)):
            script += f"""
                n=$s/namespaces/{volume + 1}; mkdir $n; printf /dev/vd{chr(ord("a") + volume)} >$n/device_path
                echo {_uuid(1, volume + 1)} >$n/device_uuid; echo {int(volume not in self._plain)} >$n/resv_enable
                echo 1 >$n/enable
            """
        for port, address in enumerate(ADDRESSES, 1):
            script += f"""
                ip address add {address}/24 dev eth0; p=ports/{port}; mkdir $p
                echo tcp >$p/addr_trtype; echo ipv4 >$p/addr_adrfam
                echo {address} >$p/addr_traddr; echo 4420 >$p/addr_trsvcid; ln -s $PWD/$s $p/subsystems/
            """
        with self._lock:
            if self._serving is not self.guest:
                self.guest.ready()
                self.guest.run(script).check()
                self._serving = self.guest

    def connect(self, host: int) -> str:
        """The script with which a node gets the namespaces, as the host of this number."""
        volumes = len(self._hardware.disks)
        # On a busy host a guest can go without a processor for longer than the default keep-alive of 5 s.
        options = "--nr-io-queues=1 --keep-alive-tmo=60 --reconnect-delay=2 --ctrl-loss-tmo=-1"
        return f"""
            set -e; modprobe nvme-tcp; mkdir -p /etc/nvme /dev/disk/by-id
            echo {_uuid(0, host)} >/etc/nvme/hostid
            echo nqn.2014-08.org.nvmexpress:uuid:{_uuid(0, host)} >/etc/nvme/hostnqn
            for address in {" ".join(ADDRESSES)}; do nvme connect -t tcp -a $address -s 4420 -n {_NQN} {options}; done
            until set -- /sys/block/nvme?c?n?; [ -e $1 -a $# = {volumes * len(ADDRESSES)} ]; do sleep 0.2; done
            for disk in /sys/block/nvme?n?; do  # in place of udev
              ln -sf ../../${{disk##*/}} /dev/disk/by-id/nvme-$(cat $disk/wwid)
            done
        """

    def restart(self) -> None:
        """Cut its power, and boot it. It keeps no keys."""
        self.guest.close()
        self.guest = Guest(self._hardware, self._lab.home)
        self.serve()

    def close(self) -> None:
        self.guest.close()
