"""Fencing a node by its devices: all of one level must succeed, else the next level is tried."""

import time
from itertools import groupby

from libo2cb.config import Fencing
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.running import KEPT_BYTES, FenceResult
from libo2cb.fence.secret_file import DeviceTrouble


def fence(fencing: Fencing, node: str) -> FenceResult:
    """Switch a node off. The last line of the output sums up. Blocks: for a thread."""
    begun = time.monotonic()
    transcript: list[str] = []
    failures: list[str] = []

    def result(code: int | None, summary: str, problem: str = "") -> FenceResult:
        return FenceResult(code, "\n".join((*transcript, summary))[-KEPT_BYTES:], time.monotonic() - begun, problem)

    for _, devices in groupby(fencing.devices_of(node), lambda device: device.level):
        names = []
        try:
            for device in devices:
                agent = FenceAgent(device, fencing.timeout, transcript)
                agent.switch("off")
                names.append(agent.name)
        except DeviceTrouble as trouble:
            failures.append(str(trouble))
            transcript.append(str(trouble))
        else:
            return result(0, f"off by {' and '.join(names)}")
    return result(None, "; ".join(failures) or f"controld.toml has no [[fencing.device]] for {node}", "not fenced")
