"""Debian's User-Mode Linux as a guest: the kernel runs as a program of the host, and computes at its full speed.

A system call costs 30 to 60 times as much as on the host, so its timings say nothing about real machines. It has one
processor, no debugfs and no check for hung tasks.
"""

import compileall
import functools
import itertools
import shlex
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil

from tests.real.vm.lab import cache
from tests.real.vm.lab.agent import REQUESTS
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.kernel import version_of
from tests.real.vm.lab.machine import AGENT, ENVIRONMENT, PROJECT, SOURCE, THEN_SYSTEMD, Hardware, Machine, require
from tests.real.vm.lab.network import Switch

STABLE: Final = "trixie"
"""The suite with the kernel of Debian's present stable release."""
FASTEST: Final = "sid"
"""Since Linux 6.16 system calls can be caught with seccomp, at half the cost of ptrace."""
COMMAND_LINE: Final = (
    *("noreboot", "quiet", "oops=panic", "audit=0"),  # as with QEMU, an oops or a reset is the end of the machine
    *("root=/dev/root", "rootfstype=hostfs", "ro", f"init={Path(__file__).with_suffix('.sh')}"),
    *("con=null", "con0=null,fd:1", "ssl=null"),
    "initcall_blacklist=harddog_miscdev_init",  # this watchdog would take /dev/watchdog from softdog
    "softdog.nowayout=0",  # as in Debian's usual kernel
)
_LOADER: Final = b"/lib64/ld-linux-x86-64.so.2\0"
_UBD_MAJOR: Final = 98
_OWN_DISK: Final = 15
"""The last that the kernel has."""
_TRIAL_SECONDS: Final = 300
# The guest's memory is a file in TMPDIR. The shell stays as the first process of the namespace, because that one gets
# no signal for which it has no handler.
_START: Final = """
ulimit -c 0; mkdir "$TMPDIR" && mount -t tmpfs tmpfs "$TMPDIR" &&
LD_LIBRARY_PATH=$PWD/usr/lib/x86_64-linux-gnu LD_PRELOAD=$PRELOAD ./linux "$@"; exit $?
"""


@dataclass(frozen=True, slots=True)
class Kernel:
    """The unpacked package. Its program is `linux` in `root`, and has to be started there."""

    root: Path

    @property
    def modules(self) -> Path:
        """What /lib/modules/RELEASE is to a guest."""
        (release,) = (self.root / "usr/lib/uml/modules").iterdir()
        return release

    @property
    def version(self) -> tuple[int, ...]:
        """Such as (6, 12)."""
        return version_of(self.modules.name)


@functools.cache
def fetch(suite: str = "") -> Kernel:
    """The kernel of this machine's Debian or of another release, from the cache or from the mirror.

    Raises:
        Unavailable: it cannot be fetched.
    """
    package = cache.candidate("user-mode-linux", suite)

    def make(new: Path) -> None:
        cache.unpack(package, new)
        program = (new / "usr/bin/linux.uml").read_bytes()
        if suite:
            # It needs that release's C library and loader. It executes itself again, so it has to name the loader.
            cache.unpack(cache.candidate("libc6", suite), new)
            (new / "ld.so").symlink_to(next(new.rglob("x86_64-linux-gnu/ld-linux-x86-64.so.2")).relative_to(new))
            program = program.replace(_LOADER, b"./ld.so".ljust(len(_LOADER), b"\0"), 1)
        (new / "linux").write_bytes(program)
        (new / "linux").chmod(0o755)

    return Kernel(cache.entry(package.entry, make))


def refuse(suite: str = "") -> None:
    """See whether this kernel boots here. None does where ptrace is denied.

    Raises:
        Unavailable: it does not, and why.
    """
    require({"busybox": "busybox-static", "modprobe": "kmod", "ip": "iproute2", "nsenter": "util-linux"})
    _compile()
    if why := _try_to_boot(suite):
        raise Unavailable(f"User-Mode Linux {fetch(suite).modules.name} does not boot on this machine: {why}")


@functools.cache
def _compile() -> None:
    """A guest keeps no bytecode, so each boot would compile whatever has changed."""
    for folder in (*PROJECT, Path(__file__).parents[1]):
        compileall.compile_dir(SOURCE / folder, quiet=2)


@functools.cache
def _try_to_boot(suite: str) -> str:
    with tempfile.TemporaryDirectory(prefix="uml") as home:
        machine = UmlMachine(Hardware("trial", memory=128, suite=suite, kind="uml"), Path(home))
        try:
            with machine.connect() as agent, suppress(TimeoutError):
                agent.settimeout(_TRIAL_SECONDS)
                if agent.recv(1):
                    return ""
        finally:
            machine.kill()
        lines = machine.console_tail().splitlines()
        return " ".join([line for line in lines if "panic" in line] or lines[-3:]) or "it says nothing"


