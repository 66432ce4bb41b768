"""A virtual machine of either kind: what it is made of, and what the lab can do with it.

QEMU (qemu.py) boots Debian's usual kernel, and can have debugfs and several kinds of devices. User-Mode Linux (uml.py)
runs the kernel as a program of the host. Without KVM it is several times faster, but has neither.
"""

import os
import shlex
import shutil
import socket
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.network import Multicast, Switch

Kind = Literal["qemu", "uml"]

SOURCE: Final = Path(__file__).resolve().parents[4]
PROJECT: Final = ("protocol", "libo2cb", "o2cb_controld", "ocfs2_controld")
AGENT: Final = Path(__file__).with_name("agent.py")
ENVIRONMENT: Final = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TMPDIR=/run/tmp"
THEN_SYSTEMD: Final = "& trap 'exec /lib/systemd/systemd --unit=multi-user.target' USR1; wait"
"""Follows the agent's command in the script that is a guest's first process."""


@dataclass(frozen=True, slots=True)
class Hardware:
    """A guest's virtual hardware.

    Attributes:
        name: its host name.
        number: 1 to 254: the last part of its MAC address.
        memory: megabytes.
        disks: images, shared with other guests: /dev/vda and so on.
        network: None for no network card.
        suite: the release of Debian whose kernel it boots, such as "trixie"; "" for this machine's.
        kernel_options: further arguments for the kernel's command line.
        kind: what runs it.
        saved: QEMU: a guest with the same devices, as whose copy it begins (warm.py); None to boot.
        devices: QEMU: further arguments.
        environ: QEMU: NAME=VALUE, if those need modules that are not installed.
        cards: on a `Switch`: how many network cards. eth1 is on another network than eth0, and so on.
        tree: files that it has in addition to this machine's.
        systemd: its first process becomes systemd when it gets SIGUSR1.
        own_disk: an ext4 image that takes all changes to its root, which are otherwise in memory.
        kept: a directory of this machine that it has as /kept. Several guests may have the same.
        processors: QEMU: how many.
        without_kvm: QEMU: it is emulated even where the host has KVM.
        boot_loader: QEMU: `devices` has firmware and a disk that boot it, so it is given no kernel.
    """

    name: str
    number: int = 1
    memory: int = 512
    disks: Sequence[Path] = ()
    network: Multicast | Switch | None = None
    suite: str = ""
    kernel_options: str = ""
    kind: Kind = "qemu"
    saved: Path | None = None
    devices: Sequence[str] = ()
    environ: Sequence[str] = ()
    cards: int = 1
    tree: Path | None = None
    systemd: bool = False
    own_disk: Path | None = None
    kept: Path | None = None
    processors: int = 1
    without_kvm: bool = False
    boot_loader: bool = False


@dataclass(frozen=True, slots=True)
class Boot:
    """What a QEMU machine boots.

    Attributes:
        initrd: its first files.
        words: for the kernel's command line.
        devices: arguments of QEMU, for what the first program looks for.
    """

    initrd: Path
    words: str
    devices: Sequence[str]


def copy_into_root(tree: Path) -> str:
    """The command with which a guest adds the files of a tree to its own."""
    left_out = " ".join(f"--exclude=./usr/share/{name}" for name in ("doc", "man", "locale"))
    return f"tar -C {shlex.quote(str(tree))} {left_out} -c . | tar -C / -xm --keep-directory-symlink --skip-old-files"


def require(programs: Mapping[str, str]) -> None:
    """Check what both kinds need of the host, and these programs, each given with its Debian package.

    Raises:
        Unavailable: something is missing.
    """
    if os.uname().machine != "x86_64":
        raise Unavailable(f"the lab boots an x86_64 kernel, and this is {os.uname().machine}")
    if os.geteuid() != 0:
        raise Unavailable("guests share the whole root file system of this machine, which needs root")
    for program, package in programs.items():
        if shutil.which(program) is None:
            raise Unavailable(f"there is no {program} (Debian: {package})")


class Machine(ABC):
    """A running machine. It dies with the thread that made this object, also when that is killed.

    Args:
        hardware: its virtual hardware.
        home: an empty directory, which is /out in the guest.

    Attributes:
        serial: the file with its console's output.
    """

    process: subprocess.Popen[bytes]

    def __init__(self, hardware: Hardware, home: Path) -> None:
        self.hardware = hardware
        self.home = home
        self.serial = home / "serial"

    def lives(self) -> bool:
        """Whether it runs."""
        return self.process.poll() is None

    def console_tail(self) -> str:
        """The end of its console's output."""
        return self.serial.read_text(errors="replace")[-4000:] if self.serial.exists() else ""

    def encode(self, request: bytes) -> bytes:
        """What to send to its agent for this request."""
        return request

    @abstractmethod
    def connect(self) -> socket.socket | None:
        """The connection to its agent; None if there is none yet."""

    @abstractmethod
    def kill(self) -> None:
        """Cut its power. When this returns, it can write nothing more."""

    @abstractmethod
    def pause(self) -> None:
        """Stop its processor, as a hypervisor does."""

    @abstractmethod
    def resume(self) -> None:
        """Resume it."""

    @abstractmethod
    def waited(self) -> float:
        """Seconds for which it could have run, but had no processor."""

    @abstractmethod
    def usage(self) -> tuple[float, float]:
        """Seconds of processor time that it has used, and megabytes of memory that it has now."""
