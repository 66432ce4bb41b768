"""Checks what docs/corosync.md says about the four libraries, with one program on n1 of three nodes."""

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
from libo2cb.engine.corosync.handles import Cfg, Cmap, Cpg, Quorum


def hear(handle, enough):
    """Dispatch until what was heard is enough."""
    heard = []
    while not enough(heard):
        select.select([handle], [], [])
        heard += handle.take(100)
    return heard


def kinds(heard):
    return [type(event).__name__ for event in heard]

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
heard = hear(quorum, lambda heard: len(heard) >= 2)
print(kinds(heard), "same ring:", heard[0].ring == heard[1].ring)
print(heard[0].members, heard[0].joined, heard[0].left, heard[1].quorate)

cpg = Cpg.open()
cpg.join(b"example")
heard = hear(cpg, lambda heard: len(heard) >= 2)
print(sorted(kinds(heard)))
print("sent:", cpg.mcast(b"to all, and to myself"))
(message,) = hear(cpg, lambda heard: heard)
print(message.sender.node, message.payload)

cfg.kill_node(3, "an example")
gone = hear(quorum, lambda heard: any(2 in e.members and 3 not in e.members for e in heard if hasattr(e, "members")))
print("gone:", {node for event in gone if hasattr(event, "left") for node in event.left})
ring = hear(cpg, lambda heard: any(event.nodes == (1, 2) for event in heard))
print(set(kinds(ring)))
try:
    cfg.kill_node(3, "it is gone already")
except CorosyncError as error:
    print(error.head())

cfg.track()
asking = subprocess.Popen(["corosync-cfgtool", "-H"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
(asked,) = hear(cfg, lambda heard: heard)
print(asked)
cfg.reply(allow=False)
said = asking.communicate()[0]
print("Could not shutdown" in said, asking.returncode)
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
