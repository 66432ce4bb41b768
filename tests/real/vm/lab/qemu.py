"""One QEMU process, which is always ended."""

import json
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil

from tests.real.vm.lab import cache, kernel
from tests.real.vm.lab.agent import PORT
from tests.real.vm.lab.machine import AGENT, ENVIRONMENT, THEN_SYSTEMD, Boot, Hardware, Machine, copy_into_root, require
from tests.real.vm.lab.network import Switch

QEMU: Final = "qemu-system-x86_64"
COMMAND_LINE: Final = (
    "console=ttyS0 quiet panic=-1 oops=panic mitigations=off nokaslr random.trust_cpu=on audit=0 "
    # On a busy host a guest may get no time for half a minute: that is no fault of its kernel, nor of its timer.
    "rcupdate.rcu_cpu_stall_suppress=1 nowatchdog no_timer_check "
    # With random addresses an emulator translates each program's libraries again, and starts take three times as long.
    "tsc=reliable norandmaps"
)
"""An oops becomes a panic, a panic a reset, and a reset the end of QEMU: a guest never hangs in one."""
KERNEL_OPTIONS: Final = {"kvm": "", "tcg": " clocksource=hpet nolapic_timer clearcpuid=cx16"}
"""On a busy host an emulated TSC is measured wrongly at boot: guests' clocks ran 3 and 16 times too fast. So may be the
local APIC's timer. The HPET says its own frequency.

QEMU 7.2 can emulate cmpxchg16b so that it leaves a register's value in the flags. An interrupt at that moment is a
double fault, which has been seen in kmalloc."""
ACCELERATION: Final = {"kvm": "kvm", "tcg": "tcg,tb-size=256"}
"""Unless told otherwise TCG keeps up to a gigabyte of translated code."""
PROCESSOR: Final = Path("/proc/cpuinfo")
_WRITE: Final = "virtio_blk_handle_write"
_MOUNT_KEPT: Final = "mkdir -p /kept; mount -t 9p -o trans=virtio,version=9p2000.L,cache=none kept /kept"
MODULES: Final = ("virtio_console", "configfs", "virtio_blk", "virtio_net", "virtio_rng")


def refuse() -> None:
    """Check whether this machine can run guests.

    Raises:
        Unavailable: it cannot.
    """
    require({QEMU: "qemu-system-x86", "busybox": "busybox-static", "depmod": "kmod"})


def accelerator(processor: Path = PROCESSOR) -> str:
    """KVM only where the processor has it: elsewhere /dev/kvm may open, and then nothing runs."""
    flags = re.search(r"^flags\s*:(.*)$", processor.read_text(), re.MULTILINE)
    has = flags is not None and {"vmx", "svm"} & set(flags[1].split())
    return "kvm" if has and os.access("/dev/kvm", os.R_OK | os.W_OK) else "tcg"


def _program(runs_on: str, processors: int) -> list[str]:
    """This machine's QEMU, or QEMU 10 where several processors are emulated.

    In QEMU 7.2 one of them can run code that another has replaced already. The kernel then crashes at a new kprobe.
    """
    if runs_on == "kvm" or processors == 1:
        return [QEMU]
    tree = cache.with_dependencies("trixie", "qemu-system-x86")
    return shlex.split(cache.qemu_in(tree))


def host(hardware: Hardware, home: Path) -> Boot:
    """The root file system of this machine; the directory is /out in the guest, which can write there."""
    linux = kernel.fetch(hardware.suite)
    (home / "begin.sh").write_text(_begin(hardware, linux))
    shares = (
        *("-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"),
        *("-virtfs", f"local,path={home},mount_tag=out,security_model=none"),
    )
    if hardware.kept:
        shares += ("-virtfs", f"local,path={hardware.kept},mount_tag=kept,security_model=none")
    if hardware.own_disk:
        own = f"OWN=/dev/vd{chr(ord('a') + len(hardware.disks))}"
        return Boot(kernel.initrd(linux, kernel.WITH_OWN_DISK), f"{own} {hardware.kernel_options}", shares)
    return Boot(kernel.initrd(linux), hardware.kernel_options, shares)


