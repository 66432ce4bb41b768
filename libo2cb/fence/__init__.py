"""Fence devices: running the agents of ClusterLabs, to fence a node or to test that it could be."""
