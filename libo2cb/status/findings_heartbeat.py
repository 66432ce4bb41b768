"""Findings and the table for o2cb's disk heartbeat and time-outs. Pure."""

from collections.abc import Iterator

from libo2cb.human import columns, names
from libo2cb.status.facts import Facts
from libo2cb.status.finding import Finding, finding_for
from libo2cb.status.reason import action
from libo2cb.status.schema_heartbeat import HeartbeatRegion, TimeoutMismatch


def describe(mismatch: TimeoutMismatch) -> tuple[str, str, str]:
    """What differs, why that matters, and what to do."""
    restart = "unmount all volumes, stop a global heartbeat, and restart o2cb_controld"
    if mismatch.node is None:
        return (
            f"o2cb.{mismatch.key} is {mismatch.other} in controld.toml, but {mismatch.value} in the kernel",
            "the kernel accepts no new time-out while a heartbeat runs",
            f"on this node, {restart}",
        )
    effect = "retry connections at different rates"
    if mismatch.key != "reconnect_delay_ms":
        effect = "refuse each other's connections, so they cannot mount the same volume"
    return (
        f"o2cb.{mismatch.key} is {mismatch.other} on {mismatch.node}, but {mismatch.value} on this node",
        f"the two kernels {effect}",
        f"write the same [o2cb] into controld.toml on all nodes; where it changes, {restart}",
    )


def timeout_findings(facts: Facts) -> Iterator[Finding]:
    """A finding for each time-out that differs."""
    if facts.o2cb is None or facts.o2cb.heartbeat is None:
        return
    for mismatch in facts.o2cb.heartbeat.mismatches:
        head, why, do = describe(mismatch)
        yield finding_for(action("timeouts_differ", why, do), head)


def regions(facts: Facts) -> list[str]:
    """A row for each heartbeat region, with the nodes that heartbeat in it."""
    rows = [[region.uuid, region.device, _heartbeating(region)] for region in _regions(facts)]
    return columns([["REGION", "DEVICE", "HEARTBEATING"], *rows]) if rows else []


def users(facts: Facts, uuid: str) -> str:
    """A phrase on who uses a volume of the classic driver. It has no mount group, so it is never called unused."""
    if region := next((each for each in _regions(facts) if each.uuid == uuid), None):
        return f"heartbeating on it: {_heartbeating(region)}"
    return "it has no heartbeat region on this node; to see where it is mounted: mounted.ocfs2 -f"


def _regions(facts: Facts) -> tuple[HeartbeatRegion, ...]:
    return facts.o2cb.heartbeat.regions if facts.o2cb and facts.o2cb.heartbeat else ()


def _heartbeating(region: HeartbeatRegion) -> str:
    if region.nodes is None:
        return "? (is debugfs mounted?)"
    return names([node.name or str(node.number) for node in region.nodes])
