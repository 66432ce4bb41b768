"""Real kernels: Debian's, in QEMU or as User-Mode Linux. `lab/pool.py` shows their use, tests/README.md what runs."""
