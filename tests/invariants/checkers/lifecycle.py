"""Invariants 15 to 18, 21 and 22: how daemons start, wait and exit."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from libo2cb.events import Event
from protocol.identity import Life
from tests.invariants.history import O2CB, OCFS2, Client, Engine, Fact, Kernel, Process, Source
from tests.invariants.state import Daemon, Node
from tests.invariants.verdict import Handler, Key, Rule, Violation

_D = Source.DAEMON
At = tuple[str, str]
Resets = dict[Life, tuple[str, int]]
_LARGEST = 254

PATIENCE = 5_000_000_000
"""Nanoseconds that something may wait before the wait must be logged (invariant 17)."""

SLACK = 5_000_000_000
"""Extra nanoseconds for that log line, so that a slow machine does not fail the check."""


class NoQuietExit(Rule):
    """Invariant 15: EXITING lines and observed exits, against the kernel's regions and the mount table.

    A node is in use while a filesystem is mounted or a region exists, whatever a daemon believes. Then neither daemon
    exits, unless it is replaced by command, or never served because its socket name was in use; and a shutdown request
    is vetoed with a reason. Being killed does not count as an exit. Once the cluster has settled, each shutdown request
    and each signal has an answer (simultaneous signals may share one).
    """

    invariant = 15
    title = "no voluntary exit while a group is active"

    def handlers(self) -> Mapping[Key, Handler]:
        self._excused: set[At] = set()
        self._signals: dict[At, tuple[int, str]] = {}
        self._refused: dict[At, tuple[int, str]] = {}
        self._questions: dict[tuple[str, str, int], int] = {}
        return {
            (_D, Event.STARTING): self.starting,
            (_D, Process.STARTED): self.starting,
            (_D, Event.REPLACED): self.excuse,
            (_D, Event.NAME_TAKEN): self.excuse,
            (_D, Process.SIGNALLED): self.signalled,
            (_D, Event.SIGNAL_REFUSED): self.refused,
            (_D, Event.EXITING): self.exiting,
            (_D, Process.ENDED): self.ended,
            (_D, Event.SHUTDOWN_ASKED): self.asked,
            (_D, Event.SHUTDOWN_ANSWERED): self.answered,
        }

    def starting(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.daemon)
        self._excused.discard(at)
        self._signals.pop(at, None)
        self._refused.pop(at, None)
        self._questions = {key: order for key, order in self._questions.items() if key[:2] != at}
        return iter(())

    def excuse(self, fact: Fact) -> Iterator[Violation]:
        self._excused.add((fact.node or "", fact.daemon))
        return iter(())

    def signalled(self, fact: Fact) -> Iterator[Violation]:
        self._signals[fact.node or "", fact.daemon] = (fact.order, fact.text("signal"))
        return iter(())

    def refused(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.daemon)
        self._signals.pop(at, None)
        self._refused[at] = (fact.order, fact.text("signal"))
        if not fact.text("cause"):
            yield self.violation(
                f"{fact.daemon} on {fact.node} refuses {fact.text('signal')} and does not say why", fact.order
            )

    def exiting(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.daemon)
        signal = self._signals.pop(at, None)
        refused = self._refused.get(at)
        if at in self._excused:
            return
        node = self.cluster.node(at[0])
        if node.in_use:
            yield self.violation(f"{at[1]} exits on {at[0]} ({fact.text('cause')}) while {_uses(node)}", fact.order)
        elif (
            refused
            and self.cluster.signals_recorded
            and signal is None
            and refused[1]
            and refused[1] in fact.text("cause")
        ):
            yield self.violation(
                f"{at[1]} on {at[0]} exits by {refused[1]}, which it had refused", refused[0], fact.order
            )

    def ended(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.daemon)
        node = self.cluster.node(at[0])
        if node.in_use and at not in self._excused:
            yield self.violation(
                f"{at[1]} ends on {at[0]} with code {fact.number('code')} while {_uses(node)}", fact.order
            )
        yield from self.starting(fact)

    def asked(self, fact: Fact) -> Iterator[Violation]:
        self._questions[fact.node or "", fact.daemon, fact.number("question")] = fact.order
        return iter(())

    def answered(self, fact: Fact) -> Iterator[Violation]:
        asked = self._questions.pop((fact.node or "", fact.daemon, fact.number("question")), -1)
        node = self.cluster.node(fact.node or "")
        if fact.flag("allow"):
            if node.in_use:
                yield self.violation(f"{fact.daemon} lets {node.name} shut down while {_uses(node)}", asked, fact.order)
        elif not fact.text("cause"):
            yield self.violation(
                f"{fact.daemon} on {node.name} forbids the shutdown and does not say why", asked, fact.order
            )

    def at_rest(self) -> Iterator[Violation]:
        for (name, daemon), (order, signal) in self._signals.items():
            if _serves(self.cluster.node(name), daemon):
                yield self.violation(f"at rest {signal} to {daemon} on {name} has no answer", order)
        for (name, daemon, question), order in self._questions.items():
            if _serves(self.cluster.node(name), daemon):
                yield self.violation(f"at rest shutdown question {question} to {daemon} on {name} has no answer", order)


class ReadinessIsTruth(Rule):
    """Invariant 16: READY of o2cb_controld, against the kernel's tree and the membership that this run has read.

    With the classic driver, the configuration takes the place of the membership.

    A difference is allowed if this run has already reported it (CHANGE_QUEUED, NODE_REFUSED, NODE_UNFIT). Addresses
    come from NODE_WANTED, where it has them. The process tests check READY of ocfs2_controld, and that the service
    manager receives it.
    """

    invariant = 16
    title = "readiness is truth"

    def handlers(self) -> Mapping[Key, Handler]:
        return {(_D, Event.READY): self.ready}

    def ready(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon != O2CB:
            return
        node = self.cluster.node(fact.node or "")
        daemon = node.daemons.get(O2CB, Daemon(fact.order))
        reported = daemon.membership
        if reported is None:
            yield self.violation(f"{O2CB} on {node.name} is ready before it knows any membership", fact.order)
            return
        named = daemon.queued | daemon.unfit
        standing = {d.number: d for d in node.tree.values() if d.complete}
        known = node.configured if daemon.classic else reported.members
        wanted = {n for n in known if 1 <= n <= _LARGEST or n in daemon.wanted}  # the DLM takes larger ones
        ready = f"{O2CB} on {node.name} is ready"
        own = standing.get(node.number)
        if node.number and (own is None or not own.local) and node.number not in daemon.queued:
            yield self.violation(f"{ready}, and its own node entry is not complete", reported.order, fact.order)
        for number in sorted(wanted ^ set(standing)):
            if number not in named and number != node.number:
                what = "has no entry" if number in wanted else "has an entry but is not a member"
                yield self.violation(
                    f"{ready}: node number {number} {what}, and no queue names it", reported.order, fact.order
                )
        for number in sorted(wanted & set(standing) - named):
            address = daemon.wanted.get(number, "")
            if address not in ("", standing[number].address):
                yield self.violation(
                    f"{ready}: node number {number} has an entry at {standing[number].address}, wanted at {address}",
                    reported.order,
                    fact.order,
                )


@dataclass(slots=True)
class _Wait:
    order: int
    mono: int
    named: bool = False


class LongWaitsAreLogged(Rule):
    """Invariant 17, if times are recorded: a wait longer than PATIENCE plus SLACK is logged as WAITING.

    The waits are an unanswered MOUNT, a queued node change and a stopped group. A daemon is exempt if it was killed or
    its node was paused meanwhile. Each WAITING says what waits, and why. That status agrees and that the text is
    helpful is checked by the expected-output files and by review.

    With the dlm driver a member's entry is recreated only when something needs that, so its queued change is no wait.
    """

    invariant = 17
    title = "anything stuck says why"

    _begins: Mapping[str, str] = {
        Event.MOUNT_ASKED: "MOUNT",
        Event.CHANGE_QUEUED: "change of node",
        Event.GROUP_STOPPED: "stopped group",
    }
    _ends: Mapping[str, str] = {
        Event.MOUNT_ANSWERED: "MOUNT",
        Event.CLIENT_LOST: "MOUNT",
        Event.NODE_MADE: "change of node",
        Event.NODE_REMOVED: "change of node",
        Event.CHANGE_CANCELLED: "change of node",
        Event.GROUP_STARTED: "stopped group",
        Event.REGION_REMOVED: "stopped group",
        Event.LEFT: "stopped group",
        Event.JOIN_UNDONE: "stopped group",
    }

    def handlers(self) -> Mapping[Key, Handler]:
        self._waits: dict[tuple[str, str], dict[tuple[str, str], _Wait]] = {}
        self._now = 0
        self._logged_leaves: set[At] = set()
        self._unanswered: dict[At, int] = {}
        return {
            (_D, Event.WAITING): self.waiting,
            (_D, Event.GROUP_HELD): self.held,
            (_D, Event.NODE_WANTED): self.wanted,
            (_D, Event.STARTING): self.over,
            (_D, Process.KILLED): self.over,
            (_D, Process.ENDED): self.over,
            (Source.ENGINE, Engine.PAUSED): self.paused,
            (Source.ENGINE, Engine.RESUMED): self.paused,
            (Source.ENGINE, Engine.DIED): self.paused,
            **{(_D, event): self.begin for event in self._begins},
            **{(_D, event): self.end for event in self._ends},
        }

    def _of(self, fact: Fact) -> dict[tuple[str, str], _Wait]:
        self._now = max(self._now, fact.mono or 0)
        return self._waits.setdefault((fact.node or "", fact.daemon), {})

    def begin(self, fact: Fact) -> Iterator[Violation]:
        what = self._begins[fact.kind]
        waits, key = self._of(fact), (what, fact.fs or fact.text("number"))
        if what == "MOUNT" and self._count_mounts(fact, 1) > 1:
            return iter(())  # the daemon logs only the first of the MOUNTs that wait for one volume
        if fact.mono is not None and key not in waits and not self._is_renewal(fact):
            waits[key] = _Wait(fact.order, fact.mono)
            # A group that stops during its MOUNT is part of that wait, and so is a MOUNT behind a leave.
            mount = waits.get(("MOUNT", key[1]))
            behind_leave = what == "MOUNT" and (fact.node, fact.fs) in self._logged_leaves
            waits[key].named = behind_leave or (mount is not None and mount.named)
        return iter(())

    def _count_mounts(self, fact: Fact, change: int) -> int:
        at = (fact.node or "", fact.fs)
        self._unanswered[at] = max(0, self._unanswered.get(at, 0) + change)
        return self._unanswered[at]

    def _is_renewal(self, fact: Fact) -> bool:
        daemon = self.cluster.node(fact.node or "").daemon_up(fact.daemon)
        return daemon is not None and daemon.dlm and fact.number("number") in daemon.wanted

    def wanted(self, fact: Fact) -> Iterator[Violation]:
        if self.cluster.node(fact.node or "").dlm:
            self._of(fact).pop(("change of node", fact.text("number")), None)
        return iter(())

    def end(self, fact: Fact) -> Iterator[Violation]:
        waits, key = self._of(fact), (self._ends[fact.kind], fact.fs or fact.text("number"))
        if key[0] == "MOUNT":
            self._count_mounts(fact, -1)
        if fact.kind in (Event.LEFT, Event.JOIN_UNDONE):
            node = self.cluster.node(fact.node or "")
            if node.life is not None and self.cluster.life(fact.text("life")) != node.life:
                return
            self._logged_leaves.discard((fact.node or "", fact.fs))
        wait = waits.pop(key, None)
        if wait and fact.mono is not None:
            yield from self._check_wait((fact.node or "", fact.daemon), key, wait, fact.mono, fact.order)

    def _check_wait(self, who: At, key: tuple[str, str], wait: _Wait, now: int, order: int) -> Iterator[Violation]:
        if not wait.named and now - wait.mono > PATIENCE + SLACK:
            seconds = (now - wait.mono) / 1e9
            yield self.violation(
                f"{who[1]} on {who[0]}: {key[0]} {key[1]} waited {seconds:.1f} s, and no reason was reported",
                wait.order,
                order,
            )

    def waiting(self, fact: Fact) -> Iterator[Violation]:
        waits = self._of(fact)
        if daemon := self.cluster.node(fact.node or "").daemon_up(fact.daemon):
            # A queued renewal becomes a removal when its node goes, without a further CHANGE_QUEUED.
            for number in daemon.queued - daemon.wanted.keys():
                waits.setdefault(("change of node", str(number)), _Wait(fact.order, self._now))
        for wait in waits.values():
            wait.named = True
        if fact.text("what").startswith("leave of "):
            node = self.cluster.node(fact.node or "")
            self._logged_leaves |= {(node.name, fs) for fs in {*node.groups, *node.regions} - node.mounts.keys()}
        if not fact.text("what") or not fact.text("cause"):
            yield self.violation(f"{fact.daemon} on {fact.node} waits and does not say for what, or why", fact.order)

    def held(self, fact: Fact) -> Iterator[Violation]:
        """This error is the reason: GFS2 stays stopped, because it would skip a journal."""
        if wait := self._of(fact).get(("stopped group", fact.fs)):
            wait.named = True
        return iter(())

    def over(self, fact: Fact) -> Iterator[Violation]:
        self._of(fact).clear()
        if fact.daemon == OCFS2:
            self._logged_leaves = {at for at in self._logged_leaves if at[0] != fact.node}
            self._unanswered = {at: count for at, count in self._unanswered.items() if at[0] != fact.node}
        return iter(())

    def paused(self, fact: Fact) -> Iterator[Violation]:
        """A daemon that stands still can log nothing. The simulation can stop one daemon of a node, and names it."""
        for daemon in (O2CB, OCFS2):
            if fact.text("only") in ("", daemon):
                self._waits.pop((fact.node or "", daemon), None)
        return iter(())

    def at_rest(self) -> Iterator[Violation]:
        for who, waits in self._waits.items():
            if _serves(self.cluster.node(who[0]), who[1]):
                for key, wait in waits.items():
                    yield from self._check_wait(who, key, wait, self._now, -1)


class LeavingIsPossible(Rule):
    """Invariant 18: a requested leave completes, or its delay is reported, with or without quorum.

    Every UNMOUNT is answered. After one that was answered with 0, with nothing mounted and no later MOUNT, the region
    is gone, unless WAITING or DEADLINE was logged since or the engine is down. A daemon that is down or has restarted
    since is exempt: invariant 12 covers its region.
    """

    invariant = 18
    title = "leaving is always possible"

    def handlers(self) -> Mapping[Key, Handler]:
        self._asked: dict[At, int] = {}
        self._leaving: dict[At, int] = {}
        return {
            (_D, Event.UNMOUNT_ASKED): self.asked,
            (_D, Event.UNMOUNT_ANSWERED): self.answered,
            (_D, Event.MOUNT_ASKED): self.stays,
            (_D, Event.WAITING): self.on_log_line,
            (_D, Event.DEADLINE): self.on_log_line,
            (_D, Event.STARTING): self.starting,
            (Source.CLIENT, Client.MOUNTED): self.stays,
        }

    def asked(self, fact: Fact) -> Iterator[Violation]:
        self._asked[fact.node or "", fact.fs] = fact.order
        return iter(())

    def answered(self, fact: Fact) -> Iterator[Violation]:
        at = (fact.node or "", fact.fs)
        self._asked.pop(at, None)
        if not fact.number("code"):
            self._leaving[at] = fact.order
        return iter(())

    def stays(self, fact: Fact) -> Iterator[Violation]:
        self._leaving.pop((fact.node or "", fact.fs), None)
        return iter(())

    def on_log_line(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            self._leaving = {at: order for at, order in self._leaving.items() if at[0] != fact.node}
        return iter(())

    def starting(self, fact: Fact) -> Iterator[Violation]:
        if fact.daemon == OCFS2:
            self._asked = {at: order for at, order in self._asked.items() if at[0] != fact.node}
        return self.on_log_line(fact)

    def at_rest(self) -> Iterator[Violation]:
        for (name, fs), order in self._asked.items():
            if _serves(self.cluster.node(name), OCFS2):
                yield self.violation(f"at rest UNMOUNT of {fs} on {name} has no answer", order)
        for (name, fs), order in self._leaving.items():
            node = self.cluster.node(name)
            daemon = node.daemon_up(OCFS2)
            if daemon and not daemon.engine_down and not node.paused and fs in node.regions and fs not in node.mounts:
                yield self.violation(f"at rest {name} has not left {fs} after its UNMOUNT, and nothing says why", order)


class OwnResetOnly(Rule):
    """Invariant 21: no call that is known to harm fs/dlm; a node resets only itself, and the reset works.

    Checked on the kernel's journal and the engine's history. A reset may be the last journal line of a boot. The
    sandbox's fs/dlm marks the harmful calls. No driver opens /dev/ocfs2_control, so none can send DOWN.
    """

    invariant = 21
    title = "no call crashes the machine; a node resets only itself"

    def handlers(self) -> Mapping[Key, Handler]:
        self._reset: Resets = {}
        return {(Source.KERNEL, Kernel.POWER_OFF): self.power_off, (Source.KERNEL, Kernel.HARM): self.harm}

    def harm(self, fact: Fact) -> Iterator[Violation]:
        yield self.violation(f"on {fact.node} {fact.text('why')}", fact.order - 1, fact.order)

    def power_off(self, fact: Fact) -> Iterator[Violation]:
        node = self.cluster.node(fact.node or "")
        target = fact.text("target") or node.name
        if target != node.name:
            yield self.violation(
                f"{node.name} resets {target}, another sandbox directory: {fact.text('why')}", fact.order
            )
        elif node.life is not None and fact.done:
            self._reset[node.life] = (node.name, fact.order)

    def at_rest(self) -> Iterator[Violation]:
        for life, (name, order) in self._reset.items():
            if not self.cluster.over(life):
                yield self.violation(f"at rest {name} continues in boot {life}, which it has reset", order)


_BLOCKED = re.compile(
    r"loop\b.*\b(blocked|stalled)|\b(blocked|stalled)\b.*\bloop|^Executing <.* took \d", re.IGNORECASE
)
_IMPORTED = re.compile(r"\bimport(ed|s|ing)?\b.*\bafter ready\b", re.IGNORECASE)


class LoopNeverBlocks(Rule):
    """Invariant 22, as far as a log shows it: the event loop never blocks, and a ready daemon imports nothing.

    Warnings from asyncio's debug mode ("Executing ... took 0.3 seconds") count. A log line that is not a daemon event
    becomes a SURPRISE with its text as the cause. The process tests check replies while the engine hangs, and
    sys.modules of a ready daemon.
    """

    invariant = 22
    title = "the loop never blocks"

    def handlers(self) -> Mapping[Key, Handler]:
        return {(_D, Event.SURPRISE): self.on_log_line, (_D, Event.WAITING): self.on_log_line}

    def on_log_line(self, fact: Fact) -> Iterator[Violation]:
        for field in ("cause", "state", "what"):
            text = fact.text(field)
            if _BLOCKED.search(text) or _IMPORTED.search(text):
                yield self.violation(f"{fact.daemon} on {fact.node}: {text}", fact.order)
                return


def _serves(node: Node, daemon: str) -> bool:
    return not node.dead and not node.paused and node.daemon_up(daemon) is not None


def _uses(node: Node) -> str:
    mounted = [f"{fs} is mounted" for fs in sorted(node.mounts)]
    return ", ".join(mounted + [f"region {fs} stands" for fs in sorted(set(node.regions) - set(node.mounts))])


RULES: tuple[type[Rule], ...] = (
    NoQuietExit,
    ReadinessIsTruth,
    LongWaitsAreLogged,
    LeavingIsPossible,
    OwnResetOnly,
    LoopNeverBlocks,
)
