"""Makes the lock manager follow this node's lockspaces and their members. No I/O."""

import errno
from collections.abc import Mapping

from ocfs2_controld.plugins.plocks.manager import LockManager
from ocfs2_controld.plugins.plocks.records import Steps
from protocol.plocks import LAST_BYTE


def set_groups(manager: LockManager, peers: Mapping[int, tuple[int, ...] | None], now: float) -> Steps:
    """Set this node's lockspaces, each with the other nodes that may hold locks, or None if it is no member."""
    manager.groups_known = True
    yield from manager.close_lanes(now)
    for fsid in manager.volumes.keys() - peers.keys():
        yield from _remove_volume(manager, fsid, now)
    for fsid, nodes in peers.items():
        volume = manager.volume(fsid)
        if nodes == volume.peers.nodes:
            continue
        gone = set(volume.peers.nodes or ()) - set(nodes or ())
        were_unknown = volume.peers.nodes is None
        yield from volume.peers.set_members(nodes, volume.files)
        for file in volume.files.values() if gone else ():
            # While A is no member, B locks without asking it: B's promises are void when A comes back.
            for node in gone:
                file.rights.pop(node, None)
            yield
        for file in tuple(volume.contended.values()):
            for request in tuple(file.queue.local if were_unknown else file.queue.asking):
                for node in gone:
                    file.withdraw(request, node)
                if not file.queue.is_follower(request):
                    file.queue.schedule(request)
                yield
            yield from manager.run_queue(volume, file, now)


def _remove_volume(manager: LockManager, fsid: int, now: float) -> Steps:
    """Drop the locks of an unmounted volume. The closes that are still to come will find nothing."""
    volume = manager.volumes[fsid]
    for file in volume.files.values():
        for request in tuple(file.queue.local):
            yield from file.finish(request, request.result(-errno.ENOLCK))
            yield
        for owner in tuple(file.locks.owners):
            file.locks.unlock(owner, 0, LAST_BYTE)
            manager.needs_snapshot = True
            yield
        file.relocking = False
        yield from file.queue.released([0, LAST_BYTE + 1], 0, LAST_BYTE, file.locks)
        yield from manager.run_queue(volume, file, now)
    del manager.volumes[fsid]
    manager.table.forget(fsid)
