from libo2cb.engine.port import Configured
from tests.unit.node_scenarios import ALL, a_dead_node_is_linked, with_node


def test_a_wait_keeps_its_age_when_a_removal_becomes_a_change_of_address():
    node = a_dead_node_is_linked()
    [removal] = node.state.waits.items()
    node.after(4.0)
    node.feed(Configured(with_node(3, address="10.0.0.33")), ALL)
    [change] = node.state.waits.items()
    assert change[0] != removal[0]
    assert change[1].since == removal[1].since
    node.after(2.0)
    assert node.state.waits[change[0]].logged
