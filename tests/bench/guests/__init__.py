"""The speed of guests' disks. `python -m tests.bench.guests --help` explains it."""
