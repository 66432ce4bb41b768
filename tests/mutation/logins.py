"""Mutations that each remove one condition of the login that takes the place of a fence's wait on LIO."""

from tests.mutation.edit import Mutation

SESSIONS = "libo2cb/fence/scsi/sessions.py"
LISTING = "libo2cb/fence/scsi/listing.py"
PLUGIN = "ocfs2_controld/plugins/reservations"

OF_LOGINS = tuple(
    Mutation(f"login-{name}", "invariant 23", *edit)
    for name, *edit in (
        ("1-any-target", SESSIONS, " if listing.obstacle), ", " if False), "),
        ("1-any-vendor", LISTING, '"device/vendor") != "LIO-ORG":', '"device/vendor") == "":'),
        ("1-tcmu", LISTING, '.startswith("TCMU"):', ' == "":'),
        (
            "1-an-old-target",
            LISTING,
            "path, answer = _ask_for_commands(disk, paths)",
            "path, answer = paths[0], Answer(Outcome.DONE)",
        ),
        ("despite-the-option", LISTING, "if disk.agent.option(PLAIN_PREEMPT):", "if False:"),
        ("2-a-member-need-not-announce", SESSIONS, "(node.member or node.number ==", "(node.number =="),
        ("2-an-earlier-daemon-speaks", f"{PLUGIN}/view.py", "if number in silent and", "if False and"),
        ("2-the-list-is-ignored", SESSIONS, " or announced != sorted(listing.ports.get(victim.key, ()))", ""),
        ("2-no-sessions-are-a-proof", SESSIONS, "if not announced or ", "if "),
        ("3-a-member", SESSIONS, "    if victim.member:", "    if False:"),
        ("3-a-clone", SESSIONS, "if node.number != victim.number and any(", "if False and any("),
        ("3-a-boot-from-iscsi", SESSIONS, "if victim.boots_from_iscsi:", "if False:"),
        ("4-a-further-key", SESSIONS, "set(sent) != set(expected) or ", ""),
        (
            "4-an-unconfirmed-preempt",
            SESSIONS,
            "if each.disk not in aborted]",
            "if each.disk not in aborted and each in attempt.removed]",
        ),
        ("5-a-refusal-is-a-success", SESSIONS, "    if error:\n", "    if False:\n"),
        ("5-one-session-is-enough", SESSIONS, "attempt.ended | {step.session}", "step.due"),
        ("5-an-unanswered-one-is-given-up", SESSIONS, "    if unanswered:\n", "    if False:\n"),
        ("5-a-later-call-only-waits", SESSIONS, "attempt.unanswered.union(node.unanswered)", "attempt.unanswered"),
        ("5-members-are-not-told", f"{PLUGIN}/exchange.py", "            self._received(announcement)\n", ""),
        ("5-it-is-forgotten-early", f"{PLUGIN}/held_writes.py", " if node in unfenced})", " if False})"),
    )
)
