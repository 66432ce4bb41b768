"""Times status, metrics, report and the daemon's sample on a node with many locks, and what they cost a writer.

    python -m tests.bench.many_locks [--suite trixie] [--files 50000]

One guest in QEMU, since User-Mode Linux has no debugfs. OCFS2 caches several locks for each file. The writer creates a
file ten times a second, which takes new locks. Beside it, the daemon is asked for its report five times a second.
"""

import argparse
import json
import shlex
import sys

from tests.real.vm.lab.many_files import Roomy, create_command
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock

WATCH = """
import itertools, json, os, subprocess, sys, threading, time
from libo2cb.status.schema import Ocfs2Report
from libo2cb.command import common

config, numbers, longest = common.configuration(None), itertools.count(), {}

def write():
    os.mknod(f"/mnt/0/new/{next(numbers)}")

def ask():
    assert isinstance(common.ask_for(Ocfs2Report, config, 60), Ocfs2Report)

def repeat(name, call, pause):
    while True:
        began = time.monotonic()
        call()
        longest[name] = max(longest.get(name, 0), time.monotonic() - began)
        time.sleep(pause)

os.makedirs("/mnt/0/new")
ask()
for arguments in (("write", write, 0.1), ("answer", ask, 0.2)):
    threading.Thread(target=repeat, args=arguments, daemon=True).start()
for command in sys.argv[1:]:
    longest.clear()
    began = time.monotonic()
    code = subprocess.run(command, shell=True, stdout=subprocess.DEVNULL).returncode
    seconds = time.monotonic() - began
    time.sleep(1)
    print(json.dumps([command, code, seconds, longest["write"], longest["answer"]]), flush=True)
"""
SAMPLE = """
import os, time
from ocfs2_controld.plugins.health.kernel import KernelReader
reader, names, times = KernelReader(), os.listdir("/sys/kernel/dlm"), []
reader.open()
for _ in range(21):
    began = time.monotonic()
    sample = reader.read(names, dict.fromkeys(names, ("/mnt/0",)))
    times.append(time.monotonic() - began)
assert sample.filesystems
print(f"{sorted(times)[10] * 1000:.1f}")
"""
COMMANDS = (
    "sleep 10",
    "ours ocfs2_ctl status",
    "ours ocfs2_ctl metrics",
    "ours ocfs2_ctl report --timeout 280 -o /run/report-$$.tar.gz",
)


def python(text, *arguments):
    return shlex.join((sys.executable, "-c", text, *map(str, arguments)))


def measure(cluster):
    locks = cluster.run(1, "grep -c . /sys/kernel/debug/dlm/*_locks", 900).check().strip()
    print(f"{locks} locks; the daemon's sample takes {cluster.run(1, python(SAMPLE)).check().strip()} ms")
    print(f"{'took':>8} {'longest write':>14} {'longest answer':>15}  exit")
    for line in cluster.run(1, f"{python(WATCH, *COMMANDS)}; rm -r /mnt/0/new", 900).check().splitlines():
        if line.startswith("["):
            command, code, seconds, write, answer = json.loads(line)
            print(f"{seconds:6.1f} s {write:12.2f} s {answer:13.2f} s  {code:4}  {command}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--suite", default="trixie", help="of the kernel; empty for this machine's Debian")
    parser.add_argument("--files", type=int, default=50_000)
    options = parser.parse_args()
    with stock(emulated("debugfs", nodes=1, megabytes=600, token=30_000, suite=options.suite, init=Roomy())) as cluster:
        cluster.run(1, "mountpoint -q /sys/kernel/debug || mount -t debugfs none /sys/kernel/debug").check()
        cluster.mount(1).check()
        measure(cluster)
        cluster.run(1, create_command("/mnt/0/many", options.files), 3000).check()
        measure(cluster)
        cluster.power_off(1)


if __name__ == "__main__":
    main()
