"""The scenes with the driver dlm, on a cluster of their own."""

from typing import Final

from libo2cb.sandbox import power
from tests.demo.scenes import SURVIVORS, Play
from tests.demo.stage import NODES
from tests.process.lab import O2CB, OCFS2

_DEATH: Final = frozenset(
    {"HANG", "HOLD", "RELEASE", "QUEUED", "FREEZE", "OFF", "UNLINK", "FORGET", "RMDIR", "FORGOTTEN", "THAW"}
)


class DlmPlay(Play):
    """The same daemons, where groups are lockspaces."""

    def run(self) -> None:
        """All scenes."""
        self._lockspaces()
        self._forgotten()

    def _lockspaces(self) -> None:
        self._scene(
            "The driver dlm: a mount is a lockspace",
            "A stock kernel has no heartbeat links, it has the DLM. n3 mounts last: mount.ocfs2 asks for admission, "
            "then the kernel asks for the join. Look at FREEZE and THAW: all members stop before one starts.",
        )
        volume, n3 = self._stage.volume, self._stage["n3"]
        for mount in [self._stage[name].begin_mount(volume, f"/{volume.label}") for name in SURVIVORS]:
            mount.worked()
        self._lab.rest()
        self._timeline.begin()
        n3.mount(volume, f"/{volume.label}")
        self._lab.rest()
        self._show({name: {"ANSWER", "EVENT", "FREEZE", "THAW", "DONE", "MOUNTED"} for name in NODES})

    def _forgotten(self) -> None:
        self._scene(
            "The race with the driver dlm",
            "n3 hangs, and o2cb_controld hears it first. This kernel would allow the RMDIR now, and applications would "
            "hang for good. It also replays n3's journal only if the entry is gone at the start. So look at RMDIR: "
            "after FREEZE, OFF and UNLINK, and before THAW.",
        )
        self._mark()
        n1 = self._stage["n1"]
        with self._stage.slow_fence():
            self._lab.hold("n1", OCFS2)
            power.pause(self._lab.sandbox, "n3")
            n1.event(O2CB, "change_queued", name="n3")
            self._lab.release("n1", OCFS2)
            n1.event(OCFS2, "fence_begun")
            self._show({"n1": _DEATH})
            assert self._status("n1") == 2
        for name in SURVIVORS:
            self._stage[name].event(OCFS2, "group_finished")
        self._lab.rest()
        self._show({"n1": _DEATH})
