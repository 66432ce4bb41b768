"""What a seed determines: the cluster of a series. Pure."""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

NODES: Final = (2, 3, 5, 8)
SITE: Final = "site"
WAIVED: Final = "waived"
"""The only kind of cluster without the kernel modules. Its programs have the manual's safe settings."""
METHODS: Final = {
    "power": "Power agent",
    "sbd": "sbd, one disk",
    "sbd3": "sbd, three disks",
    "scsi": "fence_scsi",
    "mpath": "fence_mpath, two paths",
    SITE: "Busy site, two paths",
    WAIVED: "Power agent, without the modules",
}
LIAR: Final = "liar"
"""A power agent that reports success and does nothing. It tests the checks, and is never chosen at random."""
FILESYSTEMS: Final = ("ocfs2", "gfs2")
SITE_NODES: Final = 3
"""At most: each keeps a processor half busy."""
ROUNDS: Final = 8
MEGABYTES: Final = 4000
"""Of a volume in a series. Each node that mounts OCFS2 takes a window of up to 256 MiB, and a failure can leak it."""
TOKEN: Final = 3000
"""Milliseconds; corosync's default."""


@dataclass(frozen=True, slots=True)
class Plan:
    """One series.

    Attributes:
        seed: it also chooses the victims of the rounds, and their moments.
        suite: the release of Debian whose User-Mode Linux runs.
        nodes: how many. Two have `two_node`.
        method: of fencing.
        filesystems: one for each volume.
        megabytes: of each. The default is enough for a round or two, and has small journals, which format quickly.
        lvm: the volumes are logical volumes of one shared group.
        paths: to the iSCSI target; 0 if the guests share virtual disks.
        tgt: that target is tgt, and not LIO.
        label: the cluster stack of the OCFS2 volumes.
        agents: the release of Debian whose fence_scsi and fence_mpath run.
        panics: GFS2 keeps errors=panic, which `setup volume` writes with reservations.
        barriers: GFS2 uses them, although `setup volume` has turned them off.
        no_cache: the disks report no volatile cache, like most arrays.
        waives_modules: kernel.safe_writes is false, and no module is loaded.
        unsafe_images: OCFS2 has the layout and options of release 0.3.0, and images have cache=none. It
            shows a loss only if the modules are waived.
        without_hold: the daemons let a node mount GFS2 right after a replay. That tests the checks.
        token: of corosync, in milliseconds.
        fencing: further lines for that table of controld.toml.
        timeouts: the same. A plan that is drawn sets none, and so has what the setups write.
        why_patient: the reason of a test that does.
    """

    seed: int
    suite: str
    nodes: int
    method: str
    filesystems: tuple[str, ...]
    megabytes: int = 1000
    lvm: bool = False
    paths: int = 0
    label: str = "pcmk"
    agents: int = 13
    tgt: bool = False
    panics: bool = False
    barriers: bool = False
    no_cache: bool = False
    waives_modules: bool = False
    unsafe_images: bool = False
    without_hold: bool = False
    token: int = TOKEN
    fencing: str = ""
    timeouts: str = ""
    why_patient: str = ""

    @property
    def reservations(self) -> bool:
        """Whether a fenced node only loses the disks."""
        return self.method in ("scsi", "mpath", SITE)

    @property
    def is_site(self) -> bool:
        """Whether it is the busy site (site.py), where systemd runs the daemons."""
        return self.method == SITE

    @property
    def write_through(self) -> bool:
        """Whether the disks report no cache. With its own answers, the setup creates GFS2 only on such a disk."""
        return self.no_cache or "gfs2" in self.filesystems

    @property
    def resets_in_an_outage(self) -> bool:
        """Whether the array reports a volatile cache. The setups' own answer is that it does not survive a crash."""
        return bool(self.paths) and not self.write_through

    @property
    def two_links(self) -> bool:
        """Half of the series that do not need their further cards for iSCSI have a second switch."""
        return not self.paths and self.seed % 2 == 1

    @property
    def sbd_disks(self) -> int:
        """How many."""
        return {"sbd": 1, "sbd3": 3}.get(self.method, 0)

    @property
    def spare(self) -> int:
        """How many nodes may fail before quorum is lost."""
        return (self.nodes - 1) // 2 or 1

    @property
    def detection(self) -> float:
        """Seconds until corosync has given up on a node: the token's time and that for consensus."""
        return 2.2 * self.token / 1000

    def __str__(self) -> str:
        where = (" on LVM" if self.lvm else "") + (" over iSCSI" if self.paths else "")
        return f"{self.nodes} nodes, {self.method}, {'+'.join(self.filesystems)}{where}"


def draw(seed: int, suite: str, nodes: Sequence[int] = NODES, methods: Sequence[str] = tuple(METHODS)) -> Plan:
    """Consecutive seeds take the sizes and the methods in turn, so any 28 cover all pairs of them."""
    chance = random.Random(seed)  # noqa: S311 (no secret)
    method = methods[seed % len(methods)]
    size = nodes[seed // len(methods) % len(nodes)]
    if method == SITE:
        return Plan(seed, suite, min(size, SITE_NODES), method, ("ocfs2",), MEGABYTES, paths=2)
    paths = chance.choice((0, 1))
    filesystems = tuple(chance.choices(FILESYSTEMS, weights=(3, 2), k=chance.choice((1, 1, 1, 2))))
    return Plan(
        seed,
        suite,
        size,
        method,
        filesystems,
        megabytes=MEGABYTES,
        lvm=chance.random() < 0.3,
        paths={"scsi": 1, "mpath": 2}.get(method, paths),
        label=chance.choice(("pcmk", "cman")),
        agents=chance.choice((12, 13)),
        panics=method in ("scsi", "mpath"),
        no_cache=chance.random() < 0.5,
        waives_modules=method == WAIVED,
    )
