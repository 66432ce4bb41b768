"""The tests that a node makes of itself for a validation. Its ocfs2_controld runs this program.

It takes no arguments, and prints the lines as one JSON array.
"""

import asyncio
import json
from collections.abc import Iterator, Sequence
from dataclasses import astuple, replace

from libo2cb.choose import in_sandbox
from libo2cb.command import common
from libo2cb.config import Config, ConfigError
from libo2cb.ctl.check import command as check
from libo2cb.ctl.check import validation
from libo2cb.ctl.inquiry import ask_engine
from libo2cb.ctl.validation.latency import measure_latency
from libo2cb.ctl.validation.network import probe_network
from libo2cb.engine.kinds import engine_kind
from libo2cb.errors import O2cbError
from libo2cb.fence.methods import is_testable, method_for
from libo2cb.human import counted
from libo2cb.status.check_line import CheckLine, Grade, note, passed, skipped


def inspect() -> Iterator[CheckLine]:
    """Test the network, the fence devices and the disks' latency, and run `ocfs2_ctl check`."""
    config = common.configuration(None)
    asked = asyncio.run(ask_engine(config))
    if isinstance(asked, CheckLine):
        raise common.Failure(asked.what)
    engine, members = asked
    node = next((each.name for each in engine.nodes if each.number == engine.local), f"nodeid {engine.local}")
    yield from asyncio.run(probe_network(engine, members.members, config.cluster.port))
    # This comes first, because it begins with small reads. After a large one that hangs, those would hang too.
    has_disks = not (in_sandbox(config) or config.node.diskless)
    latency = asyncio.run(measure_latency(config, node)) if has_disks else []
    yield from summarize(node, list(check.lines(None)), config)
    yield from latency


def summarize(node: str, checked: Sequence[CheckLine], config: Config) -> Iterator[CheckLine]:
    """Condense the lines of `ocfs2_ctl check`. Pure.

    What has passed becomes one line for the fence devices and one for the rest. Failures, skipped tests and the notes
    about fencing are repeated in full. Other notes are only counted.
    """
    lines = [line for line in checked if line.topic != validation.TOPIC]  # this validation is about to settle those
    devices = list(_remaining(node, "devices", [line for line in lines if line.topic == "fencing"]))
    fencing, drill = config.fencing, engine_kind(config.engine.kind).fence_drill
    if config.node.diskless:
        yield passed("devices", f"{node} has no shared disk, and needs no fence device")
    elif method_for(fencing).description.heartbeat:
        yield note("devices", f"{node} relies on O2CB's heartbeat, which needs no fence device")
    elif not is_testable(fencing):
        do = drill if fencing.is_automatic else "ocfs2_ctl fence setup --help"
        yield skipped("devices", f'{node} has fencing.kind "{fencing.kind}", and so no device to ask', do)
    elif not devices:
        yield passed("devices", f"the fence devices of all other nodes answer {node}")
    yield from devices
    noted = [line for line in lines if line.grade is Grade.NOTE]
    yield from (replace(it, topic="devices", what=f"on {node}: {it.what}") for it in noted if it.topic == "fencing")
    notes = len(noted)
    if others := list(_remaining(node, "check", [line for line in lines if line.topic != "fencing"])):
        yield from others
    elif not devices:
        yield passed(
            "check", f"ocfs2_ctl check passes on {node}" + (f", with {counted(notes, 'note')}" if notes else "")
        )


def _remaining(node: str, topic: str, lines: Sequence[CheckLine]) -> Iterator[CheckLine]:
    unproved = (line for line in lines if line.grade in {Grade.WRONG, Grade.SKIPPED})
    return (replace(line, topic=topic, what=f"on {node}: {line.what}") for line in unproved)


def main() -> int:
    """Print the results as JSON, or else one line with the error, which the daemon passes on."""
    try:
        common.print_result(json.dumps([astuple(line) for line in inspect()]))
    except (common.Failure, ConfigError, O2cbError, OSError) as error:
        common.print_result(" ".join(str(error).split()))
        return 1
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
