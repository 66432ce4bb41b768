"""For parsers.py: what reads the kernel's files and log, the output of other programs, and the run directory."""

from collections.abc import Callable
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Final
from unittest.mock import patch

from libo2cb.command.common import Failure
from libo2cb.config import Fencing, system_files
from libo2cb.ctl.check import stacks
from libo2cb.ctl.setup.sbd import with_settings
from libo2cb.fence import pacemaker, sbd
from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods.pacemaker import BASELINES, PacemakerMethod, has_ended
from libo2cb.fence.runner import FenceResult
from libo2cb.fence.scsi import keys, multipath, outstanding, record, topology
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.dlm import real
from libo2cb.status.lock_waits import Table
from libo2cb.status.lockspaces import LockCount, counted_on
from libo2cb.tools.mount_dlm import kernel_errors_of
from ocfs2_controld.plugins.health import sample
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.health.ocfs2_log import Ocfs2Log
from tests.fuzz.target import Parser, as_text, in_file

MAX_KERNEL_LINE: Final = 1024
SBD_DUMP: Final = b"""==Dumping header on disk /dev/sdb
Number of slots    : 255
Timeout (watchdog) : 5
Timeout (msgwait)  : 10
"""
FENCE_HISTORY: Final = b"""<pacemaker-result api-version="2.25" request="stonith_admin"><fence_history>
<fence_event action="reboot" target="n2" client="a" origin="n1" status="success" completed="2026-11-20 14:02:31Z"/>
<fence_event action="off" target="n1" status="pending"/></fence_history><list><item name="device">ipmi</item></list>
<status code="0" message="OK"><errors><error>none</error></errors></status></pacemaker-result>"""
CIB: Final = b"""<configuration><crm_config><nvpair name="stonith-enabled" value="true"/></crm_config><resources>
<primitive id="a" class="stonith" type="fence_scsi"><nvpair name="pcmk_delay_max" value="5s"/></primitive>
<primitive id="dlm" class="ocf" type="controld"/></resources></configuration>"""
OCFS2_LOG: Final = b"""ocfs2: Mounting device (8,16) on (node 1, slot 0) with ordered data mode.
ocfs2: Begin replay journal (node 2, slot 1) on device (8,16)
ocfs2: End replay journal (node 2, slot 1) on device (8,16)
Aborting journal on device sdb-24.
OCFS2: ERROR (device sdb): ocfs2_commit_cache: Detected aborted journal
(mount.ocfs2,7,0):ocfs2_find_slot:468 ERROR: no free slots available!"""
TCP_TABLE: Final = b"""  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100090A:1E61 0200090A:C83D 01 00000040:00000000 01:00000100 00000005     0        0 13352"""
RESERVATIONS: Final = b"""{"version": 1, "boot": "b",
"own": {"key": 1, "disks": ["/dev/sdb"], "lost": [], "fenced": ""},
"cluster": {"local": 1, "nodes": [{"number": 1, "name": "n1", "key": 1, "disks": ["naa.5"]}], "quorate": true}}"""


def _output_of(module: ModuleType, read: Callable[[], object]) -> Callable[[bytes], object]:
    """The input is what a program has printed. With a NUL in it, the program has failed."""

    def call(data: bytes) -> object:
        result = FenceResult(int(b"\0" in data), data.decode("utf-8", "replace"), 0.0)
        with patch.object(module, "execute", lambda *_, **__: result), patch("shutil.which", lambda name, **_: name):
            return read()

    return call


def _ocfs2_log(text: str) -> object:
    log, disk = Ocfs2Log(), sample.Disk("sdb", "/dev/sdb")
    lines = [line[:MAX_KERNEL_LINE] for line in text.split("\n")]
    for line in lines:
        log.read(line)
    return log.aborted({"8:16": disk}), log.filesystem("8:16", disk), log.take_replays(), kernel_errors_of(7, lines)


def _kernel_files(text: str) -> object:
    """Take a sample of a kernel whose files are the parts of the text, separated by "|"."""
    files = dict(
        zip(("recover_status", "recover_nodeid", "addr_list", "tcp_port", "tcp"), text.split("|"), strict=False)
    )
    reader = KernelReader(Path("/nonexistent"))
    reader._text = lambda path: {"protocol": "0", **files}.get(path.rpartition("/")[2], "")
    with patch.object(Path, "iterdir", lambda _: map(Path, "12")):
        return reader.read(["F"], {})


