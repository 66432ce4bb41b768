"""Keeps the documented command of earlier releases working. The code is in random_faults.py."""

import sys

from tests.real.corosync.random_faults import main

if __name__ == "__main__":
    sys.exit(main())
