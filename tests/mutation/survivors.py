"""Mutations that harm no data, but leave the volumes frozen. simulation/test_survivors.py finds them by seeds alone."""

from tests.mutation.edit import Mutation

OF_SURVIVORS: tuple[Mutation, ...] = (
    Mutation(
        "a-fence-is-never-due",
        "invariant 27",
        "ocfs2_controld/core/fence_time.py",
        "return max(due, _after_delay(state, life, now))",
        "return now + 1e6",
    ),
    Mutation(
        "the-election-ignores-fence-methods",
        "invariant 27",
        "ocfs2_controld/core/state.py",
        "return any(peer.has_method and n not in self.evictions for n, peer in self.present.items())",
        "return False",
    ),
)
