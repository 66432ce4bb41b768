"""The commands that make, mount and check the volumes of a plan. All of them run in a guest."""

import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from libo2cb.ctl.check import barriers
from libo2cb.kernel.disks.superblock import relabel_offline_command
from libo2cb.volumes import profile
from libo2cb.volumes.fstab import parse
from tests.failures.plan import Plan
from tests.real.vm.lab.corosync import NAME

GROUP: Final = "shared"
DAMAGED: Final = "is damaged"
"""What fsck has found, if it is none of the known leaks."""
GFS2_LEAK: Final = "has leaked the blocks of interrupted"
OCFS2_LEAK: Final = "has leaked free clusters"
PACKAGES: Final = (
    *("gfs2-utils", "lvm2", "lvm2-lockd", "libdlm3", "libdlmcontrol3", "libsanlock-client1"),
    *("libaio1", "libedit2", "libdevmapper1.02.1", "libdevmapper-event1.02.1"),
)
_OLD_LAYOUT: Final = "-b 4096 -C 128K --fs-features=append-dio"
"""What release 0.3.0 gave a disk of 20 GiB."""
_GFS2_PROGRESS: Final = re.compile(
    r"|Initializing fsck|Validating resource group index\.|Level 1 resource group check: .*|\(level 1 passed\)"
    r"|Starting \w+|Reconciling bitmaps\.|\s*\d+ percent complete\.|\w+ completed in \S+"
)
_DIRTY_JOURNAL: Final = re.compile(r"Journal #.* is dirty|Skipping journal replay because -n")
"""With nothing else to report, fsck.gfs2 and fsck.ocfs2 print this and exit with 0."""
_GFS2_LEAK: Final = re.compile(
    r"Found invalid inode at block .*|Block .* was 'inode', should be free\.|The bitmap inconsistency was ignored\."
    r"|Block .* bitmap says (3 \(inode\)|2 \(other\)) but FSCK saw 0 \(free\)"
    r"|.* left inconsistent|RG #.* count inconsistent: .*"
)
"""See real/vm/kernel_faults/test_gfs2_create.py."""
_GFS2_NAMELESS: Final = re.compile(
    r"Found unlinked inode at .*\nUnlinked inode has zero size\nUnlinked inode left unlinked\n"
)
"""A new file gets its name in a transaction after the one that writes its inode."""
_GFS2_INTERRUPTED: Final = {"creates": "Found invalid inode|inode has zero size", "deletes": r"bitmap says 2 \(other\)"}
"""State 2 is GFS2_BLKST_UNLINKED."""
_OCFS2_LEAK: Final = re.compile(
    r"\[CLUSTER_ALLOC_BIT\] Cluster \d+ is marked in the global cluster bitmap but it isn't"
)
"""See real/vm/kernel_faults/test_ocfs2_local_alloc.py."""
_LVMLOCKD: Final = """
modprobe dm_mod; mkdir -p /run/lvm /run/lock/lvm
# All but use_lvmlockd is for a machine without udevd and dmeventd.
echo 'global {{ use_lvmlockd = 1 }} activation {{ udev_sync = 0 udev_rules = 0 monitoring = 0 }}
      devices {{ obtain_device_list_from_udev = 0 global_filter = ["a|^{disk}$|", "r|.*|"] }}' >/etc/lvm/lvm.conf
pgrep -x lvmlockd || lvmlockd --adopt 1
until lvmlockctl --info; do sleep 0.5; done
"""


@dataclass(frozen=True, slots=True)
class Volume:
    """A filesystem, its device, its mount point and its options for mount."""

    filesystem: str
    device: str
    point: str
    options: tuple[str, ...] = ("noatime",)

    @property
    def mount(self) -> str:
        """The command that mounts it, unless it is mounted."""
        options = ",".join(("X-mount.mkdir", *self.options))
        return f"mountpoint -q {self.point} || mount -t {self.filesystem} -o {options} {self.device} {self.point}"

    @property
    def fsck(self) -> str:
        """The command that checks it while nobody has it mounted."""
        return f"fsck.gfs2 -n {self.device}" if self.filesystem == "gfs2" else f"fsck.ocfs2 -fn {self.device}"

    def damage(self, code: int | None, output: str) -> str:
        """What that command has found; empty if the volume is clean."""
        if _DIRTY_JOURNAL.search(output):
            return "has a journal that was not replayed"
        if self.filesystem == "ocfs2":  # it exits with 0 even after it has offered a repair
            rest, leaks = _OCFS2_LEAK.subn("", output)
            if "All passes succeeded" not in rest or re.search(r"\[[A-Z_]+\]", rest) or code != 0:
                return DAMAGED
            return OCFS2_LEAK if leaks else ""
        # The last check is of the totals that df shows. They hold no data, and can be off after a node has failed.
        passes, last, _ = output.partition("Starting check_statfs")
        rest, nameless = _GFS2_NAMELESS.subn("", passes)
        complaints = [line for line in rest.splitlines() if not _GFS2_PROGRESS.fullmatch(line)]
        if code == 0 or (last and not complaints and not nameless):
            return ""
        calls = " and ".join(call for call, sign in _GFS2_INTERRUPTED.items() if re.search(sign, passes))
        leaked = last and calls and all(map(_GFS2_LEAK.fullmatch, complaints))
        return f"{GFS2_LEAK} {calls}" if leaked else DAMAGED


