"""Mutations that each remove one part of the rule by which a stuck node is fenced."""

from tests.mutation.edit import Mutation

FENCE = "ocfs2_controld/fence/stuck.py"
MACHINE = "ocfs2_controld/plugins/stuck/machine.py"
PATHS = "ocfs2_controld/plugins/stuck/paths.py"
RULE = "ocfs2_controld/plugins/stuck/rule.py"

OF_STUCK_NODES = tuple(
    Mutation(f"stuck-{name}", "invariant 26", *edit)
    for name, *edit in (
        ("fence-costs-quorum", RULE, "            self._require_quorum()\n", ""),
        ("time-counts-from-the-fault", RULE, "Span(max(span.since", "Span(min(span.since"),
        ("old-reads-count", RULE, "min(span.until for", "max(span.until for"),
        ("a-moment-of-jam-is-enough", RULE, "_overlap([*spans, jam])", "_overlap(spans)"),
        ("a-failed-probe-is-a-cut", RULE, " and all(cuts) and self._jams():", " and all(cuts):"),
        ("survivor-has-a-fault", RULE, "if name in evidence.troubled:", "if False:"),
        ("survivors-are-cut", RULE, "if peer in self._evidence[node].unreached:", "if False:"),
        ("fencer-has-a-fault", RULE, " and not evidence.troubled", ""),
        ("hub-is-singled-out", RULE, "if of_network and (alone", "if False and (alone"),
        ("gfs2-recovery-is-interrupted", RULE, "is_gfs2 or not", "not"),
        ("aborted-journal-is-no-fault", PATHS, "if kind is Kind.JOURNAL_ABORTED:", "if False:"),
        ("second-victim-before-the-replay", RULE, "if evidence.replaying or ", "if "),
        ("an-unknown-replay-is-done", RULE, "if evidence.replaying is None:", "if False:"),
        ("full-array-costs-a-node", RULE, "                lockspaces = self._with_space(lockspaces)\n", ""),
        ("discard-is-a-fault", PATHS, "if self.device in details.discarding and not is_gone:", "if False:"),
        ("slow-disk-is-a-fault", PATHS, " or (has_completed and not probe.error)", ""),
        ("full-queue-is-a-lost-disk", PATHS, " and not self._began_with_writes", ""),
        ("late-answers-count", MACHINE, " if evidence.answers == proposed.name", " if evidence"),
        ("node-is-fenced-for-ever", MACHINE, "if last.repeated and", "if False and"),
        ("journal-aborts-at-every-boot", MACHINE, "message.aborted or message.cause", "message.cause"),
        ("fence-during-a-restart", FENCE, "hold.until > now", "False"),
    )
)
