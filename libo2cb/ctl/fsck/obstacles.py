"""Decides whether a volume may be checked now. Pure."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from libo2cb.human import listed
from libo2cb.kernel.tasks.keepers import Keeper
from libo2cb.status.lockspaces import owner
from libo2cb.status.schema import Group, Ocfs2Report
from protocol.damage import Answer


def of_the_cluster(report: Ocfs2Report, lockspace: str) -> Iterator[str]:
    """Why a node may be writing to the volume unseen, each with its remedy."""
    engine = report.engine
    if not (engine.up and engine.quorate):
        missing = [node.name for node in engine.nodelist if node.number not in {*engine.members, report.local}]
        yield f"there is no quorum, and {listed(missing or ['others'])} may be writing: see ocfs2_ctl status"
        return
    lost = (*report.unfenced, *(it for group in _possible_groups(report, lockspace) for it in group.lost))
    if unfenced := sorted({it.name for it in lost if not it.fenced}):
        yield f"{listed(unfenced)} may be writing unseen: bring each back, or have it fenced (see ocfs2_ctl status)"


def of_the_nodes(
    report: Ocfs2Report,
    lockspace: str,
    answers: Mapping[int, Answer] | None,
    may_mean: Callable[[str], bool],
    keepers: Callable[[], Sequence[Keeper]] = tuple,
) -> Iterator[str]:
    """An obstacle that names the members that use the volume, are about to mount it, or have not answered.

    Args:
        answers: None if the daemons of this setup cannot be asked.
        may_mean: whether a source in another node's fstab may be this volume.
        keepers: finds what keeps it on this node in spite of `systemctl stop`.
    """
    names = {node.number: node.name for node in report.engine.nodelist}

    def named(numbers: Iterable[int]) -> str:
        return listed([names.get(number, f"nodeid {number}") for number in sorted(numbers)])

    groups, said = [group for group in report.groups if group.fs == lockspace], (answers or {}).values()
    users = {it.number for group in groups for it in group.members} | {it.node for it in said if it.mounted}
    trying = {it.number for group in groups for it in group.queue}
    trying |= {it.node for it in said if it.trying or any(map(may_mean, it.unknown_sources))}
    do = "run `systemctl stop` with its mount point there"
    kept = keepers() if report.local in users else ()
    yield from (f"{keeper.what}: {keeper.do}" for keeper in kept)
    if others := users - {report.local} if kept else users:
        then = "if it is stopped there already, ocfs2_ctl status there names what keeps it"
        yield f"it is in use on {named(others)}: {do}, or wait for a check that runs there; {then}"
    if trying - users:
        yield f"a mount is still being tried on {named(trying - users)}: {do}"
    if answers is not None and (silent := set(report.engine.members) - answers.keys() - users):
        yield f"ocfs2_controld on {named(silent)} does not say whether it is in use: start or update it there"


def _possible_groups(report: Ocfs2Report, lockspace: str) -> list[Group]:
    """The groups that may be this volume's. A mount of GFS2 can choose any name with locktable=."""
    return [it for it in report.groups if it.fs == lockspace or owner(it.fs) == owner(lockspace) == "unknown"]
