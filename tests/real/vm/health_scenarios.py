"""What status and history say about a real recovery, in which n1 has survived n2."""

import json
import re
import shlex
import subprocess
import sys

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import StockCluster

PHASES = ["detection", "stop", "fence", "node removal", "lock recovery", "journal replay"]
_SYSLOG = r"""
stamp() {
  while IFS= read -r line; do
    now=$EPOCHREALTIME
    TZ=UTC printf '%(%FT%T)T.%sZ %s %s: %s\n' "${now%.*}" "${now#*.}" "$HOSTNAME" "$1" "$line"
  done
}
dmesg --follow-new --notime | stamp kernel &
tail -n 0 -s 0.3 -f /var/log/corosync/corosync.log | stamp corosync
"""


def start_syslog(c: StockCluster, node: int) -> None:
    """From now on, collect the messages of the kernel and corosync as rsyslog would. These guests have no journal."""
    c.begin(node, f"env HOSTNAME=n{node} bash -c {shlex.quote(_SYSLOG)}", "syslog")


def check_replay(c: StockCluster) -> None:
    """The daemon has learned from the kernel's log whose journal was replayed."""
    c.event(1, OCFS2, "journal_replayed", fs=c.disks[0].uuid, name="n2")
    assert re.search(r"vol0.*: the journal of n2 was replayed", c.run(1, "ours ocfs2_ctl status").out)


def check_history(c: StockCluster, node: int) -> None:
    """Give a guest's logs to `ocfs2_ctl history` on the host, where it is quicker."""
    out = c.guests[node].out
    logs = (out / f"{OCFS2}.jsonl", out / "syslog.output")
    c.until("lock recovery is in the syslog", lambda: " done: " in logs[1].read_text())
    command = (sys.executable, "-m", "libo2cb.ctl", "history", "--json", *logs)
    assert_whole_recovery(subprocess.check_output(command, text=True), c.rig.token / 1000)


def assert_whole_recovery(history: str, min_detection: float) -> None:
    """The output of `history --json` has one fence of n2, and every phase of it on n1."""
    [incident] = [it for it in json.loads(history)["incidents"] if it["summary"] == "n2 failed and was fenced"]
    [survivor] = [node for node in incident["nodes"] if node["name"] == "n1"]
    print(*(f"{phase['name']} {phase['seconds']} s" for phase in survivor["phases"]), sep=", ", flush=True)
    assert incident["ended"]
    assert [phase["name"] for phase in survivor["phases"]] == PHASES
    assert survivor["phases"][0]["seconds"] >= min_detection
