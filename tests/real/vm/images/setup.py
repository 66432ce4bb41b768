"""Runs the real `ocfs2_ctl setup volume` in guests that have neither systemd nor udev."""

import shlex
from typing import Final

from tests.real.vm.lab.stock import StockCluster

_STAND_INS: Final = {
    "systemctl": """case $1 in
        show) echo loaded ;;
        start) findmnt --fstab -rn --evaluate -o SOURCE,OPTIONS $2 |
            { read -r source options; mount --mkdir -o "$(echo $options | sed s/nofail,//)" $source $2; } ;;
        esac""",
    "udevadm": "",
}
_FOLDER: Final = "/run/stand-ins"
_CHECK_HAS_FAILED: Final = 2
"""The volume is mounted then. A lab's node does not have all that `check` wants."""


def run_setup(cluster: StockCluster, node: int, device: str, point: str, *flags: str) -> str:
    """Return what the command has said. The volume is mounted with the options of its new line in fstab."""
    script = f"set -e; modprobe gfs2; [ -d {_FOLDER} ] || : >/etc/fstab; mkdir -p {_FOLDER}\n"
    for name, body in _STAND_INS.items():
        text = shlex.quote(f"#!/bin/sh\n{body}")
        script += f"echo {text} >{_FOLDER}/{name}; chmod +x {_FOLDER}/{name}\n"
    # Other stand-ins, such as that for sbd, are back in place afterwards.
    script += f"""
        cd /usr/local/sbin; mkdir -p {_FOLDER}/others
        for name in {" ".join(_STAND_INS)}; do [ ! -e $name ] || mv $name {_FOLDER}/others; cp {_FOLDER}/$name .; done
        trap 'rm {" ".join(_STAND_INS)}; find {_FOLDER}/others -type f -exec mv -t . {{}} +' EXIT
        ours ocfs2_ctl setup volume --yes {shlex.join((*flags, device, point))} || [ $? = {_CHECK_HAS_FAILED} ]
        mountpoint {point}
    """
    return cluster.run(node, script, 600).check()


def set_up_volume(cluster: StockCluster, node: int, device: str, point: str, *flags: str) -> str:
    """The same, for a test that is neither about the array's cache nor about the decision on the modules."""
    flags = (*flags, "--cache-survives")  # the lab's disks report a write cache, but lose nothing
    flags += ("--without-safe-writes",)  # a test that wants the module loads it afterwards
    return run_setup(cluster, node, device, point, *flags)
