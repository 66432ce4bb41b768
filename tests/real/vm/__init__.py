"""Real kernels: Debian's, in QEMU or as User-Mode Linux. See `lab.py` for their use, tests/README.md for what runs."""
