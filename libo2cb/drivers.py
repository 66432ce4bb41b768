"""What the tools and screens need to know of each kernel driver. They read this table instead of comparing names."""

from typing import Final

from protocol.frozen import frozen


@frozen
class DriverTraits:
    """The properties of one value of kernel.driver.

    Attributes:
        daemons: the daemons that it needs, in the order in which they are stopped.
        modules: the kernel modules that it needs.
        stacks: the cluster stacks that a volume may have (`mkfs.ocfs2 --cluster-stack`), the preferred one first.
        lockspaces: mount groups are lockspaces of the kernel's DLM, which other programs can create too.
        stop_freezes: a stopped mount group grants no locks, so I/O and umount wait.
        disk_heartbeat: the kernels detect failures by disk heartbeat, and handle quorum and fencing themselves.
        simulated: it always drives a sandbox directory, never a real kernel.
    """

    daemons: tuple[str, ...] = ("ocfs2_controld", "o2cb_controld")
    modules: tuple[str, ...] = ()
    stacks: tuple[str, ...] = ("cman",)
    lockspaces: bool = False
    stop_freezes: bool = False
    disk_heartbeat: bool = False
    simulated: bool = False

    @property
    def mount_groups(self) -> bool:
        """Whether ocfs2_controld runs, and mounts are members of its groups."""
        return "ocfs2_controld" in self.daemons


TRAITS: Final = {
    "dlm": DriverTraits(
        modules=("dlm", "ocfs2", "ocfs2_stack_user"), stacks=("cman", "pcmk"), lockspaces=True, stop_freezes=True
    ),
    "links": DriverTraits(modules=("ocfs2_nodemanager", "ocfs2")),
    "classic": DriverTraits(
        daemons=("o2cb_controld",),
        modules=("ocfs2_nodemanager", "ocfs2_stack_o2cb", "ocfs2_dlmfs", "ocfs2"),
        stacks=("o2cb",),
        disk_heartbeat=True,
    ),
    "sandbox": DriverTraits(simulated=True),
}
_UNKNOWN: Final = DriverTraits()


def traits(driver: str) -> DriverTraits:
    """Look a driver up by name. A newer daemon may report one that is unknown here; it gets the defaults."""
    return TRAITS.get(driver, _UNKNOWN)
