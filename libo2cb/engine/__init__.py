"""Membership and ordered messages.

port.py    the two interfaces
corosync/  implements them on corosync
o2cb/      implements them on a classic O2CB cluster
kinds.py   what differs between the engines
votes.py   counts votes
advice.py  warnings and remedies about quorum
"""
