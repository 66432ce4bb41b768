"""What an operator is told to type about a node that has to be off."""

from libo2cb.status.setup import Setup


def test_a_node_that_nobody_has_seen_may_be_well_and_is_started_or_switched_off() -> None:
    assert Setup("links", "corosync").switch_off("n3", unseen=True) == (
        "start ocfs2_controld on n3; or power n3 off, make sure that it is off, then:  ocfs2_ctl fence ack n3"
    )
    assert Setup("sandbox", "sandbox", "n1").switch_off("n3", unseen=True) == (
        "start ocfs2_controld on n3:  o2cb_sandbox start n3; or power n3 off:  o2cb_sandbox kill n3, then:"
        "  ocfs2_ctl fence ack n3"
    )
