"""The commands that an operator is shown for a node that must be powered off."""

from libo2cb.status.setup import Setup


def test_advice_for_an_unseen_node_offers_to_start_it_or_to_power_it_off() -> None:
    assert Setup("links", "corosync").switch_off("n3", unseen=True) == (
        "start or restart ocfs2_controld on n3; or power n3 off, make sure that it is off, then:"
        "  ocfs2_ctl fence ack n3"
    )
    assert Setup("sandbox", "sandbox", "n1").switch_off("n3", unseen=True) == (
        "start ocfs2_controld on n3:  o2cb_sandbox start n3; or power n3 off:  o2cb_sandbox kill n3, then:"
        "  ocfs2_ctl fence ack n3"
    )
