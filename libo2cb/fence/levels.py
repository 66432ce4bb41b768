"""Fencing a node by its devices: all devices of one level must succeed, else the next level is tried."""

import time
from collections.abc import Callable
from contextlib import suppress
from itertools import groupby

from libo2cb.config import Fencing
from libo2cb.fence.devices import device_for
from libo2cb.fence.method import FenceContext
from libo2cb.fence.proof import Proof
from libo2cb.fence.runner import MAX_OUTPUT_BYTES, FenceResult
from libo2cb.fence.secret_file import DeviceError
from libo2cb.fence.tester import check_outlet


def own_port_verdict(context: FenceContext, is_cut_off: Callable[[], bool]) -> Proof | None:
    """The result of a fence that must not begin because its caller is fenced itself; None if it may begin.

    A closes B's switch port. B keeps running, and would close A's when its delay is over. Without a mount B may only
    have rebooted: then it may fence with a majority, but not the other one of two nodes.
    """
    if not (context.mounted or context.two_node) or not is_cut_off():
        return None
    return Proof.SELF_FENCED if context.mounted else Proof.NOTHING


def _is_cut_off(fencing: Fencing, context: FenceContext) -> bool:
    for table in fencing.devices_of(context.local):
        with suppress(DeviceError):  # a device that does not answer must not stop a fence that works
            if not table.is_sbd and device_for(table, fencing, context).is_cut_off():
                return True
    return False


def fence(fencing: Fencing, node: str, context: FenceContext | None = None) -> FenceResult:
    """Fence a node. The last line of the output is a summary. Blocks."""
    context = context or FenceContext()
    begun = time.monotonic()
    transcript: list[str] = []
    failures: list[str] = []

    def result(proof: Proof, summary: str) -> FenceResult:
        output, seconds = "\n".join((*transcript, summary))[-MAX_OUTPUT_BYTES:], time.monotonic() - begun
        if proof in (Proof.OFF, Proof.STORAGE_LOST):
            return FenceResult(0, output, seconds, proof=proof)
        return FenceResult(None, output, seconds, "not fenced", proof=proof)

    if (verdict := own_port_verdict(context, lambda: _is_cut_off(fencing, context))) is not None:
        do = "" if verdict is Proof.SELF_FENCED else f"; if {node} is off: ocfs2_ctl fence unfence"
        return result(verdict, f"this node's own access to the storage is switched off{do}")
    for _, tables in groupby(fencing.devices_of(node), lambda table: table.level):
        names, proofs = [], set()
        try:
            for table in tables:
                device = device_for(table, fencing, context, transcript)
                check_outlet(device, (each.name for each in context.nodes))
                proofs.add(device.fence())
                names.append(device.agent.name)
                if Proof.SELF_FENCED in proofs:
                    return result(Proof.SELF_FENCED, f"{device.agent.name} shows that this node has itself been fenced")
        except DeviceError as trouble:
            failures.append(f"{trouble}: {trouble.do}" if trouble.urgent else str(trouble))
            transcript.append(failures[-1])
        else:
            if Proof.STORAGE_LOST in proofs:
                return result(Proof.STORAGE_LOST, f"cut off from the storage by {' and '.join(names)}")
            return result(Proof.OFF, f"off by {' and '.join(names)}")
    return result(Proof.NOTHING, "; ".join(failures) or f"controld.toml has no [[fencing.device]] for {node}")