class Volumes:
    """The volumes of a plan.

    Args:
        plan: which.
        disks: one device for each volume, or with LVM one for all.
    """

    def __init__(self, plan: Plan, disks: Sequence[str]) -> None:
        self._plan = plan
        self._lvmlockd = _LVMLOCKD.format(disk=disks[0]) if plan.lvm else ""
        self.disks = disks
        self.all = []
        for index, filesystem in enumerate(plan.filesystems):
            device = f"/dev/{GROUP}/v{index}" if plan.lvm else disks[index]
            self.all.append(Volume(filesystem, device, f"/mnt/{index}"))

    @property
    def gfs2_has_barriers(self) -> bool:
        """Whether no GFS2 volume is mounted without them."""
        return not any(barriers.TURN_OFF in volume.options for volume in self.all)

    def follow_the_setup(self, fstab: str) -> None:
        """Take the options that `setup volume` has written, except where the plan has made a choice."""
        written = {line.mount_point: line.options for line in parse(fstab)}
        for index, volume in enumerate(self.all):
            options = set(written[volume.point]) - {"nofail"}  # the package's helper takes that out
            if volume.filesystem == "gfs2":
                self._choose_for_gfs2(volume, options)
            elif self._plan.unsafe_images:
                options.discard(profile.BARRIER)
            self.all[index] = replace(volume, options=tuple(sorted(options)))

    def _choose_for_gfs2(self, volume: Volume, options: set[str]) -> None:
        plan = self._plan
        assert barriers.TURN_OFF in options, f"{volume.point} has barriers, but no cache to flush"
        if plan.barriers:
            options.discard(barriers.TURN_OFF)
        if not plan.panics:
            options.discard("errors=panic")

    def make_devices(self) -> str:
        """Create the logical volumes, if the plan has any."""
        lines = ["set -e", self._lvmlockd]
        if self._plan.lvm:
            size = self._plan.megabytes - 20
            lines.append(f"vgcreate --shared {GROUP} {self.disks[0]}")
            lines += [f"lvcreate -asy -L {size}M -n v{index} {GROUP}" for index in range(len(self.all))]
        return "\n".join(lines)

    def adjust(self) -> str:
        """Give the unmounted OCFS2 volumes what `setup volume` does not offer: the cluster stack, or the old layout."""
        plan, lines = self._plan, []
        for device in (it.device for it in self.all if it.filesystem == "ocfs2"):
            if plan.unsafe_images:
                stack = f"--cluster-stack=cman --cluster-name={NAME}"
                lines.append(f"dd if=/dev/zero of={device} bs=1M count=1 conv=fsync")
                lines.append(f"mkfs.ocfs2 -F -q {_OLD_LAYOUT} -N {plan.nodes} {stack} {device}")
            lines.append(f"echo y | {relabel_offline_command(device, plan.label, NAME)}")
        return "\n".join(lines)

    def activate(self) -> str:
        """Make their devices appear. It may be repeated after a failure, and so may `mount`."""
        return f"set -e\n{self._lvmlockd}\n" + (
            f"vgchange --lock-start {GROUP}; vgchange -asy {GROUP}\n" if self._plan.lvm else ""
        )

    def mount(self) -> str:
        """Mount those that are not mounted."""
        return "\n".join(("set -e", *(it.mount for it in self.all)))

    def mount_as_at_boot(self) -> str:
        """The same, but the product repeats a mount that fails during a recovery."""
        return shlex.join(("ours", "boot-mounts", *(word for it in self.all for word in (it.point, it.mount))))

    def unmount(self) -> str:
        """Unmount them."""
        return "umount -a -t ocfs2,gfs2"

    def deactivate(self) -> str:
        """Leave the lockspaces of LVM."""
        stop = f"set -e; vgchange -an {GROUP}; vgchange --lock-stop {GROUP}; lvmlockctl --stop-lockspaces --wait 1"
        return stop if self._plan.lvm else "true"
