"""`ocfs2_ctl convert`, which usage/convert.py describes."""

import argparse
import asyncio
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from statistics import mode
from typing import Final

from libo2cb.command import common
from libo2cb.config import Config, Engine, Kernel, system_files
from libo2cb.config.reading import read_text
from libo2cb.config.text import plain
from libo2cb.ctl.check.stacks import o2cb_defaults
from libo2cb.ctl.check.stuck import advised_here
from libo2cb.ctl.convert.cluster_conf import MAX_BYTES, OldCluster, parse_cluster_conf
from libo2cb.ctl.convert.dlm import translate
from libo2cb.ctl.convert.dlm_conf import is_dlm_conf, parse_dlm_conf
from libo2cb.ctl.inquiry import ask_engine
from libo2cb.ctl.usage.convert import DEFAULTS
from libo2cb.engine.advice import TWO
from libo2cb.engine.corosync.nodelist import MAX_RING_MEMBERS
from libo2cb.fence.stuck import MAX_SECONDS
from libo2cb.kernel.disks.superblock import relabel_offline_command
from libo2cb.status.check_line import CheckLine

DLM_DEFAULTS: Final = Path("/etc/default/dlm")


def run(options: argparse.Namespace) -> int:
    """Print the translation."""
    return convert(Path(options.file) if options.file else next(filter(Path.exists, DEFAULTS), DEFAULTS[0]))


def convert(path: Path) -> int:
    """Print what replaces the file: for a cluster.conf, the files and steps for each of its clusters. The exit code."""
    text = plain(read_text(path, MAX_BYTES))
    if is_dlm_conf(path, text):
        conf = parse_dlm_conf(text, path)
        names = _node_names() if any(d.nodes for d in conf.devices.values()) else {}
        defaults = system_files.systemd_values(system_files.systemd_assignments(system_files.read(DLM_DEFAULTS)))
        options = defaults.get("DLM_CONTROLD_OPTS")
        common.print_result(translate(conf, names, options.value if options else ""))
        return 0
    clusters = parse_cluster_conf(text, path)
    for cluster in clusters:
        if len(cluster.nodes) > MAX_RING_MEMBERS:
            raise common.Failure(
                f"cluster {cluster.name} has {len(cluster.nodes)} nodes, and corosync supports {MAX_RING_MEMBERS}"
            )
    if len(clusters) > 1:
        common.print_result(
            f"# A machine can be in only one cluster: use the part for {' or '.join(c.name for c in clusters)}.\n"
        )
    common.print_result("\n\n".join(map(_plan, clusters)))
    return 0


def _node_names() -> dict[int, str]:
    """The nodes of the corosync that runs here, if one does. dlm.conf knows them only by id."""
    asked = asyncio.run(ask_engine(Config(engine=Engine(kind="corosync"), kernel=Kernel(driver="dlm"))))
    return {} if isinstance(asked, CheckLine) else {node.number: node.name for node in asked[0].nodes}


def _plan(cluster: OldCluster) -> str:
    numbers = {node.number for node in cluster.nodes}
    # Node 0 wins a tie with o2cb, and the lowest id wins one here: so all move up, where there is room.
    free = next(number for number in count() if number not in numbers)
    ids = {node.number + (node.number < free): node for node in cluster.nodes}
    port = mode(node.port for node in cluster.nodes)
    nodelist = "".join(
        f"    node {{\n        nodeid: {number}\n        name: {it.name}\n        ring0_addr: {it.address}\n    }}\n"
        for number, it in sorted(ids.items())
    )
    two_node = "    two_node: 1\n" if len(ids) == TWO else ""
    addresses = "".join(f"#   for {it.name}:  dlm_addr: {it.address}\n" for it in cluster.nodes)
    remarks = "".join(f"# {remark}\n" for remark in _remarks(cluster, port))
    return f"""\
# Cluster {cluster.name}. Nothing has been changed.
{remarks}# Where corosync runs already, keep its file and key, and use its cluster_name for {cluster.name} below.
# The locks would then move to corosync's first link. To keep them on O2CB's network, add to its node sections:
{addresses}
### /etc/corosync/corosync.conf
totem {{
    version: 2
    cluster_name: {cluster.name}
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
    token_coefficient: 125
}}
quorum {{
    provider: corosync_votequorum
{two_node}}}
nodelist {{
{nodelist}}}
logging {{
    to_syslog: yes
}}

### /etc/ocfs2/controld.toml
[cluster]
name = "{cluster.name}"
port = {port}

[engine]
kind = "corosync"

[kernel]
driver = "dlm"

# A failed node no longer resets itself. Its volumes wait for you, until you set up fencing:
# see `ocfs2_ctl fence setup --help`.
[fencing]
kind = "manual"

# With fencing, a node that alone loses the storage is fenced after this many seconds.
[timeouts]
stuck = {min(MAX_SECONDS, max(_heartbeat_seconds(), advised_here()))}

### Steps
# 1. On all nodes, before step 2 on any:
umount -a -t ocfs2
systemctl disable --now ocfs2 o2cb
# 2. On one node, for each DEVICE that `mounted.ocfs2 -d` lists. The files stay as they are:
{relabel_offline_command("DEVICE", common.STACK, cluster.name)}
# 3. On one node; then copy /etc/corosync/authkey to the others:
corosync-keygen
# 4. On all nodes: write the two files above. Then:
modprobe -a dlm ocfs2 ocfs2_stack_user
systemctl daemon-reload
systemctl restart corosync
systemctl enable --now o2cb_controld ocfs2_controld
# 5. On all nodes, for each volume. This makes its line in /etc/fstab wait for the cluster, mounts it, and checks:
ocfs2_ctl setup volume DEVICE MOUNTPOINT"""


def _heartbeat_seconds() -> int:
    """After how long O2CB resets a node that cannot write its heartbeat."""
    threshold = o2cb_defaults().get("O2CB_HEARTBEAT_THRESHOLD", "")[:9]
    return 2 * ((int(threshold) if threshold.isdecimal() else 31) - 1)


def _remarks(cluster: OldCluster, port: int) -> Iterator[str]:
    if any(node.number == 0 for node in cluster.nodes):
        yield "corosync has no node 0, so the first numbers move up by one. Volumes do not store them."
    if cluster.counted not in {None, len(cluster.nodes)}:
        yield f"node_count is {cluster.counted}, but the file has {len(cluster.nodes)}: check that no node is missing."
    if any(node.port != port for node in cluster.nodes):
        yield f"The nodes have different ports. From now on all use {port}."
    idle = o2cb_defaults().get("O2CB_IDLE_TIMEOUT_MS", "")
    yield (
        f"O2CB waited {idle if idle.isdecimal() else 30000} ms for a silent node, and corosync waits about 3000. If"
        " your network can stall for longer, set totem.token."
    )
    yield (
        f"There is no disk heartbeat any more, which reset a node after {_heartbeat_seconds()} s without its storage."
        " timeouts.stuck replaces it, once fencing is set up."
    )
    if len(cluster.nodes) == TWO:
        yield "With two_node, a cold start needs both nodes."
    if cluster.global_heartbeat:
        yield "Devices that hold nothing but the global heartbeat are no longer needed."
