"""What the links driver keeps in `Local.driver_state`."""

from typing import Final

from ocfs2_controld.core.filesystem import Local, Service
from protocol.frozen import EMPTY, FrozenMap, frozen, replace


@frozen
class MountState:
    """The clients, references and device of one filesystem.

    Attributes:
        connection: the client whose MOUNT is being served (JOINING to MOUNTING, MOUNTING_AGAIN), while connected.
        waiting: a client whose MOUNT waits for our leave.
        service: the service of the client that is being served.
        services: the references to it, by service name.
        gone: it appeared in the mount table after MOUNT was answered, or since the last UNMOUNT, and has disappeared.
        device: the device's identity, for comparison; empty when unknown.
        cluster: the volume's cluster, as named by a client before corosync had reported ours.
        deadline: when the waiting MOUNT times out.
        check_at: when to check again whether the device is free; None while a check is running.
        busy: what used the device at the last check; during a withdrawal, the answer for the client.
    """

    connection: int | None = None
    waiting: int | None = None
    service: str = ""
    services: FrozenMap[str, Service] = EMPTY
    gone: bool = False
    device: str = ""
    cluster: str = ""
    deadline: float | None = None
    check_at: float | None = None
    busy: str = ""


_INITIAL: Final = MountState()


def mount_state(local: Local) -> MountState:
    """The driver's part of a filesystem."""
    return local.driver_state if isinstance(local.driver_state, MountState) else _INITIAL


def update(local: Local, **changes: object) -> None:
    """Change fields of the driver's part of a writable filesystem."""
    local.driver_state = replace(mount_state(local), **changes)  # type: ignore[arg-type]  # fields of MountState
