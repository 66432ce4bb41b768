"""The simulated corosync: a pure model of virtual synchrony, and the membership and CPG ports on top of it."""
