"""Clients of the daemons: joining a mount group, fetching reports, and requests from external cluster managers."""
