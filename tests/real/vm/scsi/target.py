"""An iSCSI target for QEMU guests: tgt on 127.0.0.1, with each QEMU as an initiator. lio.py serves the other kind."""

import os
import socket
import subprocess
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from tests.real.vm.lab import cache
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.scsi.lio_setup import IQN
from tests.support.waiting import until

QEMU_PACKAGES: Final = ("qemu-block-extra", "libiscsi7")


class Target:
    """Serves each image as a LUN, until it is closed."""

    def __init__(self, home: Path, images: Sequence[Path]) -> None:
        self._qemu = cache.unpacked(*QEMU_PACKAGES) / "usr/lib/x86_64-linux-gnu"
        self._tgt = cache.unpacked("tgt") / "usr/sbin"
        self._luns = len(images)
        with socket.create_server(("127.0.0.1", 0)) as free:
            self._portal = f"portal=127.0.0.1:{free.getsockname()[1]}"
        self._environ = {**os.environ, "TGT_IPC_SOCKET": str(home / "tgt")}
        with (home / "tgt.log").open("w") as log:
            command = ("setpriv", "--pdeathsig", "KILL", self._tgt / "tgtd", "-f", "--iscsi", self._portal)
            self._daemon = subprocess.Popen(command, env=self._environ, stdout=log, stderr=log)
        until("tgtd answers", lambda: self._admin("--op", "new", "--mode", "target", "-T", f"{IQN}:disks"), step=0.1)
        for lun, image in enumerate(images, 1):
            assert self._admin("--op", "new", "--mode", "logicalunit", "--lun", lun, "-b", image)
        assert self._admin("--op", "bind", "--mode", "target", "-I", "127.0.0.1")

    def _admin(self, *words: object) -> bool:
        command = (self._tgt / "tgtadm", "--lld", "iscsi", "--tid", "1", *map(str, words))
        return subprocess.run(command, env=self._environ, check=False, capture_output=True).returncode == 0

    def attach(self, hardware: Hardware) -> Hardware:
        """The same machine, with the LUNs in place of its shared disks."""
        devices = ["-device", "virtio-scsi-pci,id=hba"]
        for lun in range(1, self._luns + 1):
            where = f"{self._portal},target={IQN}:disks,lun={lun},initiator-name={IQN}:{hardware.name}.lun{lun}"
            devices += ["-blockdev", f"driver=iscsi,node-name=lun{lun},transport=tcp,{where}"]
            devices += ["-device", f"scsi-block,bus=hba.0,drive=lun{lun}"]
        environ = (f"QEMU_MODULE_DIR={self._qemu}/qemu", f"LD_LIBRARY_PATH={self._qemu}")
        return replace(hardware, disks=(), devices=devices, environ=environ)

    def close(self) -> None:
        self._daemon.kill()
        self._daemon.wait()
