"""Runs the commands of a transcript on a simulated cluster. cluster_transcripts lists them."""

from dataclasses import replace
from errno import ENOMEM
from typing import Final, Self

from libo2cb.engine.port import ConfiguredNode
from libo2cb.fence.proof import OPAQUE
from o2cb_controld.events import Signal
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.events import ClientOpened, ClientRequest, Peer, SignalReceived
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.fence.calls import is_wanted
from protocol.client import Fenced
from protocol.handshake import Version
from tests.cluster.reservations import blank
from tests.cluster.simulated import O2CB, OCFS2, Choice, Client
from tests.transcripts.cluster_output import (
    DlmTranscriptCluster,
    PortsTranscriptCluster,
    ReservationsTranscriptCluster,
    TranscriptCluster,
    group,
    locks,
    tree,
)
from tests.transcripts.regeneration import TranscriptError

_MOST_STEPS: Final = 500


class Interpreter:
    """A simulated cluster that is driven line by line."""

    def __init__(self) -> None:
        self.options: dict[str, object] = {}
        self.settings: dict[str, object] = {}
        self.ports: dict[int, int] = {}
        self.versions: dict[int, Version] = {}
        self.lock_protocols: dict[int, str] = {}
        self.kind = TranscriptCluster
        self.cluster_: TranscriptCluster | None = None

    @property
    def cluster(self) -> TranscriptCluster:
        """The cluster.

        Raises:
            TranscriptError: it has not been created.
        """
        if self.cluster_ is None:
            raise TranscriptError("there is no cluster yet")
        return self.cluster_

    def command(self, line: str) -> None:
        """Run one line, and let the cluster settle."""
        words = line.split()
        method = getattr(self, f"_do_{words[0].replace('(2)', '2')}", None)
        if method is None:
            raise TranscriptError(f"unknown: {line}")
        method(words[1:])
        if self.cluster_ is not None:
            self.cluster_.settle()

    def play(self, *stories: str) -> Self:
        """Run the lines of each story, which are separated by semicolons."""
        for line in ";".join(stories).split(";"):
            self.command(line)
        return self

    # the cluster

    def _do_set(self, words: list[str]) -> None:
        match words:
            case ["fencing", kind]:
                self.options["fencing"] = FencingKind(kind)
            case ["two", "nodes"]:
                self.options["two_node"] = True
            case ["careful" | "hasty"]:
                self.settings["careful"] = words == ["careful"]
            case ["no", "handover"]:
                self.settings["hands_over"] = False
            case ["no", "record"]:
                self.settings["keeps_record"] = False
            case ["locks"]:
                self.settings["shows_locks"] = True
            case ["grace", seconds]:
                self.settings["grace"] = float(seconds)
            case ["join", "delay", seconds]:
                self.settings["join_delay"] = float(seconds)
            case ["stagger", seconds]:
                self.settings["stagger"] = float(seconds)
            case ["restart", seconds]:
                self.settings["restart"] = float(seconds)
            case ["fence", "delay", seconds]:
                self.settings["fence_delay"] = float(seconds)
            case ["luns", count]:
                self.settings["san"] = blank(int(count))
            case ["reservations"]:
                self.kind = ReservationsTranscriptCluster
            case ["ports"]:
                self.kind = PortsTranscriptCluster
            case ["ports", "by", "command"]:
                self.kind, self.settings["effect"] = PortsTranscriptCluster, OPAQUE
            case ["call", "seconds", seconds]:
                self.settings["call_seconds"] = float(seconds)
            case ["mount", "seconds", seconds]:
                self.settings["mount_seconds"] = float(seconds)
            case ["port", node, port]:
                self.ports[_number(node)] = int(port)
            case ["driver", "dlm"]:
                self.kind = DlmTranscriptCluster
            case ["unparked", *nodes]:
                self.settings["unparked"] = frozenset(map(_number, nodes))
            case ["driver", node, driver]:
                self.lock_protocols[_number(node)] = "tcp" if driver == "dlm" else ""
            case ["version", node, version]:
                major, _, minor = version.partition(".")
                self.versions[_number(node)] = Version(int(major), int(minor))
            case _:
                raise TranscriptError(f"set {words}")
        if self.cluster_ is not None:
            self._apply_settings()

    def _apply_settings(self) -> None:
        for name, value in self.settings.items():
            setattr(self.cluster, name, value)
        self.cluster.ports.update(self.ports)
        self.cluster.versions.update(self.versions)
        self.cluster.lock_protocols.update(self.lock_protocols)

    def _do_cluster(self, words: list[str]) -> None:
        self.cluster_ = self.kind(int(words[0]), **self.options)
        self._apply_settings()
        self.settings.pop("san", None)  # from here on it belongs to the cluster

    def _do_running(self, words: list[str]) -> None:
        self._do_cluster(words[:1])
        w = self.cluster
        w.careful = False
        for n in w.nodes:
            w.power_on(n)
        fs = ""
        for word in words[1:]:
            if not word.startswith("n"):
                fs = word
                continue
            w.settle()
            w.client(_number(word), fs)
            w.settle()
            if not w.nodes[_number(word)].mounts.get(fs):
                raise TranscriptError(f"{fs} is not mounted on {word}: {w.lines[-5:]}")
        w.settle()
        w.lines.clear()
        self._apply_settings()

    # power, processes, engines

    def _do_boot(self, words: list[str]) -> None:
        for word in words:
            self.cluster.power_on(_number(word))

    def _do_alone(self, words: list[str]) -> None:
        self.cluster.power_on(_number(words[0]), singleton=True)

    def _do_back(self, words: list[str]) -> None:
        if len(words) > 1:
            self.cluster.engine.readdress(_number(words[0]), words[1])
        self.cluster.power_on(_number(words[0]))

    def _do_fail(self, words: list[str]) -> None:
        number = _number(words[0])
        lost = (number,) if words[1:] == ["last", "messages", "of", words[0], "lost"] else ()
        if words[1:] and not lost:
            raise TranscriptError(f"fail {words}")
        self.cluster.power_off(number, unreceived=lost)

    def _do_kill(self, words: list[str]) -> None:
        if words[1] == "mount":
            self.cluster.kill_mount(_number(words[0]), words[2])
            return
        kill = self.cluster.kill_o2cb if words[1] == "o2cb" else self.cluster.kill_ocfs2
        kill(_number(words[0]))

    def _do_start(self, words: list[str]) -> None:
        start = self.cluster.start_o2cb if words[1] == "o2cb" else self.cluster.start_ocfs2
        start(_number(words[0]))

    def _do_signal(self, words: list[str]) -> None:
        number = _number(words[0])
        if words[1] == "o2cb":
            self.cluster.o2cb(number, Signal(words[2]))
        else:
            self.cluster.ocfs2(number, SignalReceived(words[2]))

    def _do_halt(self, words: list[str]) -> None:
        for node in words:
            for line in (f"signal {node} ocfs2 SIGTERM", f"engine {node} stop", f"fail {node}"):
                self.command(line)

    def _do_quietly(self, words: list[str]) -> None:
        shown = len(self.cluster.lines)
        self.command(" ".join(words))
        del self.cluster.lines[shown:]

    def _do_shutdown(self, words: list[str]) -> None:
        self.cluster.engine.ask_shutdown(_number(words[0]))

    def _do_engine(self, words: list[str]) -> None:
        e, n = self.cluster.engine, _number(words[0])
        match " ".join(words[1:]):
            case "crash":
                e.crash(n)
            case "stop":
                e.stop_engine(n)
            case "begin stop":
                e.begin_stop(n)
            case "finish stop":
                e.finish_stop(n)
            case "start":
                e.start_engine(n, singleton=False)
            case "start apart":
                e.start_engine(n, merge=False)
            case "start without waiting":
                e.engines[n] = replace(e.engines[n], whole=True)
                e.start_engine(n)
            case "merge":
                e.merge()
            case "fast restart":
                e.fast_restart(n, singleton=False)
            case "hang":
                e.hang(n)
            case "resume":
                e.resume(n)
            case "resume directly":
                e.resume(n, singleton=False)
            case other:
                raise TranscriptError(f"engine {other}")

    def _do_cut(self, words: list[str]) -> None:
        network, _, lost = " ".join(words).partition(" losing ")
        sides = [[_number(n) for n in side.split()] for side in network.split("|")]
        self.cluster.engine.cut(sides, unreceived=[_number(n) for n in lost.split()])

    def _do_garble(self, words: list[str]) -> None:
        self.cluster.engine.send(_number(words[0]), OCFS2, b"what no version of the protocol says")

    def _do_pause(self, words: list[str]) -> None:
        self.cluster.pause(_number(words[0]), OCFS2 if words[1] == "ocfs2" else O2CB)

    def _do_unpause(self, words: list[str]) -> None:
        self.cluster.go_on(_number(words[0]), OCFS2 if words[1] == "ocfs2" else O2CB)

    def _do_heal(self, _: list[str]) -> None:
        self.cluster.engine.heal()

    def _do_readdress(self, words: list[str]) -> None:
        self.cluster.readdress(_number(words[0]), words[1])

    def _do_enlist(self, words: list[str]) -> None:
        number = int(words[0])
        self.cluster.engine.add_node(ConfiguredNode(number, f"n{number}", f"10.0.0.{10 + number}"))

    def _do_strike(self, words: list[str]) -> None:
        self.cluster.engine.remove_node(int(words[0]))

    # clients and kernels

    def _do_mount(self, words: list[str]) -> None:
        slow = words[0] == "slowly"
        node, fs = words[1:] if slow else words
        self.cluster.client(_number(node), fs, hold=slow)

    def _do_join(self, words: list[str]) -> None:
        self.cluster.join(_number(words[0]), words[1])

    def _do_keep(self, words: list[str]) -> None:
        self.cluster.client(_number(words[0]), words[1], service="by hand")

    def _connection(self, words: list[str]) -> int:
        clients = self.cluster.nodes[_number(words[0])].clients
        found = [c for c, client in clients.items() if client.fs == words[1]]
        if not found:
            raise TranscriptError(f"{words[0]} has no client of {words[1]}")
        return found[-1]

    def _do_mount2(self, words: list[str]) -> None:
        self.cluster.mount_succeeds(_number(words[0]), self._connection(words))
        self.cluster.ocfs2(_number(words[0]))

    def _do_client(self, words: list[str]) -> None:
        number, connection = _number(words[0]), self._connection(words)
        if words[2:] == ["mounts", "and", "dies"]:
            self.cluster.mount_succeeds(number, connection, notify_daemon=False)
        self.cluster.client_dies(number, connection)

    def _do_umount(self, words: list[str]) -> None:
        silent = words[0] == "silently"
        node, fs = words[1:] if silent else words
        self.cluster.umount(_number(node), fs, silent=silent)

    def _do_busy(self, words: list[str]) -> None:
        self.cluster.nodes[_number(words[0])].busy.add(words[1])

    def _do_free(self, words: list[str]) -> None:
        self.cluster.nodes[_number(words[0])].busy.discard(words[1])

    def _do_pin(self, words: list[str]) -> None:
        node = self.cluster.nodes[_number(words[0])]
        node.kernel = replace(node.kernel, pinned=node.kernel.pinned | {words[1]})

    def _do_unpin(self, words: list[str]) -> None:
        node = self.cluster.nodes[_number(words[0])]
        node.kernel = replace(node.kernel, pinned=node.kernel.pinned - {words[1]})

    def _do_refuse(self, words: list[str]) -> None:
        self.cluster.nodes[_number(words[0])].refusals[words[1], "".join(words[2:]), ""] = ENOMEM

    def _do_accept(self, words: list[str]) -> None:
        self.cluster.nodes[_number(words[0])].refusals.clear()

    # fencing

    def _fence(self, words: list[str], *, ok: bool) -> None:
        w = self.cluster
        alive = [w.nodes[actor].ocfs2 is not None for actor, _ in w.fences]
        index = next((i for i, (_, n) in enumerate(w.fences) if alive[i] and n == _number(words[0])), None)
        if index is None:
            raise TranscriptError(f"nobody fences {words[0]}")
        w.fence_done(index, ok=ok)

    def _do_fenced(self, words: list[str]) -> None:
        self._fence(words, ok=True)

    def _do_fence(self, words: list[str]) -> None:
        if words[0] == "now":
            self.cluster.fence_now(_number(words[1]), _number(words[2]))
        else:
            self._fence(words[1:], ok=False)

    def _do_lower(self, words: list[str]) -> None:
        if not self.cluster.lower_votes(_number(words[0])):
            raise TranscriptError(f"{words[0]} has quorum")

    def _do_timeout(self, words: list[str]) -> None:
        self.cluster.end_call([call.caller for call in self.cluster.san.calls].index(_number(words[0])))

    def _do_ports(self, words: list[str]) -> None:
        self.cluster.set_ports(_number(words[0]), **{words[1]: words[2:]})

    def _do_level(self, words: list[str]) -> None:
        w, caller, target = self.cluster, *map(_number, words)
        state = w.nodes[caller].ocfs2
        life = next(x for x, fence in state.fences.items() if x.node == target and fence.phase is FencePhase.RUNNING)
        if is_wanted(state, life, w.now):
            w.narrate(f"n{caller} ocfs2: tries the next level for n{target}")
        else:
            w.fence_done(w.fences.index((caller, target)), ok=False, text="the next level was not tried")

    def _do_wipe(self, _: list[str]) -> None:
        self.cluster.wipe()

    def _do_unfence(self, words: list[str]) -> None:
        self.cluster.poll(_number(words[0]), operator=True)

    def _do_acknowledge(self, words: list[str]) -> None:
        w, number = self.cluster, _number(words[0])
        w.connections += 1
        w.nodes[number].clients[w.connections] = Client(number, "the operator", "", mounts=False, hold=True)
        peer = Peer(1000 + w.connections, 0, float(w.connections), "ocfs2_hb_ctl", trusted=True)
        w.ocfs2(number, ClientOpened(w.connections, peer), ClientRequest(w.connections, Fenced(words[1], "-")))

    def _do_lie(self, words: list[str]) -> None:
        self.cluster.falsely_fenced.add(self.cluster.life(_number(words[1])))
        self._do_acknowledge(words)

    # order and time

    def _do_hold(self, words: list[str]) -> None:
        self.cluster.held.add(_thing(words))

    def _do_release(self, words: list[str]) -> None:
        self.cluster.held.discard(_thing(words))

    def _do_step(self, words: list[str]) -> None:
        w, choice = self.cluster, _choice(words)
        until = " ".join(words).partition(" until ")[2]
        times = int(words[-1]) if words[-1].isdigit() else 1
        reported = len(w.lines)
        for i in range(_MOST_STEPS):
            if any(until in line for line in w.lines[reported:]) if until else i == times:
                return
            held, w.held = w.held, set()
            possible = next((c for c in w.choices() if c[: len(choice)] == choice), None)
            w.held = held
            if not possible:
                raise TranscriptError(f"step {words}: there is nothing to do")
            w.do(possible)
            w.settle()
        raise TranscriptError(f"step {words}: it never comes")

    def _do_read(self, words: list[str]) -> None:
        self.cluster.read_all(_number(words[0]))

    def _do_wait(self, words: list[str]) -> None:
        self.cluster.wait(float(words[0]))

    # views

    def _do_show(self, words: list[str]) -> None:
        for node in self.cluster.nodes.values():
            if not node.power:
                self.cluster.lines.append(f"n{node.number}: off")
            else:
                views = {"tree": tree, "locks": locks}
                shown = views[words[0]](node) if words[0] in views else group(node, words[0])
                self.cluster.lines.append(f"n{node.number} {words[0]}: {shown}")


def _number(name: str) -> int:
    if not (name.startswith("n") and name[1:].isdigit()):
        raise TranscriptError(f"no node: {name}")
    return int(name[1:])


def _choice(words: list[str]) -> Choice:
    daemon, _, stream = words[1].partition(".")
    if stream:
        return ("deliver", words[0][1:], {"o2cb": O2CB, "ocfs2": OCFS2}[daemon], stream)
    one_word = words[1] in ("connect", "kernel", "uevent", "agent", "poll", "ask")
    return (words[1] if one_word else " ".join(words[1:3]), words[0][1:])


def _thing(words: list[str]) -> str:
    choice = _choice(words)
    return f"{words[0]} {choice[2]}.{choice[3]}" if choice[0] == "deliver" else f"{words[0]} {choice[0]}"
