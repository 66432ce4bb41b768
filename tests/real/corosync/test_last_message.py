"""The premise of the rule `joinfence`: a sender can receive its own last message although nobody else does."""

import pytest

from tests.real.corosync.cluster import Settings
from tests.real.corosync.last_message import Cut, measure, report

pytestmark = pytest.mark.process


def cuts_of(transport: str, count: int, seed: int = 1) -> list[Cut]:
    cuts = measure(count, Settings(transport="knet" if transport == "knet" else "udpu"), seed, one_way=True)
    print(report(cuts))
    return cuts


@pytest.mark.long
@pytest.mark.parametrize("transport", [pytest.param("udpu", marks=pytest.mark.apart), "knet"])
def test_nodes_that_stay_together_receive_the_same_messages(transport: str) -> None:
    assert all(cut.agreed for cut in cuts_of(transport, 20))


@pytest.mark.apart
@pytest.mark.parametrize("transport", ["udpu", "knet"])
def test_sender_can_receive_a_message_that_nobody_else_gets(transport: str) -> None:
    """It depends on the moment of the cut, so twenty cuts may not be enough."""
    assert any(cut.alone for seed in range(1, 11) for cut in cuts_of(transport, 20, seed))
