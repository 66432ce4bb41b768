"""The scenarios with the dlm driver, which is the one for stock kernels."""

import subprocess
import sys
from typing import Final

from libo2cb.sandbox import power
from tests.demo.scenarios import SURVIVORS, Play
from tests.process.lab import DAEMONS, O2CB, OCFS2

_RECOVERY: Final = frozenset({"HANG", "QUEUED", "FREEZE", "OFF", "UNLINK", "RMDIR", "THAW"})


class DlmPlay(Play):
    """Mount groups are lockspaces of the kernel's DLM."""

    def run(self) -> None:
        """Run all scenarios."""
        self._mount()
        self._node_fails()
        self._asked_to_end()
        self._daemons_are_killed()
        self._history()

    def _mount(self) -> None:
        self._scenario(
            "A node mounts the volume",
            "n1 and n2 have the volume mounted, and n3 joins them. All members pause locking before any resumes.",
        )
        volume = self._stage.volume
        for mount in [self._stage[name].begin_mount(volume, f"/{volume.label}") for name in SURVIVORS]:
            mount.check()
        self._lab.rest()
        self._timeline.begin()
        self._stage["n3"].mount(volume, f"/{volume.label}")
        self._lab.rest()
        self._show({name: {"FREEZE", "THAW"} for name in SURVIVORS} | {"n3": {"MOUNT", "EVENT", "THAW", "MOUNTED"}})
        assert self._status("n1") == 0

    def _node_fails(self) -> None:
        self._scenario(
            "A node fails and is fenced",
            "n3 hangs. o2cb_controld notices first, but removing n3 from the kernel now would hang applications for "
            "good. So the removal is queued until n3 is powered off and has left the lockspace.",
        )
        self._mark()
        n1 = self._stage["n1"]
        with self._stage.slow_fence():
            self._lab.hold("n1", OCFS2)
            power.pause(self._lab.sandbox, "n3")
            n1.event(O2CB, "change_queued", name="n3")
            self._lab.release("n1", OCFS2)
            n1.event(OCFS2, "fence_begun")
            self._show({"n1": _RECOVERY})
            assert self._status("n1", headline=True) == 2
        for name in SURVIVORS:
            self._stage[name].event(OCFS2, "group_finished")
        self._lab.rest()
        self._show({"n1": _RECOVERY})

    def _daemons_are_killed(self) -> None:
        self._scenario(
            "Both daemons are killed under a live mount",
            "Each daemon of n1 gets kill -9 and is restarted. It takes over what it finds in the kernel. Locking never "
            "pauses, and nobody is fenced.",
        )
        self._lab.power_on("n3")
        self._stage["n3"].ready()
        self._lab.rest()
        self._timeline.begin()
        for daemon in DAEMONS:
            self._kill_and_restart(daemon)
        shown = self._show({"n1": {"KILLED", "ADOPTS", "RUNS", "FREEZE"}, "n2": {"AWAY", "FREEZE", "FENCE"}})
        assert not {"FREEZE", "FENCE"} & shown

    def _history(self) -> None:
        self._scenario("The timeline of the recovery", "Afterwards, one command says where the time went.")
        command = (sys.executable, "-m", "libo2cb.ctl", "history", "--config", self._stage["n1"].home.config)
        done = subprocess.run(command, check=True, capture_output=True, text=True)
        self._paper.screen("n1# ocfs2_ctl history", done.stdout.splitlines(), done.returncode)
