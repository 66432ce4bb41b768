"""`ocfs2_ctl history`.

command.py       the subcommand
logs.py          reads the logs
outages.py       finds the outages in one node's log
endings.py       finds there why that node went down
incidents.py     merges those of all nodes into failures
text.py, svg.py  show them
"""
