"""Clients of the daemons.

connection.py  a connection to a daemon, whose uid it checks
report.py      asks for a report, or sends a request
join.py        joins and leaves a mount group
manager.py     node_up and node_down, for cluster managers
"""
