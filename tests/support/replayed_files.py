"""Files that lose their latest data if a journal is replayed twice.

A node leaves changes to their inodes in its journal. Another appends to some of them right after the first replay. A
second replay brings the old inodes back, and takes long enough for that because there are many.
"""

import shlex
from typing import Final

_COUNT: Final = 500
APPENDS: Final = 10
_STEP: Final = _COUNT // APPENDS
_CREATE: Final = f"""import os
for n in range({_COUNT}):  # a block of data between two inodes keeps their writes apart
    for name, data in ((f"other{{n}}", bytes(4096)), (str(n), b"old\\n")):
        with open(name, "wb") as file:
            file.write(data)
os.sync()
"""


def create(directory: str) -> str:
    """The command that makes them."""
    return f"mkdir {directory} && cd {directory} && python3 -ISc {shlex.quote(_CREATE)}"


def leave_in_journal(directory: str) -> str:
    """The command after which its node has to fail."""
    return f"cd {directory} && chmod 600 $(seq 0 {_COUNT - 1}) && dd of=last count=0 conv=fsync status=none"


def append(directory: str, node: int) -> str:
    """The command that appends to some. It prints "synced" for each fsync that has succeeded.

    Each node has its own files, because O_APPEND is not atomic between the nodes of GFS2.
    """
    write = f"echo new | dd of={directory}/$n oflag=append conv=notrunc,fsync status=none"
    return f"for n in $(seq {_STEP - node} {_STEP} {_COUNT - 1}); do {write} && echo synced & done; wait"


def read(directory: str) -> str:
    """The command that prints "new" for each append that has stayed."""
    return f"cd {directory} && cat $(seq 0 {_COUNT - 1})"