def _baselines(path: Path) -> object:
    baselines = PacemakerMethod(Fencing(), FenceContext(run_dir=path.parent))._baselines()
    return has_ended(baselines.get("n2"), "boot", pacemaker.History())


def _key_position() -> object:
    return keys.Keys(SimpleNamespace(option=lambda _: ""), "prod", 1)._position("n2")


def _cib_file(text: str) -> object:
    with patch.object(stacks, "_text", lambda _: text):
        return [*stacks._pacemaker(Path("/"))]


_TROUBLE: Final = (DeviceError,)
SYSTEM_PARSERS: Final = {
    "sbd dump": Parser(_output_of(sbd, lambda: sbd.Sbd().header("/dev/sdb")), [SBD_DUMP], _TROUBLE),
    "sbd list": Parser(
        _output_of(sbd, lambda: sbd.Sbd().slots("/dev/sdb")), [b"0\tn1\tclear\n1\tn2\toff\tn1\n"], _TROUBLE
    ),
    "sbd settings": Parser(
        as_text(lambda text: with_settings(text, {"SBD_DEVICE": "/dev/sdb", "SBD_OPTS": "-n n1"})),
        [b'# sbd\nSBD_DEVICE="/dev/sda"\nSBD_OPTS="-v -n old"\n'],
        (Failure,),
    ),
    "shell settings": Parser(as_text(system_files.shell_values), [b'export A="a b" # c\nB=\\\n1; unset A\n']),
    "multipath.conf": Parser(
        as_text(lambda text: [each.key for each in multipath.key_settings(text)]),
        [b'multipaths {\n multipath {\n wwid "36"\n reservation_key 0x7 # mine\n }\n}\n'],
    ),
    "stonith_admin": Parser(
        _output_of(pacemaker, lambda: (pacemaker.history(1), pacemaker.devices_for("n2", 1))), [FENCE_HISTORY], _TROUBLE
    ),
    "cibadmin": Parser(_output_of(pacemaker, lambda: pacemaker.fence_setup(1)), [CIB], _TROUBLE),
    "cib.xml": Parser(lambda data: _cib_file(data.decode("utf-8", "replace")), [CIB]),
    "pacemaker baselines": Parser(in_file(_baselines, BASELINES), [b'{"n2": ["boot", ["a", "b"], true]}']),
    "vgs": Parser(
        _output_of(outstanding, lambda: topology.shared_volumes(["vgs"], 1)), [b"  wz--ns:vg:/dev/sdb\n"], _TROUBLE
    ),
    "corosync-cmapctl": Parser(_output_of(keys, _key_position), [b"nodelist.node.1.name (str) = n2\n"], _TROUBLE),
    "reservations record": Parser(in_file(lambda path: record.load(path.parent), record.FILE), [RESERVATIONS]),
    "kmsg": Parser(lambda data: real._text(b"6,1,2,-;" + data), [b"dlm: caf\\xc3\\xa9: joining\n SUBSYSTEM=dlm\n"]),
    "ocfs2 log": Parser(as_text(_ocfs2_log), [OCFS2_LOG]),
    "uevents": Parser(
        lambda data: (real._event(data), sample.parse_replay_uevent(data)),
        [
            b"offline@/kernel/dlm/F\0SUBSYSTEM=dlm\0RELEASE_RECOVER=1\0",
            b"change@/fs/gfs2/prod:a\0SUBSYSTEM=gfs2\0JID=1\0RECOVERY=Done\0LOCKTABLE=prod:a\0",
        ],
    ),
    "kernel files": Parser(as_text(_kernel_files), [b"4f\n|2\n|AF_INET\t10.9.0.2\n|7777\n|" + TCP_TABLE]),
    "dlm waits": Parser(
        lambda data: list(Table("vm", 1, (2,)).waits(data, 99.0)),
        [b"\nrsb 1f 2 0 0 0 0 0 24 str        2            1234\nlkb 1 2 3 77 0 4 0 3 0 5 -1 0 0 1 7000 0\n"],
    ),
    "dlm locks": Parser(
        lambda data: counted_on(LockCount(0, 0), data.split(b"\n")), [b"lkb 1 2 3 77 0 0 10000 2 5 -1 0 0 0 0 0 0\n"]
    ),
}
