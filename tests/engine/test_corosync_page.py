"""Checks what libo2cb/engine/corosync/README.md says of the four libraries, with one program on n1 of three nodes."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.engine.adapters import no_corosync
from tests.real.corosync.cluster import Cluster

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[2]
PROGRAM = '''\
import select, subprocess
from libo2cb.engine.corosync.errors import CorosyncError
from libo2cb.engine.corosync.cfg import Cfg
from libo2cb.engine.corosync.cmap import Cmap
from libo2cb.engine.corosync.cpg import Cpg
from libo2cb.engine.corosync.quorum import Quorum


def receive(handle, enough):
    """Dispatch until `enough` accepts the events."""
    events = []
    while not enough(events):
        select.select([handle], [], [])
        events += handle.take(100)
    return events


def kinds(events):
    return [type(event).__name__ for event in events]

cmap = Cmap.open()
keys = cmap.read("nodelist.")
for key in sorted(keys):
    if ".node.0." in key or "local" in key:
        print(key, "=", repr(keys[key]))
print(cmap.read("totem.cluster_name"), cmap.read("runtime.votequorum.two_node"))
cfg = Cfg.open()
print("this is node", cfg.local())

quorum = Quorum.open()
quorum.track()
events = receive(quorum, lambda events: len(events) >= 2)
print(kinds(events), "same ring:", events[0].ring == events[1].ring)
print(events[0].members, events[0].joined, events[0].left, events[1].quorate)

cpg = Cpg.open()
cpg.join(b"example")
events = receive(cpg, lambda events: len(events) >= 2)
print(sorted(kinds(events)))
print("sent:", cpg.mcast(b"to all, and to myself"))
(message,) = receive(cpg, lambda events: events)
print(message.sender.node, message.payload)

cfg.kill_node(3, "an example")
gone = receive(quorum, lambda seen: any(2 in e.members and 3 not in e.members for e in seen if hasattr(e, "members")))
print("gone:", {node for event in gone if hasattr(event, "left") for node in event.left})
ring = receive(cpg, lambda events: any(event.nodes == (1, 2) for event in events))
print(set(kinds(ring)))
try:
    cfg.kill_node(3, "it is gone already")
except CorosyncError as error:
    print(error.head())

cfg.track()
asking = subprocess.Popen(["corosync-cfgtool", "-H"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
(asked,) = receive(cfg, lambda events: events)
print(asked)
cfg.reply(allow=False)
output = asking.communicate()[0]
print("Could not shutdown" in output, asking.returncode)
'''
OUTPUT = """\
nodelist.local_node_pos = 0
nodelist.node.0.name = 'n1'
nodelist.node.0.nodeid = 1
nodelist.node.0.ring0_addr = '10.99.0.1'
{'totem.cluster_name': 'demo'} {'runtime.votequorum.two_node': 0}
this is node 1
['NodeList', 'Quorate'] same ring: True
(1, 2, 3) () () True
['Confchg', 'TotemConfchg']
sent: True
1 b'to all, and to myself'
gone: {3}
{'TotemConfchg'}
corosync_cfg_kill_node failed with CS_ERR_NOT_EXIST (12)
Shutdown(flags=0)
True 0
"""


def test_libraries_behave_as_documented() -> None:
    if why := no_corosync():
        pytest.skip(why)
    with Cluster.up(3) as cluster:
        done = subprocess.run(
            [*cluster.prefix(1), sys.executable, "-W", "ignore::ResourceWarning", "-"],
            input=PROGRAM,
            capture_output=True,
            text=True,
            timeout=120,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            check=False,
        )
    assert done.stderr == ""
    assert done.stdout == OUTPUT
