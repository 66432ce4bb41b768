"""What many fence disks cost: this checkout beside Debian's fence_mpath. Prints JSON lines.

Real daemons run on a sandbox of two nodes. The array and its tools are a stand-in (real/fence/slow_array.c), and /dev
and sysfs are made up, in a mount namespace of their own, which needs root. A whole run takes about half an hour.
`programs` is this checkout with the option sg_persist_path, so that it starts a process for each command.

    mount    seconds from the request of a mount to its result, nearly all for the test of the disks
    fence    seconds of a fence call, while the daemon goes on reading the disks
    silent   seconds that are added to that if all paths but one of each disk do not answer
    rest     processor seconds of the daemon and its programs in an idle minute, and `commands` in that minute
"""

import argparse
import ctypes
import json
import os
import stat
import subprocess
import tempfile
import time
from contextlib import suppress
from itertools import count, product
from pathlib import Path
from unittest.mock import patch

from tests.process.lab import O2CB, OCFS2, Lab, NodeSettings, until
from tests.real.fence.agents import script
from tests.real.fence.slow_array import SlowArray
from tests.support.fence_agents import configure

PATHS = 8
PATIENCE = 900.0
_CLONE_NEWNS = 0x20000
_MAJOR = 60
"""Set aside for experiments. Nothing opens these devices."""


def make_devices(root: Path, disks: int) -> None:
    """Give this process and its children /dev/lunN, each a multipath device on /dev/sdNpM."""
    if ctypes.CDLL(None).unshare(_CLONE_NEWNS):
        raise SystemExit("cannot make a mount namespace: run this as root")
    mounts = f"""
        mount --make-rprivate /; mount -t tmpfs none /sys/dev/block; mkdir {root}/dev; mount -t tmpfs none {root}/dev
        cp -a /dev/null /dev/zero /dev/urandom /dev/fd {root}/dev; mount --move {root}/dev /dev
    """
    subprocess.run(("sh", "-ec", mounts), check=True)
    minors = count()

    def device(name: str, attributes: dict[str, str]) -> Path:
        directory, minor = Path("/sys/dev/block/host/session/target/unit/block", name), next(minors)
        for part in ("slaves", "holders", "device", "dm"):
            (directory / part).mkdir(parents=True)
        for attribute, value in {"size": "65536", "diskseq": "1", **attributes}.items():
            (directory / attribute).write_text(value)
        os.mknod(f"/dev/{name}", stat.S_IFBLK, os.makedev(_MAJOR, minor))
        Path(f"/sys/dev/block/{_MAJOR}:{minor}").symlink_to(directory)
        return directory

    for lun in range(disks):
        top = device(f"lun{lun}", {"dm/uuid": f"mpath-3{lun:032}"})
        for path in range(PATHS):
            shown = {"device/wwid": f"naa.{lun:032}", "device/state": "running", "device/scsi_level": "7"}
            leaf = device(f"sd{lun}p{path}", shown)
            (top / "slaves" / leaf.name).symlink_to(leaf)


def _processor_seconds(node) -> float:
    """Of the daemon, the programs that have ended, and the one that stays."""
    ticks, daemon = [], str(node.process(OCFS2).pid)
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            fields = file.read_text().rpartition(")")[2].split()
            ticks += fields[11:15] if daemon in {file.parent.name, fields[1]} else []
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def _until_quiet(array: SlowArray) -> None:
    """Wait for a pause between the daemon's readings, so that none is under way when a measurement begins."""
    before = -1
    while before != (before := len(array.sent())):
        time.sleep(1.5)


def _fence(lab: Lab, array: SlowArray, silent: range) -> float:
    _until_quiet(array)
    earlier = len(lab["n1"].lines(OCFS2, "fence_answered"))
    array.silence(silent)
    lab.power_off("n2")
    (answer,) = until("the fence", lambda: lab["n1"].lines(OCFS2, "fence_answered")[earlier:] or None, PATIENCE, 0.5)
    array.silence(())
    assert (answer["code"], "waiting" in answer["output"]) == (0, False), answer
    assert all(keys == {1} for keys in array.registered())
    return answer["seconds"]


