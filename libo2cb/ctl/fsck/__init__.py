"""`ocfs2_ctl fsck` and `ocfs2_ctl waive`, which end a finding about a volume.

command.py    `fsck`
waive.py      `waive`
daemons.py    asks the daemons of all nodes about a volume
obstacles.py  who may be using it (pure)
exclusion.py  keeps all nodes from mounting it
notices.py    tells all nodes of a check, and of a repair
passes.py     runs the filesystem's own fsck, and judges the result
"""
