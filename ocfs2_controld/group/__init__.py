"""Mount groups: membership, state exchange, and STOP and START recovery.

docs/internals/design.md describes the protocol. These rules are easy to miss:

- Each START has an id that is unique across all groups. Otherwise a late confirmation could count for a group that was
  removed and created again.
- When tables are merged, one that lacks a group counts as being as recent as its newest START of any group. If it wins,
  the group has ended. If it loses, its sender has missed the group's later START.
- A joining node takes node-entry locks too, for all members and for itself, before the STOP.
- An address is fixed while mounted. From the STOP of its join until it has left, a node keeps the address at which the
  others know it, even if corosync.conf is reloaded with another.
- A node whose join the others have not heard of is not reset. It has nothing mounted, so it removes the members from
  its kernel and asks again.
"""
