"""POSIX locks: simulation and exhaustive search of the lock manager."""
