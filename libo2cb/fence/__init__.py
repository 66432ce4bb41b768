"""Fence methods: how a node is fenced, and how that is tested without fencing it.

    method.py   the interface: fence, test, unfence
    methods/    one file for each value of fencing.kind
    devices/    within the method "agents", one file for each kind of device
    agent.py    calls one ClusterLabs fence agent

still_running.py tests whether a node that an operator calls off still answers.
ocfs2_controld.fence.coordinator decides who fences whom, and when. The methods are here because the tools use them too.
"""
