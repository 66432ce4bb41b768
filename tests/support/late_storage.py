"""Multipath for the guests of a site, set up as on a real machine: by systemd, udev and multipathd."""

import shlex
from dataclasses import dataclass

from tests.real.vm.scsi.lab import Storage


@dataclass(frozen=True, slots=True)
class LateStorage(Storage):
    """The boot does not wait for the iSCSI login, which is repeated. systemd starts multipathd."""

    def connect(self, target, number, _luns):
        return f"""
            printf '%s\\n' 'defaults {{' 'find_multipaths no' 'reservation_key file' '}}' >/etc/multipath.conf
            mkdir -p /etc/multipath /run/systemd/system/sysinit.target.wants
            ln -s /lib/systemd/system/multipathd.service /run/systemd/system/sysinit.target.wants
            sed -i /^ConditionVirtualization/d /lib/systemd/system/multipathd.service
            modprobe -a dm_multipath dm_service_time
            setsid bash -c {shlex.quote(target.login(number))} >/out/login.output 2>&1 </dev/null &
        """


def wait_for_paths(cluster, count):
    """Until multipathd has so many in all, on each node."""
    command = f"ls /sys/block/dm-*/slaves | grep -c ^sd | grep -x {count}"
    cluster.each(lambda node: cluster.wait(node, command), cluster.on)
