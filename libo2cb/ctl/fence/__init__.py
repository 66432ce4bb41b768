"""The subcommands of `ocfs2_ctl fence`. libo2cb.fence has the methods, and ctl/setup/ plans the setups' changes.

setup_scsi.py, setup_nvme.py, setup_sbd.py
            set a method up
drop.py     stops fencing by a disk
test.py     tests the devices, and fences nobody
now.py      fences a node
ack.py      confirms that a node is off
unfence.py  gives this node its storage back
"""
