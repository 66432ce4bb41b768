"""The hub: one process that simulates corosync for all nodes of a sandbox, behind one Unix socket.

The model (libo2cb.sandbox.engine.model) decides what happens. The hub adds processes (exchange.py: each connection is a
process, and its end is that process's death), timing (skew.py), control requests (control.py) and an event log
(history.py, which describes DIR/hub.jsonl). The socket protocol is in libo2cb.sandbox.engine.wire.
"""

import argparse
import asyncio
import fcntl
import sys
from pathlib import Path

from libo2cb.sandbox.connection import Connection
from libo2cb.sandbox.control import Control
from libo2cb.sandbox.exchange import Exchange
from libo2cb.sandbox.history import History
from libo2cb.sandbox.plan import Plan


async def run(home: Path) -> None:
    """Run the hub of a sandbox directory until it is told to quit.

    Raises:
        BlockingIOError: the sandbox already has a running hub.
        OSError, ValueError: the directory, its nodes.json or the socket cannot be used.
    """
    path, plan_file = home / "hub.sock", home / "nodes.json"
    with (home / "hub.lock").open("w") as lock, History(home / "hub.jsonl") as history:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        path.unlink(missing_ok=True)
        hub = Exchange(Plan.read(plan_file), history, lambda plan: plan.write(plan_file))
        control = Control(hub)
        loop = asyncio.get_running_loop()

        def connected() -> Connection:
            return Connection(lambda who, message: hub.handle_message(who, message, control.answer), hub.lost)

        server = await loop.create_unix_server(connected, path)
        path.chmod(0o600)
        await hub.stopped.wait()
        server.close()
        path.unlink(missing_ok=True)
        hub.finish()


def main() -> int:
    """Run `python -m libo2cb.sandbox.hub --home DIR`."""
    parser = argparse.ArgumentParser(
        prog="o2cb_sandbox_hub", description="The simulated corosync of a sandbox cluster."
    )
    parser.add_argument("--home", type=Path, required=True, help="the sandbox's directory, with nodes.json")
    home = parser.parse_args().home
    try:
        asyncio.run(run(home))
    except BlockingIOError:
        print(f"hub: {home} already has a hub; stop it with: o2cb_sandbox --home {home} down", file=sys.stderr)  # noqa: T201 (user output)
        return 1
    except (OSError, ValueError) as error:
        print(f"hub: cannot serve {home}: {error}", file=sys.stderr)  # noqa: T201 (user output)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
