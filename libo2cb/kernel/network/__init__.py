"""The network.

tcp.py            single TCP segments, and who listens on a port
syn_probe.py      whether a port can be reached, without a connection
sock_diag.py      asks the kernel about sockets
detour.py         the terms of the DLM's detour over a second link
detour_probe.py   probes the DLM's port over each link
detour_routes.py  the rules and routes of the detour
"""