class UmlMachine(Machine):
    """One kernel. Each program in it is a process of the host too; a PID namespace makes them all end together."""

    def __init__(self, hardware: Hardware, home: Path) -> None:
        super().__init__(hardware, home)
        kernel, switch = fetch(hardware.suite), hardware.network
        assert switch is None or isinstance(switch, Switch)
        cards = range(hardware.cards if switch else 0)
        (home / "begin.sh").write_text(_begin(hardware, kernel, cards))
        (home / REQUESTS).mkdir()
        self._requests = itertools.count()
        self._agent, theirs = socket.socketpair()
        words = [
            *COMMAND_LINE,
            *(f"mem={hardware.memory}M", f"uml_dir={home}", "umid=uml", f"ssl0=fd:{theirs.fileno()}"),
            *(f"OUT={home}", f"MODULES={kernel.modules}", f"TREE={hardware.tree or ''}"),
            *(f"ubd{index}c={disk}" for index, disk in enumerate(hardware.disks)),  # c: shared, so it takes no lock
            *([f"ubd{_OWN_DISK}={hardware.own_disk}", f"OWN={16 * _OWN_DISK}"] if hardware.own_disk else []),
            *(_card(switch, hardware.number, card) for card in cards),
            *(["seccomp=on"] if kernel.version >= (6, 16) else []),
            *hardware.kernel_options.split(),
        ]
        apart = (*(switch.enter if switch else ("unshare", "--net")), "unshare", "--mount", "--pid", "--kill-child")
        environ = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "TMPDIR": str(home / "memory"), "HOME": str(home)}
        with theirs, self.serial.open("ab") as console:
            self.process = subprocess.Popen(
                ("setpriv", "--pdeathsig", "KILL", *apart, "sh", "-c", _START, "uml", *words),
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                cwd=kernel.root,
                env={**environ, "PRELOAD": _preload(kernel)},
                pass_fds=(theirs.fileno(),),
                start_new_session=True,
            )

    def connect(self) -> socket.socket:
        return self._agent

    def encode(self, request: bytes) -> bytes:
        """The serial line stops working after a long input. So a request is a file, and the line gets its name."""
        name = str(next(self._requests))
        (self.home / REQUESTS / name).write_bytes(request)
        return f"{name}\n".encode()

    def _descendants(self) -> list[psutil.Process]:
        """The namespace's first process and the kernel's, as far as they exist."""
        found, pid = [], self.process.pid
        with suppress(OSError, IndexError, psutil.Error):
            while len(found) < 2 and self.lives():
                pid = int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0])
                found.append(psutil.Process(pid))
        return found

    def kill(self) -> None:
        """The kernel goes first, so that it sees none of its programs die. `unshare` ends after the last process."""
        descendants = self._descendants()
        for each in reversed(descendants):
            with suppress(psutil.Error):
                each.kill()
        if not descendants:
            self.process.kill()
        self.process.wait()

    def pause(self) -> None:
        """Only the kernel's process: a signal for that of a program would be the guest's to handle."""
        for kernel in self._descendants()[1:]:
            kernel.suspend()

    def resume(self) -> None:
        for kernel in self._descendants()[1:]:
            with suppress(psutil.Error):
                kernel.resume()

    def waited(self) -> float:
        """As far as its processes still exist."""
        seconds = 0.0
        with suppress(OSError):
            for kernel in self._descendants()[1:]:
                for pid in (kernel.pid, *Path(f"/proc/{kernel.pid}/task/{kernel.pid}/children").read_text().split()):
                    with suppress(OSError):
                        seconds += int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9
        return seconds

    def usage(self) -> tuple[float, float]:
        seconds = memory = 0.0
        with suppress(psutil.Error):
            for each in psutil.Process(self.process.pid).children(recursive=True):
                with suppress(psutil.Error):
                    seconds += sum(each.cpu_times()[:4])
                    memory = max(memory, each.memory_info().rss / (1 << 20))  # the kernel maps all of it
        return seconds, memory


def _preload(kernel: Kernel) -> str:
    """The library that works around the faults of older kernels; empty if this one needs none."""
    if kernel.version >= (6, 13):
        return ""
    return str(cache.program(Path(__file__).with_name("uml_preload.c"), "-shared", "-fPIC", "-Wl,-z,now"))


def _card(switch: Switch, number: int, card: int) -> str:
    """Without gro=1 the kernel complains of large frames."""
    return f"vec{card}:transport=tap,ifname={switch.port(number, card)},gro=1,mac=52:54:00:09:{card:02x}:{number:02x}"


def _begin(hardware: Hardware, kernel: Kernel, cards: range) -> str:
    """The guest's second program. It gives the devices the names that they have under QEMU."""
    disks = (f"mknod /dev/vd{chr(ord('a') + it)} b {_UBD_MAJOR} {16 * it}" for it in range(len(hardware.disks)))
    links = "".join(f"link set vec{card} name eth{card}\\n" for card in cards)
    kept = f"mkdir -p /kept; mount -t hostfs -o {shlex.quote(str(hardware.kept))} none /kept" if hardware.kept else ""
    return f"""
        export {ENVIRONMENT}
        mkdir -p /run/tmp /run/lock /lib/modules
        ln -sf {shlex.quote(str(kernel.modules))} /lib/modules/
        hostname {shlex.quote(hardware.name)}
        printf 'link set lo up\\n{links}' | ip -batch -
        {"; ".join(disks)}
        {kept}
        modprobe configfs
        mount -t configfs none /sys/kernel/config
        {shlex.join((sys.executable, "-IS", str(AGENT)))} /dev/ttyS0 {THEN_SYSTEMD if hardware.systemd else ""}
    """
