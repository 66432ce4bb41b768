"""A write that LIO has accepted and then holds, as behind a disk that hangs, and logins that need CHAP."""

import shlex
from dataclasses import dataclass
from typing import Final

from tests.real.vm.lab.stock import StockCluster
from tests.real.vm.scsi.lab import Storage
from tests.real.vm.scsi.lio import Lio
from tests.real.vm.scsi.lio_setup import IQN, TARGET

SECRET: Final = "made-up-for-a-test"  # noqa: S105
GROUP: Final = f"/sys/kernel/config/target/iscsi/{TARGET}/tpgt_1"


class HeldWrite:
    """Makes the target hold each write to the first sector of the first LUN, which OCFS2 does not use."""

    def __init__(self, cluster: StockCluster, seconds: int) -> None:
        self._cluster = cluster
        self._before = b""
        first = f"0 1 delay /dev/vda 0 0 /dev/vda 0 {1000 * seconds} /dev/vda 0 0"
        rest = "1 $(($(blockdev --getsz /dev/vda) - 1)) linear /dev/vda 1"
        load = f'modprobe dm_delay; printf "{first}\\n{rest}" | dmsetup load lun0'
        cluster.target.guest.run(f"{load} && dmsetup resume --nolockfs --noudevsync lun0").check()

    def send(self, number: int) -> None:
        """Let a node write, and return once the target holds that."""
        self._before = self._sector()
        self._cluster.begin(number, "dd if=/dev/urandom of=/dev/sda count=1 oflag=direct", "held")
        is_delayed = "dmsetup status lun0 | grep -q 'delay [0-9]* [1-9]'"
        self._cluster.until("the target holds the write", lambda: self._cluster.target.guest.run(is_delayed).code == 0)

    def release(self) -> None:
        """Let the write land now. A suspension of the device ends the delay."""
        options = "--nolockfs --noudevsync lun0"
        self._cluster.target.guest.run(f"dmsetup suspend {options} && dmsetup resume {options}").check()

    @property
    def has_landed(self) -> bool:
        return self._sector() != self._before

    def _sector(self) -> bytes:
        with self._cluster.disks[0].image.open("rb") as image:
            return image.read(512)


def close_session(cluster: StockCluster, number: int) -> None:
    """Make the target close a node's sessions, as it does for a new queue depth. The node then reconnects."""
    depth = f"{GROUP}/acls/{IQN}:n{number}/cmdsn_depth"
    cluster.target.guest.run(f"echo $(($(cat {depth}) + 1)) >{depth}").check()


@dataclass(frozen=True)
class WithoutWaiting(Storage):
    """For a boot that goes on without its disks, as a real one does when its login is not answered.

    Attributes:
        configuration: the controld.toml of the previous boot. No setup is possible without the disks.
        logs_in: it keeps trying in the background. Otherwise it has no session until `log_in`.
    """

    configuration: str = ""
    logs_in: bool = True

    def prepare(self, cluster: StockCluster, number: int) -> None:
        (cluster.guests[number].out / "login.sh").write_text(self.connect(cluster.target, number, len(cluster.disks)))
        if self.logs_in:
            self.log_in(cluster, number)

    def log_in(self, cluster: StockCluster, number: int) -> None:
        cluster.begin(number, "sh /out/login.sh", "login")

    def configure(self, cluster: StockCluster, number: int) -> None:
        cluster.run(number, f"printf %s {shlex.quote(self.configuration)} >/etc/ocfs2/controld.toml").check()


@dataclass(frozen=True)
class WithChap(Storage):
    """All nodes have the same user, and the same secret unless each is to have its own."""

    own_secrets: bool = False

    def serve(self, lab, images) -> Lio:
        target = super().serve(lab, images)
        script = f"""
            set -e; modprobe -q md5 || true; echo 1 >{GROUP}/attrib/authentication
            for acl in {GROUP}/acls/*; do
              printf lab >$acl/auth/userid; printf {SECRET}{"${acl##*:n}" * self.own_secrets} >$acl/auth/password
            done
        """
        target.guest.run(script).check()
        return target

    def connect(self, target: Lio, number: int, luns: int) -> str:
        settings = {"authmethod": "CHAP", "username": "lab", "password": SECRET + str(number) * self.own_secrets}
        options = " ".join(f"-n node.session.auth.{name} -v {value}" for name, value in settings.items())
        update = f"iscsiadm -m node -T {TARGET} -p $portal -o update {options}"
        return super().connect(target, number, luns).replace("-o new", f"-o new; {update}")
