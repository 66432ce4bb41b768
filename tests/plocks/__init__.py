"""POSIX locks: simulation and search over their mind, and their shell killed at each line."""
