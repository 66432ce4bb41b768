"""A sandbox node's ocfs2_controld with the plugins for POSIX locks and dlm_tool, which the sandbox leaves out.

A socket stands in for /dev/dlm_plock, and dlm_tool's socket is a path in the node's directory.
"""

import os
import socket
import sys
from contextlib import contextmanager, suppress
from dataclasses import replace
from io import FileIO
from pathlib import Path

from libo2cb.sandbox import power
from protocol import dlm_tool

_SO_SNDBUFFORCE = 32


@contextmanager
def started(node):
    """Start that daemon, and give the kernel's end of its device. Leaving the context kills the daemon."""
    path = node.home.root / "device"
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(str(path))
        listener.listen()
        listener.settimeout(120)
        command = (sys.executable, "-m", __name__, str(node.home.config))
        node.lab.keep(power.start_daemon(node.home, "ocfs2_controld", command))
        with listener.accept()[0] as device:
            try:
                yield device
            finally:
                node.kill("ocfs2_controld")


def _daemon(config):
    """Run the daemon in this process."""
    from ocfs2_controld import __main__ as program  # noqa: PLC0415 (only in this process)
    from ocfs2_controld.plugins.plocks import plugin  # noqa: PLC0415

    home = Path(config).parents[1]

    def open_device():
        device = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with suppress(PermissionError):
            device.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, 1 << 28)  # the real device always takes a reply
        device.connect(str(home / "device"))
        device.setblocking(False)
        return FileIO(device.detach(), "r+")

    os.umask(0)
    plugin.open_device, dlm_tool.SOCKETS = open_device, (str(home / "dlm_tool"),)
    wanted = ("plocks", "dlm_tool")
    program.PLUGINS = [replace(spec, enabled=bool) if spec.name in wanted else spec for spec in program.PLUGINS]
    return program.main(["--config", config])


if __name__ == "__main__":
    sys.exit(_daemon(sys.argv[1]))
