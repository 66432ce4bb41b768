"""What a restarted daemon knows of its predecessor's last START."""

import pytest

from tests.search.mutate import apply_mutations
from tests.transcripts.cluster_commands import Interpreter

ALL_STOP = (
    "set driver dlm; running 3 F n1 n2; hold n1 ocfs2.channel; hold n2 ocfs2.channel; join n3 F;"
    " step n1 ocfs2.channel 1; step n2 ocfs2.channel 1; step n1 ocfs2.channel until stop F;"
    " hold n3 ocfs2.channel; step n2 ocfs2.channel until stop F"
)
ONLY_THE_JOINER_STARTS = (
    "hold n3 ocfs2.membership; engine n1 crash; step n3 ocfs2.channel until start F; release n1 ocfs2.channel;"
    " release n2 ocfs2.channel; release n3 ocfs2.channel; release n3 ocfs2.membership; engine n1 start apart"
)


@pytest.mark.parametrize("restarts", [0, 1, 2])
@pytest.mark.parametrize("removed", [[], ["an-old-table-condemns"]], ids=["whole", "by its counter alone"])
def test_a_joiner_outlasts_the_return_of_a_node_that_has_missed_its_start(monkeypatch, restarts, removed):
    apply_mutations(monkeypatch, removed)
    scene = Interpreter()
    story = (ALL_STOP, ONLY_THE_JOINER_STARTS, *["kill n3 ocfs2; start n3 ocfs2"] * restarts, "heal")
    scene.play(*story)
    assert [line.split()[0] for line in scene.cluster.lines if "resets this node" in line] == ["n1"]