class QemuMachine(Machine):
    """A QEMU process.

    Args:
        hardware: its virtual hardware.
        home: an empty directory.
        boot: what it boots; None for the root file system of this machine.
    """

    def __init__(self, hardware: Hardware, home: Path, boot: Boot | None = None) -> None:
        super().__init__(hardware, home)
        self._agent = home / "agent.sock"
        boot = boot or host(hardware, home)
        runs_on = "tcg" if hardware.without_kvm else accelerator()
        command = [
            *_program(runs_on, hardware.processors),
            *("-accel", ACCELERATION[runs_on], "-machine", "q35", "-m", str(hardware.memory)),
            *("-smp", str(hardware.processors)),
            *("-nodefaults", "-no-user-config", "-display", "none", "-no-reboot"),
            *("-serial", f"file:{self.serial}"),
            *boot.devices,
            *hardware.devices,
            *("-object", "rng-random,id=random,filename=/dev/urandom", "-device", "virtio-rng-pci,rng=random"),
            *("-device", "virtio-serial-pci", "-chardev", f"socket,id=agent,path={self._agent},server=on,wait=off"),
            *("-device", f"virtserialport,chardev=agent,name={PORT}"),
            *("-chardev", f"socket,id=monitor,path={home / 'monitor.sock'},server=on,wait=off"),
            *("-mon", "chardev=monitor,mode=control"),
        ]
        if not hardware.boot_loader:
            command += ["-kernel", str(kernel.image(kernel.fetch(hardware.suite))), "-initrd", str(boot.initrd)]
            command += ["-append", f"{COMMAND_LINE}{KERNEL_OPTIONS[runs_on]} {boot.words}"]
        for number, disk in enumerate(filter(None, (*hardware.disks, hardware.own_disk))):
            # What a guest has written outlives its QEMU without a flush of the host's own disk.
            drive = f"file={disk},format=raw,if=none,id=disk{number},cache=none,cache.no-flush=on,file.locking=off"
            command += ["-drive", drive, "-device", f"virtio-blk-pci,drive=disk{number},share-rw=on"]
        for card, backend in enumerate(_cards(hardware)):
            mac = f"52:54:00:09:{card:02x}:{hardware.number:02x}"
            command += ["-netdev", f"{backend},id=net{card}", "-device", f"virtio-net-pci,netdev=net{card},mac={mac}"]
        if isinstance(hardware.network, Switch):
            command[:0] = hardware.network.enter
        if hardware.saved is not None:
            command += ["-incoming", f"exec:cat {shlex.quote(str(hardware.saved))}"]
        with (home / "qemu").open("wb") as output:
            self.process = subprocess.Popen(
                ("setpriv", "--pdeathsig", "KILL", "--", "env", *hardware.environ, *command),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,  # the tests handle Ctrl-C, not QEMU
            )
        self._seen = psutil.Process(self.process.pid)

    def connect(self) -> socket.socket | None:
        agent = socket.socket(socket.AF_UNIX)
        try:
            agent.connect(str(self._agent))
        except (FileNotFoundError, ConnectionRefusedError):
            agent.close()
            return None
        return agent

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def ask(self, command: str, arguments: dict[str, object]) -> None:
        """Run a command in QEMU's monitor."""
        with socket.socket(socket.AF_UNIX) as monitor, monitor.makefile() as lines:
            monitor.connect(str(self.home / "monitor.sock"))
            for request in ({"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}):
                monitor.sendall(json.dumps(request).encode())
                answer = next(each for each in map(json.loads, lines) if each.keys() & {"return", "error"})
                assert "return" in answer, f"{command}: {answer}\n{self.console_tail()}"

    def count_writes(self) -> None:
        """Make QEMU trace every write to a disk from now on."""
        self.ask("trace-event-set-state", {"name": _WRITE, "enable": True})

    def writes(self) -> int:
        """The number of traced writes."""
        return (self.home / "qemu").read_text(errors="replace").count(_WRITE)

    def waited(self) -> float:
        """Of the thread that has waited longest."""
        waits = [0]
        with suppress(OSError):
            for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
                with suppress(OSError):
                    waits.append(int((thread / "schedstat").read_text().split()[1]))
        return max(waits) / 1e9

    def usage(self) -> tuple[float, float]:
        times, memory = self._seen.cpu_times(), self._seen.memory_info()
        return times.user + times.system, memory.rss / (1 << 20)

    def console_tail(self) -> str:
        """The end of the output of its console and of QEMU itself."""
        messages = [
            path.read_text(errors="replace")[-4000:] for path in (self.home / "qemu", self.serial) if path.exists()
        ]
        return "\n".join(text for text in messages if text)


def _cards(hardware: Hardware) -> list[str]:
    """The host's side of each network card."""
    if isinstance(network := hardware.network, Switch):
        ports = (network.port(hardware.number, card) for card in range(hardware.cards))
        return [f"tap,ifname={port},script=no,downscript=no" for port in ports]
    return [f"socket,mcast={network.group},localaddr=127.0.0.1"] if network else []


def _begin(hardware: Hardware, linux: kernel.Kernel) -> str:
    """The guest's second program, once it is on the host's root file system."""
    modules = f"/lib/modules/{linux.release}"
    return "\n".join(
        (
            f"export {ENVIRONMENT}",
            "mkdir -p /run/tmp /run/lock",
            # Bound, not linked: should the host have this very kernel, then there is a directory already.
            f"mkdir -p {modules}",
            f"mount --bind {shlex.quote(str(linux.modules))} {modules}",
            "hostname " + shlex.quote(hardware.name),
            "ip link set lo up",
            f"modprobe -a {' '.join(MODULES)}",
            "mount -t configfs none /sys/kernel/config",
            "mount -t debugfs none /sys/kernel/debug",
            _MOUNT_KEPT if hardware.kept else "",
            copy_into_root(hardware.tree) if hardware.tree else "",
            f"{shlex.quote(sys.executable)} -I {shlex.quote(str(AGENT))} {THEN_SYSTEMD if hardware.systemd else ''}",
            "echo o >/proc/sysrq-trigger",
            "sleep 60",
            "",
        )
    )
