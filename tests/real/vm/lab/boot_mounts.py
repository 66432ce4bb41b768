"""In a guest: mounts as a boot does, with the product deciding when to try again. This stands in for systemd.

ours boot-mounts POINT COMMAND [POINT COMMAND ...]

Unlike a boot it gives up, so that a test reports a mount that keeps failing in a cluster that admits it. A refusal
that says to try again, as during lock recovery or after a replay of GFS2, is no reason for that.
"""

import subprocess
import sys
import time
from collections.abc import Sequence

from libo2cb.volumes.boot import PAUSE, ask_daemon
from libo2cb.volumes.retry import Attempt, Watch, cluster_obstacle, decide, is_fenced, without_backoff

MAX_REPEATS = 4


def main(argv: Sequence[str] | None = None) -> int:
    words = sys.argv[1:] if argv is None else argv
    commands = dict(zip(words[::2], words[1::2], strict=True))
    watched, start, attempts = dict.fromkeys(commands, Watch()), list(commands), {}
    while True:
        for point in start:
            if point in attempts:
                print(f"trying again: {point}", flush=True)
            code = subprocess.run(("sh", "-c", commands[point]), check=False).returncode
            attempts[point] = Attempt.FAILED if code else Attempt.ACTIVE
        if Attempt.FAILED not in attempts.values():
            return 0
        time.sleep(PAUSE)
        report = ask_daemon()
        watched = without_backoff(watched, commands, report)
        if is_fenced(report) or any(watch.repeats >= MAX_REPEATS for watch in watched.values()):
            return 1
        watched, start = decide(watched, attempts, time.monotonic(), held=commands if cluster_obstacle(report) else ())


if __name__ == "__main__":
    sys.exit(main())
