"""Status has one block for each cause, however many volumes it affects."""

import pytest

from libo2cb.status import screens
from libo2cb.status.causes import causes
from libo2cb.status.facts import Facts, NoAnswer
from libo2cb.status.schema import JournalReplay, KernelProblem, ListedNode, Wait
from libo2cb.status.verdict import exit_code, findings
from tests.support.reports import mentions
from tests.unit import samples


def volumes(count, like):
    return tuple(like.model_copy(update={"fs": f"{n:02X}" * 16, "label": f"vol{n}"}) for n in range(count))


def failed_node(count):
    facts = samples.dead()
    groups = volumes(count, facts.groups[0])
    nodes = (*facts.nodes[:2], facts.nodes[2].model_copy(update={"links": tuple(group.fs for group in groups)}))
    ocfs2 = facts.ocfs2.model_copy(update={"groups": (*groups, samples.backup()), "waits": ()})
    return Facts(facts.o2cb.model_copy(update={"nodes": nodes, "notes": ("a note",)}), ocfs2)


def stalled_storage(count):
    groups = volumes(count, samples.vm())
    problems = tuple(
        KernelProblem(
            kind="disk_stalled",
            node="n2",
            lockspaces=(group.fs,),
            seconds=9,
            what=f"{group.label}: disk I/O has stalled on n2",
            summary="disk I/O has stalled on n2",
            why=f"a write on /dev/mapper/{group.label} does not complete",
            do="repair the path",
            needs_operator=True,
        )
        for group in groups
    )
    return Facts(samples.o2cb(), samples.ocfs2(groups=groups, kernel_problems=problems))


def replays(count):
    groups = volumes(count, samples.vm())
    running = tuple(JournalReplay(lockspace=group.fs, node="n3", done=False, seconds=2) for group in groups)
    return Facts(samples.o2cb(), samples.ocfs2(groups=groups, journal_replays=running))


def mounts_without_quorum(count):
    fields = {"why": "quorum", "do": "x", "code": "no_quorum", "needs_operator": True, "summary": "the mount waits"}
    waits = tuple(Wait(what=f"MOUNT of vol{n}", seconds=8, volume=f"vol{n}", **fields) for n in range(count))
    return Facts(samples.o2cb(), samples.ocfs2(groups=(), engine=samples.engine(1, 3), waits=waits))


@pytest.mark.parametrize("count", [2, 20])
@pytest.mark.parametrize("situation", [failed_node, stalled_storage, replays, mounts_without_quorum])
def test_one_cause_is_one_block_on_a_short_screen(situation, count):
    facts = situation(count)
    lines = screens.status(facts)
    assert len(lines) <= 15, "\n".join(lines)
    assert len([line for line in lines if line.endswith("]")]) == 1
    assert any(("vol0, vol1:" if count == 2 else "vol0, vol1, vol2 and 17 more:") in line for line in lines)
    assert len(findings(facts)) >= count, "programs get a finding for each volume"
    assert f"vol{count - 1}" in "\n".join(screens.status(facts, details=True))


@pytest.mark.parametrize("internal", ["is queued", "CHANGE 5f3a", "REFS", "to be removed"])
def test_internals_appear_only_on_request(internal):
    assert internal in "\n".join(screens.status(failed_node(2), details=True))
    assert internal not in "\n".join(screens.status(failed_node(2)))


def test_one_of_two_nodes_cannot_distinguish_a_failure_from_a_partition():
    facts = samples.dead()
    two = tuple(ListedNode(name=f"n{n}", number=n, address="-") for n in (1, 3))
    engine = facts.ocfs2.engine.model_copy(update={"members": (1,), "nodelist": two})
    [found] = findings(Facts(ocfs2=facts.ocfs2.model_copy(update={"engine": engine})))
    assert mentions(found, "n3 has failed or is cut off")
    assert mentions(found, "power off only one of the two")


def test_an_unresponsive_o2cb_controld_is_one_cause():
    ocfs2 = samples.ocfs2(ready=False, reason="it cannot be reached", code="o2cb_controld_absent")
    facts = Facts(ocfs2=ocfs2, silent=(NoAnswer("o2cb_controld", "it was killed", "start it"),))
    assert [finding.code for finding in findings(facts)] == ["no_answer", "o2cb_controld_absent"]
    assert [finding.code for finding in causes(facts, findings(facts))] == ["no_answer"]


@pytest.mark.parametrize(("fenced", "code"), [(False, 2), (True, 1)])
def test_a_long_wait_for_the_fence_adds_no_alarm_of_its_own(fenced, code):
    facts = failed_node(20)
    lost = (facts.groups[0].lost[0].model_copy(update={"fenced": fenced}),)
    groups = tuple(g.model_copy(update={"stopped_for": 3600.0, "lost": lost}) for g in facts.groups[:-1])
    nodes = (*facts.nodes[:2], facts.nodes[2].model_copy(update={"queue_seconds": 3600.0}))
    facts = Facts(facts.o2cb.model_copy(update={"nodes": nodes}), facts.ocfs2.model_copy(update={"groups": groups}))
    assert exit_code(findings(facts)) == code
    assert len(causes(facts, findings(facts))) == 1
    assert len(screens.status(facts)) <= 15
