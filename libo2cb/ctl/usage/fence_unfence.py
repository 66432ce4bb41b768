"""Restore this node's access to the storage after a reboot.

Applies to fence devices that cut a node off from the storage instead of
powering it off. Refused while a volume is in use on this node.

With reservations ocfs2_controld does this by itself. Run it only when
status asks for it: after the storage has lost its keys (also under mounts), or
to confirm that an absent node whose key is still registered is powered off.
"""

from typing import Final

EXAMPLES: Final = "ocfs2_ctl fence unfence"
