"""Calls the storage plugin for Proxmox VE among the stand-ins of tests/package/proxmox.pl."""

import fcntl
import json
import subprocess
from contextlib import contextmanager

from tests.real.vm.lab.machine import SOURCE

IMAGE, RAW = "100/vm-100-disk-0.qcow2", "100/vm-100-disk-0.raw"
PATIENT = 60
"""Seconds that the plugin waits for an answer, where the test expects one."""
PERL = ("perl", "-T", "-I", str(SOURCE / "libo2cb/system/proxmox"), str(SOURCE / "tests/package/proxmox.pl"))
"""Proxmox VE's services run in taint mode."""


class Host:
    def __init__(self, home):
        self.home, self.socket = home, f"{home}/no daemon"
        self.tracer = ()
        (home / "mounts").write_text("/dev/root / ext4\n/dev/sdb /srv/vm ocfs2\ntmpfs /srv/vm/tmp tmpfs\n")
        for name in ("frozen", "touched"):
            (home / name).touch()

    def begin(self, method, caller="pvestatd", *, path="/srv/vm", api=17, seconds=PATIENT, **settings):
        command = (*self.tracer, *PERL, self.home, self.socket, path, str(api), caller, method)
        environ = {"PATH": "/usr/bin", "ANSWER_SECONDS": str(seconds), "SETTINGS": json.dumps(settings)}
        return subprocess.Popen(command, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def call(self, *arguments, **options):
        return result(self.begin(*arguments, **options))

    def guest(self, config):
        """On another node, as at the start of a migration."""
        folder = self.home / "nodes/other/qemu-server"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "100.conf").write_text(config)

    def touched_by(self):
        return [int(pid) for pid in (self.home / "touched").read_text().split()]

    @contextmanager
    def frozen(self):
        with (self.home / "frozen").open() as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield


def result(process):
    """The method's return value, or the text with which it died. Also fails if a child keeps the output open."""
    with process:
        try:
            return json.loads(process.communicate(timeout=2 * PATIENT)[0])
        finally:
            process.kill()
