"""Wrong merges of the tables, which stand for the next mistake in that function. The interlock has to outlast each."""

from ocfs2_controld.group import reconcile_group, views
from protocol.frozen import FrozenMap, replace
from protocol.group import Inside


def forget_failed_nodes(monkeypatch):
    """Each merge loses its failed and its unseen nodes."""
    merge = views.reconcile

    def forgetful(*args):
        outcome = merge(*args)
        used = {fs: g for fs, g in outcome.table.groups.items() if g.members or g.queue}
        groups = FrozenMap({fs: replace(g, lost=()) for fs, g in used.items()})
        return replace(outcome, table=replace(outcome.table, groups=groups, unseen=()))

    monkeypatch.setattr(views, "reconcile", forgetful)


def take_everybody_back(monkeypatch):
    """Whoever reports a mount is a member, also after its fence."""

    def nobody(_g, fs, members, known):
        claims = known.claims.get(fs, {})
        return (), [x for x in sorted(claims) if x not in members and claims[x].inside is Inside.MEMBER]

    monkeypatch.setattr(reconcile_group, "_stale_claims", nobody)
