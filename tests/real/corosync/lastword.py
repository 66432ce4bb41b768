"""Keeps the documented command of earlier releases working. The code is in last_message.py."""

import sys

from tests.real.corosync.last_message import main

if __name__ == "__main__":
    sys.exit(main())
