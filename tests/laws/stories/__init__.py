"""Stories for the judges: each law has some that break it, and there are some that keep all."""

from tests.laws.stories import clients, kept, life, lockspaces, ordering, recovery, safety
from tests.laws.stories.cluster import Story, Telling

KEEPS = (*kept.KEEPS, *lockspaces.KEEPS)
BREAKS: dict[int, tuple[Telling, ...]] = {
    **ordering.BREAKS,
    **recovery.BREAKS,
    **safety.BREAKS,
    **clients.BREAKS,
    **life.BREAKS,
}
"""By law: stories that break it."""
BREAKS |= {law: (*BREAKS.get(law, ()), *stories) for law, stories in lockspaces.BREAKS.items()}

__all__ = ["BREAKS", "KEEPS", "Story", "Telling"]
