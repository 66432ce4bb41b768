"""Condenses findings for people: one for each cause, however many volumes it affects. Pure.

Programs get the findings as they are, one for each volume.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from libo2cb.human import some
from libo2cb.status.facts import Facts
from libo2cb.status.finding import SEVERITY, Finding, Verdict
from libo2cb.status.reason import ENTRY_PENDING, NODE_CHANGING, NODE_IN_USE, O2CB_ABSENT
from protocol.health import Trait, has_trait

MAX_VARIANTS: Final = 2
"""How many lines a cause may gain from further volumes, such as the names of their disks."""
_CONSEQUENCES: Final = frozenset({NODE_IN_USE, NODE_CHANGING, ENTRY_PENDING})
"""The kernel's node entries wait for a stopped volume's recovery. That is not a separate cause."""
_KEYS: Final = frozenset({"why", "do", "at", "but", "now", "then"})
"""Any other key of a line is a volume's name."""


def causes(facts: Facts, found: Sequence[Finding]) -> list[Finding]:
    """One finding for each cause, worst first."""
    reported = {finding.group for finding in found}
    stopped = any(group.state == "stopped" and group.fs in reported for group in facts.groups)
    told = {finding.code for finding in found if finding.needs_operator} | (_CONSEQUENCES if stopped else set())
    alike: defaultdict[tuple[str, ...], list[Finding]] = defaultdict(list)
    for finding in found:
        follows = finding.verdict is Verdict.CHANGING and finding.code in told
        if finding.volumes or not (follows or (facts.silent and finding.code == O2CB_ABSENT)):
            # In an outage of the array, I/O may have begun to fail on one node while it still waits on another.
            kind = () if has_trait(finding.code, Trait.DISK) else (finding.verdict, finding.code)
            alike[*kind, finding.summary or finding.head].append(finding)
    merged = [_merged(each) for each in alike.values()]
    kept = [finding for finding in merged if not _is_pending_mount(finding)]
    for mounts in filter(_is_pending_mount, merged):
        same = (mounts.code, mounts.needs_operator)
        cause = next((at for at, other in enumerate(kept) if (other.code, other.needs_operator) == same), None)
        if cause is None:
            kept.append(mounts)
        else:
            kept[cause] = kept[cause].plus(("and", f"{some(mounts.volumes)}: {mounts.summary}"))
    return [_with_labels(facts, finding) for finding in sorted(kept, key=lambda each: SEVERITY.index(each.verdict))]


def _is_pending_mount(finding: Finding) -> bool:
    return bool(finding.volumes) and finding.group is None


def _merged(alike: Sequence[Finding]) -> Finding:
    first = alike[0]
    volumes = tuple(dict.fromkeys(name for finding in alike for name in finding.volumes))
    groups = tuple(dict.fromkeys(fs for finding in alike for fs in (finding.group, *finding.other_groups) if fs))
    head = f"{some(volumes)}: {first.summary}" if len(volumes) > 1 else first.head
    lines = [line for line in _by_text(first.lines) if line[0] != "at"]
    others = (line for finding in alike[1:] for line in finding.lines if line[0] in {"why", "do"})
    variants = [line for line in dict.fromkeys(others) if line not in lines]
    for key, text in variants[:MAX_VARIANTS]:
        after = max((at for at, line in enumerate(lines) if line[0] == key), default=len(lines))
        lines.insert(after + 1, (key, text))
    if len(variants) > MAX_VARIANTS:
        lines.append(("and", "more of the same: ocfs2_ctl status --details"))
    return replace(first, head=head, lines=tuple(lines), volumes=volumes, other_groups=groups[1:])


def _by_text(lines: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """The lines, with one for all volumes of which the same is said."""
    keys: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for key, text in lines:
        keys[key if key in _KEYS else "", text].append(key)
    return [(key or some(volumes), text) for (key, text), volumes in keys.items()]


def _with_labels(facts: Facts, finding: Finding) -> Finding:
    """o2cb_controld knows no labels, and names volumes by their UUIDs."""

    def labelled(text: str) -> str:
        return re.sub(r"\b[0-9A-F]{32}\b", lambda uuid: _label(facts, uuid[0]), text)

    return replace(finding, head=labelled(finding.head), lines=tuple((k, labelled(text)) for k, text in finding.lines))


def _label(facts: Facts, fs: str) -> str:
    return facts.fs_name(fs) if facts.group(fs) else fs