def daemons(array: SlowArray, delay: float, figures: set[str], *, sg_io: bool) -> dict[str, float]:
    """Measure the daemon of n1. n2 has one path to each disk, so that it takes little from the processors."""
    found = {}
    with Lab.up(2, NodeSettings(driver="dlm", join=280.0), daemons=False) as lab:
        (n1, n2), volume = lab.nodes.values(), lab.volume("vm")
        for node, name in ((n1, "/dev/lun{}"), (n2, "/dev/sd{}p0")):
            direct, devices = sg_io and node is n1, ",".join(map(name.format, range(len(array.files))))
            default_program = {"sg_persist_path": "sg_persist"} if direct else {}
            configure(node, array.fencing(node.name, devices=devices, **default_program))
            with patch.dict(os.environ, array.sg_io if direct else {}):
                for daemon in (O2CB, OCFS2):
                    node.start(daemon)
        n1.ready(), n2.ready()
        n2.mount(volume, "/vm")
        until("n1 has registered", lambda: len(n1.lines(OCFS2, "reservation")) == len(array.files), PATIENCE, 0.5)
        _until_quiet(array)
        array.delay(delay)
        n1.mount(volume, "/vm")
        asked, answered = (n1.event(OCFS2, it)["mono"] for it in ("mount_asked", "mount_result"))
        found["mount"] = (answered - asked) / 1e9
        if "rest" in figures:
            _until_quiet(array)
            used, sent = _processor_seconds(n1), len(array.sent())
            time.sleep(60)
            found |= {"rest": _processor_seconds(n1) - used, "commands": len(array.sent()) - sent}
        found["fence"] = _fence(lab, array, range(0))
        if "silent" in figures:
            lab.power_on("n2")
            n2.ready()
            n2.mount(volume, "/vm")
            found["silent"] = _fence(lab, array, range(PATHS - 1)) - found["fence"]
    return found


def agent(array: SlowArray, delay: float) -> dict[str, float]:
    """Measure a fence by the agent. mpathpersist reads only one path of each disk, and nothing reads a block."""
    program, disks = array.program("n1"), [f"/dev/lun{lun}" for lun in range(len(array.files))]
    (program.parent / "mpath.devices").write_text("".join(f"{disk}\t1\n" for disk in disks))
    options = {"action": "off", "plug": 2, "devices": ",".join(disks), "store_path": program.parent}
    given = "".join(f"{name}={value}\n" for name, value in (options | {"mpathpersist_path": array.tool("n1")}).items())
    array.delay(delay)
    began = time.monotonic()
    subprocess.run([program], input=given, text=True, check=True, stdout=subprocess.DEVNULL)
    assert all(keys == {1} for keys in array.registered())
    return {"fence": time.monotonic() - began}


def main() -> None:
    everybody = ["checkout", "programs", "fence_mpath"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--disks", type=int, nargs="+", default=[3, 30])
    parser.add_argument("--milliseconds", type=int, nargs="+", default=[10, 100], help="for each command")
    parser.add_argument("--only", nargs="+", choices=everybody, default=everybody)
    parser.add_argument("--without", nargs="+", choices=("rest", "silent"), default=[], help="leave these figures out")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        runs = [
            (
                who,
                milliseconds,
                SlowArray(Path(tempfile.mkdtemp(dir=root)), disks, 12 if who == "fence_mpath" else None),
            )
            for disks, milliseconds, who in product(options.disks, options.milliseconds, options.only)
        ]
        make_devices(root, max(options.disks))
        os.environ["PATH"] = f"{root}:{os.environ['PATH']}"
        for who, milliseconds, array in runs:
            for program in ("dd", "sg_persist"):
                script(root / program, f'exec {array.tool("n1")} "$@"')
            disks, delay = len(array.files), milliseconds / 1000
            figures = {"rest", "silent"}.difference(options.without)
            if who == "fence_mpath":
                found = agent(array, delay)
            else:
                found = daemons(array, delay, figures, sg_io=who == "checkout")
            rounded = {figure: round(value, 2) for figure, value in found.items()}
            print(json.dumps({"of": who, "disks": disks, "milliseconds": milliseconds, **rounded}), flush=True)


if __name__ == "__main__":
    main()
