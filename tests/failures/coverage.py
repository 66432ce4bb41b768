"""Which rounds a release still needs, and the choice of a series' rounds from that. Pure."""

import random
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from tests.failures.ledger import SeriesRecord
from tests.failures.plan import SITE, Plan
from tests.failures.rounds import ROUNDS, Family
from tests.real.vm.lab.uml import FASTEST

EACH_KIND: Final = 2
LARGE: Final = 5
RUNNING: Final = "with a victim that was still running"
STABLE_KERNEL: Final = "on a stable Debian's kernel"
ON_THE_SITE: Final = "on the busy site"
_VICTIM_RUNS: Final = frozenset({Family.NETWORK, Family.HANG, Family.STORAGE, Family.IN_FLIGHT})


class Quota(NamedTuple):
    """How many rounds of some sort have been played, and how many a release needs."""

    played: int
    wanted: int

    @property
    def met(self) -> bool:
        return self.played >= self.wanted


def played(records: Sequence[SeriesRecord]) -> Counter[str]:
    """How often each kind was played."""
    return Counter(each.name for record in records for each in record.played)


def quotas(records: Sequence[SeriesRecord]) -> dict[str, Quota]:
    """By the words that follow "Rounds"."""
    rounds, kinds = [(record, each) for record in records for each in record.played], played(records)
    return {
        "in all": Quota(len(rounds), 150),
        "of the least played kind": Quota(min(kinds[name] for name, it in ROUNDS.items() if it.weight), EACH_KIND),
        RUNNING: Quota(sum(each.victim_ran for _, each in rounds), 100),
        "with OCFS2": Quota(sum("ocfs2" in record.filesystems for record, _ in rounds), 100),
        "with GFS2": Quota(sum("gfs2" in record.filesystems for record, _ in rounds), 50),
        "on five or more nodes": Quota(sum(record.nodes >= LARGE for record, _ in rounds), 20),
        ON_THE_SITE: Quota(sum(record.method == SITE for record, _ in rounds), 60),
        STABLE_KERNEL: Quota(sum(record.suite != FASTEST for record, _ in rounds), 20),
    }


def least_played_method(records: Sequence[SeriesRecord], allowed: Sequence[str]) -> str:
    """Until its quota is met, the site gets three series for one of each other method."""
    series, lacking = Counter(record.method for record in records), not quotas(records)[ON_THE_SITE].met
    return min(allowed, key=lambda method: series[method] / (3 if method == SITE and lacking else 1))


def choose(
    plan: Plan, count: int, before: Mapping[str, int], only: Sequence[str] = (), *, running_first: bool = False
) -> list[str]:
    """The rounds of a series: the least played kinds first, and by their weights once each has its quota.

    Args:
        before: how often each kind has been played.
        only: choose among these.
        running_first: beyond those quotas, take the kinds whose victim is still running when it is fenced.
    """
    chance = random.Random(f"rounds {plan.seed}")  # noqa: S311 (no secret)
    names = [name for name in only or ROUNDS if ROUNDS[name].fits(plan) and (only or ROUNDS[name].weight)]
    times, chosen = Counter(before), []

    def rank(name: str) -> tuple[float, ...]:
        kind = ROUNDS[name]
        later = running_first and kind.family not in _VICTIM_RUNS
        return min(times[name], EACH_KIND), later, times[name] / (kind.weight or 1), chance.random()

    while names and len(chosen) < count:
        chosen.append(min(names, key=rank))
        times[chosen[-1]] += 1
    return chosen
