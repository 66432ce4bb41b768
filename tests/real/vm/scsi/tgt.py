"""Debian's tgt in a guest: an iSCSI target in user space, which has PREEMPT but no PREEMPT AND ABORT."""

from tests.real.vm.scsi import lio
from tests.real.vm.scsi.lio_setup import TARGET


def wwn(lun: int) -> str:
    """The identifier of a LUN. Every tgt makes the same from the numbers of target and LUN, which begin with 1."""
    return f"60000000000000000e0000000001{lun + 1:04x}"


class Tgt(lio.Lio):
    """Takes LIO's place on the same networks and mapped disks. It has no ALUA states, and saves no keys."""

    packages = (*lio.Lio.packages, "tgt", "libibverbs1", "librdmacm1", "libnl-3-200", "libnl-route-3-200")

    def _serve(self) -> None:
        assert not self._option, f"tgt has no {self._option}"
        self.guest.ready()
        script = f"""
            {self.plug_in(lio.NUMBER)}; modprobe dm_mod
            setsid tgtd -f --iscsi portal=0.0.0.0:3260 >/out/tgtd.output 2>&1 </dev/null &
            admin="tgtadm --lld iscsi --tid 1"
            until $admin --mode target --op new --targetname {TARGET}; do sleep 0.5; done
            lun=0
            for disk in /dev/vd?; do
              dmsetup create lun$lun --noudevsync --table "0 $(blockdev --getsz $disk) linear $disk 0"
              $admin --mode logicalunit --op new --lun $((lun + 1)) --backing-store /dev/dm-$lun --bsoflags direct
              lun=$((lun + 1))
            done
            $admin --mode target --op bind --initiator-address ALL
        """
        self.guest.run(script).check()


def accepted(setup: str) -> str:
    """The script with which a setup, which refuses tgt, gives a node the configuration of an existing site."""
    signs = "/sys/block/sd?/device/vendor /sys/block/sd?/device/vpd_pg83"
    hide = f"echo OTHER >/run/vendor; for it in {signs}; do mount --bind /run/vendor $it; done"
    return f"{hide}; {setup} && umount {signs}"
