"""POSIX locks: simulation and search over their mind."""
