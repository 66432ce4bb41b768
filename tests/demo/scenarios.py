"""The scenarios of the demo, in order.

No order is forced by sleeping. The hub controls the order of delivery (`hold`, `release`), the fence command
waits at a gate, and a client is stopped where it is to die. Each step is awaited by REPORT or by a logged event.
"""

import signal
from collections.abc import Collection, Mapping
from typing import Final

from libo2cb.sandbox import power
from libo2cb.tools.mount import PAUSE
from tests.demo.layout import Printer
from tests.demo.narration import Names
from tests.demo.stage import LABEL, NODES, Stage
from tests.demo.timeline import Timeline
from tests.process.lab import DAEMONS, O2CB, OCFS2, exit_code

ELSEWHERE: Final = "10.0.0.23"
SURVIVORS: Final = ("n1", "n2")
RACE: Final = "The original race, with heartbeat links"


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


_DEATH: Final = _words(
    "POWER HANG OFF HOLD RELEASE SEES STOP QUEUED FENCE FENCED START UNLINK STARTED UNLOCK RMDIR FINISH"
)
_FOLLOWS: Final = _words("STOP QUEUED UNLINK STARTED RMDIR")
"""What is shown of a node that only does the same as the other."""


class Play:
    """The demo, scenario by scenario.

    Args:
        stage: the cluster.
        printer: the output.
    """

    def __init__(self, stage: Stage, printer: Printer) -> None:
        self._stage = stage
        self._lab = stage.lab
        self._paper = printer
        names = Names({stage.volume.uuid: LABEL}, dict(enumerate(NODES, 1)))
        self._names = names
        self._timeline = Timeline(stage.root, names)

    def run(self) -> None:
        """Run all scenarios."""
        for scenario in (
            self._healthy,
            self._original_race,
            self._o2cb_first,
            self._ocfs2_first,
            self._elsewhere,
            self._asked_to_end,
            self._client_dies,
            self._daemons_die,
            self._the_end,
        ):
            scenario()

    def _scenario(self, title: str, look: str) -> None:
        self._paper.scenario(title, look)
        self._timeline.begin()

    def _show(self, wanted: Mapping[str, Collection[str]]) -> set[str]:
        """Print the new steps that have one of the wanted verbs, and return the verbs that occurred."""
        steps = self._timeline.more(wanted)
        self._paper.steps(steps, self._timeline.zero)
        return {step.verb for step in steps}

    def _status(self, name: str, *, headline: bool = False) -> int:
        lines, code = self._stage.status(name)
        self._paper.screen(f"{name}# ocfs2_ctl status", [*lines[:3], "..."] if headline else lines, code)
        return code

    def _healthy(self) -> None:
        self._scenario(
            "A healthy cluster",
            f"All three nodes mount the volume {LABEL}. With the links driver, the kernel knows who is alive from a "
            "symbolic link per member, which also keeps that node's entry from being removed.",
        )
        self._stage.mount_everywhere()
        self._show({name: {"MOUNTED"} for name in NODES})
        assert self._status("n1") == 0

    def _recovered(self) -> None:
        """Wait until n3 is gone from both others, and all of that is in the logs."""
        for name in SURVIVORS:
            node = self._stage[name]
            node.group(self._stage.volume, members=list(SURVIVORS), lost=[])
            node.event(OCFS2, "life_fenced")
            node.event(OCFS2, "group_finished")
            node.event(O2CB, "node_removed", name="n3")
            assert set(node.addresses()) == set(SURVIVORS)
        self._lab.rest()

    def _returns(self, address: str | None = None) -> None:
        """n3 is switched on again, and mounts."""
        self._lab.power_on("n3", address)
        self._stage["n3"].ready()
        self._mark()
        self._stage["n3"].mount(self._stage.volume, f"/{LABEL}")
        for node in self._lab.nodes.values():
            node.group(self._stage.volume, members=list(NODES))
            node.event(OCFS2, "group_finished")
        self._lab.rest()

    def _mark(self) -> None:
        for node in self._lab.nodes.values():
            node.mark()

    def _back(self) -> None:
        self._returns()
        self._paper.line("  n3 is powered on again, and mounts.")

    def _original_race(self) -> None:
        self._scenario(RACE, "n3 loses power. Its removal is queued until it is fenced and its heartbeat link is gone.")
        self._lose_n3({"n1": _DEATH, "n2": _FOLLOWS})
        self._back()

    def _lose_n3(self, wanted: Mapping[str, Collection[str]], *, status: bool = True) -> None:
        self._mark()
        for name in SURVIVORS:
            self._lab.hold(name, f"{O2CB}.membership")
        with self._stage.slow_fence():
            self._lab.power_off("n3")
            for name in SURVIVORS:
                self._stage[name].event(OCFS2, "group_stopped")
                self._lab.release(name, f"{O2CB}.membership")
                self._stage[name].event(O2CB, "change_queued", name="n3")
            self._stage["n1"].event(OCFS2, "fence_begun")
            self._show(wanted)
            if status:
                assert self._status("n1") == 2
        self._recovered()
        self._show(wanted)

    def _o2cb_first(self) -> None:
        self._scenario(
            "o2cb_controld notices first",
            "n3 hangs, and could resume writing at any time. On n1, o2cb_controld learns of it before ocfs2_controld. "
            "Without the lock between them, the node entry would be removed while a link still points to it.",
        )
        self._mark()
        self._lab.hold("n1", OCFS2)
        power.pause(self._lab.sandbox, "n3")
        self._stage["n1"].event(O2CB, "change_queued", name="n3")
        self._show({"n1": _DEATH})
        assert self._status("n1") == 1
        self._lab.release("n1", OCFS2)
        self._recovered()
        assert not self._lab.is_on("n3")
        self._show({"n1": _DEATH})
        self._back()

    def _ocfs2_first(self) -> None:
        self._scenario(
            "ocfs2_controld notices first",
            "On n1, o2cb_controld learns of the failure only after the recovery. The leftover node entry is harmless, "
            "and is removed without being queued.",
        )
        self._mark()
        self._lab.hold("n1", f"{O2CB}.membership")
        self._lab.power_off("n3")
        self._stage["n1"].event(OCFS2, "lock_closed", number=3)
        self._stage["n1"].event(OCFS2, "group_finished")
        assert "n3" in self._stage["n1"].addresses()
        self._lab.release("n1", f"{O2CB}.membership")
        self._recovered()
        self._show({"n1": _DEATH})

    def _elsewhere(self) -> None:
        self._scenario(
            "n3 comes back with another address",
            f"n3 boots again at {ELSEWHERE}. n1 creates the complete node entry, then locks it, then links it, so no "
            "link ever points to the old address.",
        )
        self._returns(ELSEWHERE)
        assert self._stage["n1"].addresses()["n3"] == ELSEWHERE
        self._show({"n1": _words("MKDIR MADE JOIN GRANT LOCK WAITS STOP LINK STARTED FINISH"), "n3": {"MOUNTED"}})

    def _asked_to_end(self) -> None:
        self._scenario(
            "The daemons refuse to stop under a live mount",
            "Each daemon of n1 gets SIGTERM, and then corosync asks to shut down. Both are refused with a reason.",
        )
        node = self._stage["n1"]
        node.mark()
        for daemon in DAEMONS:
            node.signal(daemon, signal.SIGTERM)
            node.event(daemon, "signal_refused", signal="SIGTERM")
        answer = self._lab.hub("ask_shutdown", node="n1")
        assert not answer["allowed"]
        assert all(node.lives(daemon) for daemon in DAEMONS)
        for daemon, _ in answer["vetoes"]:
            node.event(daemon, "shutdown_answered", allow=False)
        self._show({"n1": _words("REFUSES ASK VETO")})

    def _client_dies(self) -> None:
        spare = self._lab.volume("spare")
        self._names.labels[spare.uuid] = spare.label
        self._scenario(
            "A client dies between MOUNT and MRESULT",
            f"On n2, mount.ocfs2 may mount {spare.label}, but is killed before it reports the result. The mount table "
            "shows nothing mounted, so n2 leaves the mount group.",
        )
        node = self._stage["n2"]
        node.mark()
        client = node.begin_mount(spare, f"/{spare.label}", {PAUSE: "after-status"})
        node.event(OCFS2, "mount_answered", fs=spare.uuid, code=0)
        client.stopped()
        assert node.links(spare) == ["n2"]
        client.process.kill()
        client.wait()
        node.event(OCFS2, "client_lost", fs=spare.uuid)
        node.event(OCFS2, "left", fs=spare.uuid)
        self._lab.rest()
        assert node.links(spare) == []
        self._show({"n2": _words("MOUNT GRANT LOCK LINK STARTED FINISH ANSWER LOST UNLINK LEFT")})

    def _daemons_die(self) -> None:
        self._scenario(
            "Both daemons are killed, with heartbeat links",
            "Each restarted daemon takes over the node entries, links and mounts that it finds, and changes nothing.",
        )
        node = self._stage["n1"]
        before = node.calls(), node.links(self._stage.volume)
        for daemon in DAEMONS:
            self._kill_and_restart(daemon)
        assert (node.calls(), node.links(self._stage.volume)) == before
        own = _words("KILLED BEGINS ADOPTS READY RUNS STOP STARTED FINISH MKDIR RMDIR LINK UNLINK WRITE")
        self._show({"n1": own, "n2": _words("AWAY STOP STARTED FINISH LINK UNLINK")})

    def _kill_and_restart(self, daemon: str) -> None:
        node = self._stage["n1"]
        self._mark()
        node.kill(daemon)
        if daemon == OCFS2:
            self._stage["n2"].event(OCFS2, "away")
        node.start(daemon)
        node.event(daemon, "ready")
        self._lab.rest()
        if daemon == OCFS2:
            node.event(OCFS2, "group_ran_on")

    def _the_end(self) -> None:
        self._scenario(
            "Unmount, and stop",
            "An unmount waits for no other node. Then ocfs2_controld can exit, and then o2cb_controld, which removes "
            "the node entries.",
        )
        umounts = [node.tool("umount", f"/{LABEL}") for node in self._lab.nodes.values()]
        for umount in umounts:
            umount.check()
        self._lab.rest()
        for daemon in (OCFS2, O2CB):
            for node in self._lab.nodes.values():
                node.signal(daemon, signal.SIGTERM)
            for node in self._lab.nodes.values():
                code = exit_code(node.process(daemon))
                assert code == 0, f"{daemon} on {node.name} ended with {code}"
        for node in self._lab.nodes.values():
            assert node.is_empty(), f"something is left in the tree of {node.name}"
        self._show({"n1": _words("UMOUNTED UNMOUNT UNLINK LEFT EXITS RMDIR"), "n2": {"LEFT"}, "n3": {"LEFT"}})


class RacePlay(Play):
    """One scenario with the links driver: the race that the two daemons were designed to prevent."""

    def run(self) -> None:
        """Run it."""
        self._scenario(
            RACE,
            "The race as OCFS2's authors described it in 2007, on a kernel that tracks members by symbolic links. "
            "Here mount.ocfs2 asks with MOUNT and reports back with MRESULT. Then n3 loses power.",
        )
        self._stage.mount_everywhere()
        self._show({"n3": _words("MOUNT ANSWER MOUNTED MRESULT")})
        self._timeline.begin()
        self._lose_n3({"n1": _words("POWER STOP QUEUED OFF UNLINK RMDIR FINISH")}, status=False)
