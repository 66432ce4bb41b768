"""The commands that advice gives, for a node's driver and membership layer. Pure."""

import shlex
from errno import EACCES, EPERM, EROFS
from typing import Final

from libo2cb.drivers import DriverTraits, traits
from libo2cb.engine.kinds import UNKNOWN, EngineKind, engine_kind
from libo2cb.wording import shortage, switch_off
from protocol.frozen import frozen

_FORBIDDEN: Final = frozenset({EACCES, EPERM, EROFS})


START_ENGINE: Final = UNKNOWN.start
"""The advice if the membership layer is not known."""


@frozen
class Setup:
    """The parts of a node's configuration on which advice depends.

    Attributes:
        driver: kernel.driver of its configuration.
        engine: engine.kind; "" where it is not known.
        node: the node's name in the sandbox.
        home: the sandbox's directory, if `o2cb_sandbox` needs it as an option; otherwise empty.
    """

    driver: str = "links"
    engine: str = ""
    node: str = ""
    home: str = ""

    @property
    def traits(self) -> DriverTraits:
        """The driver's record."""
        return traits(self.driver)

    @property
    def kind(self) -> EngineKind:
        """The membership layer's record."""
        return engine_kind(self.engine)

    def _filled(self, advice: str) -> str:
        return advice.format(sandbox=self.sandbox(), node=shlex.quote(self.node))

    @property
    def real_kernel(self) -> bool:
        """Whether the daemons drive a kernel, and not a directory of the sandbox."""
        return not self.traits.simulated and not (self.traits.lockspaces and self.kind.in_sandbox)

    def sandbox(self, *words: str) -> str:
        """A command of the sandbox."""
        home = ("--home", self.home) if self.home else ()
        return shlex.join(("o2cb_sandbox", *home, *words))

    @property
    def engine_unavailable(self) -> str:
        """Says so, with the name by which the administrator knows the engine."""
        return f"{self.kind.title} is unavailable"

    @property
    def start_engine(self) -> str:
        """What to do while the cluster engine cannot be used."""
        return self._filled(self.kind.start)

    @property
    def revive_engine(self) -> str:
        """What to do when the cluster engine may hang."""
        return self._filled(self.kind.revive)

    def switch_off(self, name: str, *, unseen: bool) -> str:
        """What to do about a failed node (see `wording.switch_off`); the sandbox has commands for it."""
        if not self.kind.in_sandbox or self.real_kernel:
            return switch_off(name, unseen=unseen)
        return switch_off(name, unseen=unseen, by=self.sandbox("kill", name), start=self.sandbox("start", name))

    @property
    def restart_all(self) -> str:
        """How to restart the daemons so that they remove the old cluster from the kernel, after its name has changed.

        `ocfs2_ctl replace` would keep it, and the kernel holds only one. With the driver dlm the
        same holds for a new address of this node.
        """
        if self.traits.lockspaces:
            by_hand = "stop ocfs2_controld and then o2cb_controld with SIGTERM, and start them again"
            how = "systemctl restart ocfs2_controld o2cb_controld" if self.kind.real_machines else by_hand
            return f"unmount here and leave all other lockspaces, then {how}"
        if not self.kind.real_machines or self.traits.simulated:
            return "unmount here, then stop this node's daemons with SIGTERM, and start them again"
        daemons = " ".join(self.traits.daemons)
        return f"unmount here, then systemctl restart {daemons}"

    def for_errno(self, errno: int) -> str:
        """What to do about a kernel error that has no more specific advice."""
        if not self.real_kernel:
            return "make sure that this daemon's user may write to kernel.root, and that its disk has room"
        if errno in _FORBIDDEN:
            return "run this daemon as root"
        return shortage(errno) or "look for the cause in the kernel's log (dmesg)"

    @property
    def successor(self) -> str:
        """What to do after a daemon has exited to be replaced."""
        if self.kind.in_sandbox:
            return f"Start it again now: {self.sandbox('start', self.node)}"
        return "systemd starts it again if it runs as a unit; otherwise start it now."

    def start(self, daemon: str) -> str:
        """The command that starts a daemon on this node, and what happens until then."""
        if self.traits.disk_heartbeat:
            meanwhile = "until then mounts keep working, but no node is added, removed or changed"
        elif daemon == "ocfs2_controld":
            meanwhile = "if this node uses a volume, the others have it fenced after timeouts.grace"
        else:
            meanwhile = "until then mounts are kept, but no new one is possible"
            if self.traits.lockspaces:
                meanwhile += ", and no failed node is recovered"
        if self.kind.in_sandbox:
            return f"{self.sandbox('start', self.node)}; {meanwhile}"
        if self.traits.simulated:
            return f"{daemon} --config FILE, with the file that is read here; {meanwhile}"
        return f"systemctl start {daemon}; {meanwhile}"


DEFAULT_SETUP: Final = Setup()
"""For a node whose membership layer is not known."""
