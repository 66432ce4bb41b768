"""What this node's own fence devices would do to it, and whether they have done it. Each call blocks."""

from collections.abc import Iterator
from itertools import groupby

from libo2cb.config.fencing import FenceDevice, Fencing
from libo2cb.fence.devices import device_for
from libo2cb.fence.devices.base import Device
from libo2cb.fence.method import FenceContext
from libo2cb.fence.proof import ASKABLE, OPAQUE, STOPS, FenceEffect, Verdict, is_fenced
from libo2cb.fence.secret_file import DeviceError


class OwnDevices:
    """The devices of the node `context.local`.

    Attributes:
        findings: the closed ports and silent devices that `is_fenced` has met, for display.
    """

    def __init__(self, fencing: Fencing, context: FenceContext) -> None:
        self._fencing = fencing
        self._context = context
        self.findings: list[str] = []

    def effect(self) -> FenceEffect:
        """How a fence can leave this node running. Without a table of its own, it cannot know what the others use."""
        if not self._fencing.devices_of(self._context.local):
            return OPAQUE
        effects = {effect for level in self._survivable_levels() for effect in level.values()}
        return FenceEffect(askable=ASKABLE in effects, opaque=OPAQUE in effects)

    def is_fenced(self, *, ports_only: bool = False) -> Verdict:
        """Ask the devices. With `ports_only`, levels without a switch port are left out."""
        levels = (level for level in self._survivable_levels() if ASKABLE in level.values())
        return is_fenced(self._ask(level) for level in levels if not ports_only or any(map(self._is_port, level)))

    def _survivable_levels(self) -> Iterator[dict[FenceDevice, FenceEffect]]:
        """The levels that may have been completed although this node runs."""
        acting = (x for x in self._fencing.devices_of(self._context.local) if "fence_heuristics_" not in x.agent)
        for _, tables in groupby(acting, lambda table: table.level):
            level = {table: self._effect_of(table) for table in tables}
            if STOPS not in level.values():
                yield level

    def _effect_of(self, table: FenceDevice) -> FenceEffect:
        if table.is_sbd:
            return STOPS
        if (device := self._described(table)) is None:
            return ASKABLE if table.unfence else OPAQUE
        return device.effect

    def _is_port(self, table: FenceDevice) -> bool:
        return (device := self._described(table)) is not None and device.is_switch_port

    def _described(self, table: FenceDevice) -> Device | None:
        """The device, only to learn its kind. A node need not have the password of its own power switch."""
        try:
            return device_for(table.model_copy(update={"secrets": None}), self._fencing, self._context)
        except DeviceError:
            return None

    def _ask(self, level: dict[FenceDevice, FenceEffect]) -> Iterator[Verdict]:
        for table in level:
            try:
                device = device_for(table, self._fencing, self._context)
                cut_off = device.is_cut_off()
            except DeviceError as trouble:
                self.findings.append(str(trouble))
                yield Verdict.UNKNOWN
            else:
                if cut_off:
                    self.findings.append(f"{device.agent.name} reports that it is cut off from the storage")
                yield Verdict.YES if cut_off else Verdict.NO
