"""Samples of cluster.conf and dlm.conf."""

import re

NODE = "node:\n\tip_port = 7100\n\tip_address = 10.99.0.{1}\n\tnumber = {0}\n\tname = n{1}\n\tcluster = demo\n\n"
CONF = NODE.format(0, 1) + NODE.format(1, 2) + "cluster:\n\tnode_count = 2\n\tname = demo\n"


def parts(printed):
    """Split the output into corosync.conf, controld.toml and the steps."""
    return re.split(r"^### .*\n", printed, flags=re.MULTILINE)[1:]


DLM_CONF = """\
# the shop
post_join_delay=10
port = 21064
protocol=sctp
enable_plock=1
debug_logfile=1
colour=red
device  pdu:1 fence_apc ipaddr=1.1.1.1 login=x password=s3cret action=reboot
connect pdu:1 node=1 port=1
connect pdu:1 node=2 port=2

device  pdu:2 fence_apc ipaddr=5.5.5.5
connect pdu:2 node=1 port=1 passwd=s3cret
connect pdu:2 node=2 port=2

device  san fence_brocade ipaddr=2.2.2.2
connect san node=2 port=12
unfence san

lockspace foo nodir=1
master    foo node=1
"""
