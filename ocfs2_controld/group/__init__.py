"""Mount groups: membership, state exchange, and STOP and START recovery.

docs/design.md describes the protocol. These rules are easy to miss:

- START names are unique across the whole table. Otherwise old answers could count for a group that was created again.
- A table that lacks a group is dated by its newest START. It has either dropped the group or missed a later START.
- A joining node takes node locks too, for all members and itself, before STOP.
- An address is fixed while mounted. From the STOP of its join until it has left, a node keeps the address at which the
  others know it, whatever a reload says.
- A joining node is not reset. It has nothing mounted, so it drops its references and asks again.
"""
