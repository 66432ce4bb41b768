"""A case without a transcript: the engine's model never loses one node and gains another in the same ring."""

from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.group.reconcile import reconcile
from protocol.frozen import replace
from tests.transcripts.cluster_commands import Interpreter


def test_table_of_a_node_that_answered_wins_over_that_of_a_partitioned_one():
    scenario = Interpreter()
    for line in ("set driver dlm", "running 3", "cut n1 | n2 n3", "hold n2 ocfs2.channel", "join n3 F"):
        scenario.command(line)
    while not scenario.cluster.nodes[3].mounts.get("F"):
        scenario.command("step n2 ocfs2.channel")
    apart, answered, mounter = (scenario.cluster.nodes[number].ocfs2 for number in (1, 2, 3))
    statements = [replace(it.channel.statements[it.member], table=it.table) for it in (apart, answered)]
    view = replace(answered.view, members=(apart.member, answered.member))
    assert mounter.me in needs_fence(reconcile(view, statements, DLM.rules).table)
