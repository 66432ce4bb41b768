"""What a node runs with, and what is typed there: each line that an operator is told to type, for its setup. Pure."""

import shlex
from errno import EACCES, EPERM, EROFS
from typing import Final

from libo2cb.drivers import DriverTraits, traits
from libo2cb.engine.kinds import UNKNOWN, EngineKind, engine_kind
from libo2cb.wording import shortage, switch_off
from protocol.frozen import frozen

_FORBIDDEN: Final = frozenset({EACCES, EPERM, EROFS})


START_ENGINE: Final = UNKNOWN.start
"""Said where the engine is not known."""


@frozen
class Setup:
    """What a node runs with, as far as what is typed there depends on it.

    Attributes:
        driver: kernel.driver of its configuration.
        engine: engine.kind; "" where it is not known.
        node: the node's name in the sandbox.
        home: the sandbox's directory, where `o2cb_sandbox` has to be told; else empty.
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
    def start_engine(self) -> str:
        """What to do while the cluster engine cannot be used."""
        return self._filled(self.kind.start)

    @property
    def revive_engine(self) -> str:
        """What to do when the cluster engine may hang."""
        return self._filled(self.kind.revive)

    def switch_off(self, name: str, *, unseen: bool) -> str:
        """What to do about a lost node, as `wording.switch_off` says it; the sandbox has commands for it."""
        if not self.kind.in_sandbox or self.real_kernel:
            return switch_off(name, unseen=unseen)
        return switch_off(name, unseen=unseen, by=self.sandbox("kill", name), start=self.sandbox("start", name))

    @property
    def begin_anew(self) -> str:
        """What to do when the engine serves another cluster than the daemons, which take the old one down as they end.

        `ocfs2_ctl replace` would leave it standing, and the kernel has room for one. With the driver dlm the
        same holds for a new address of this node.
        """
        if self.traits.lockspaces:
            by_hand = "end ocfs2_controld and after it o2cb_controld by SIGTERM, and start them again"
            how = "systemctl restart ocfs2_controld o2cb_controld" if self.kind.real_machines else by_hand
            return f"unmount here and leave all other lockspaces, then {how}"
        if not self.kind.real_machines or self.traits.simulated:
            return "unmount here, then end the daemons of this node by SIGTERM, and start them again"
        daemons = " ".join(self.traits.daemons)
        return f"unmount here, then systemctl restart {daemons}"

    def for_errno(self, errno: int) -> str:
        """What to do about a refusal of the kernel that means nothing particular."""
        if not self.real_kernel:
            return "see that this daemon's user may write to kernel.root, and that its disk has room"
        if errno in _FORBIDDEN:
            return "run this daemon as root"
        return shortage(errno) or "see in the kernel's log (dmesg) what the matter is"

    @property
    def successor(self) -> str:
        """What follows when a daemon has made room for another run of it."""
        if self.kind.in_sandbox:
            return f"Start its successor now: {self.sandbox('start', self.node)}"
        return "systemd starts its successor, where its unit runs; else start it now."

    def start(self, daemon: str) -> str:
        """The line that starts a daemon of this node, and what holds meanwhile."""
        if self.kind.in_sandbox:
            return f"{self.sandbox('start', self.node)}; meanwhile all stays as it stands"
        if self.traits.simulated:
            return f"{daemon} --config FILE, with the file that is read here; meanwhile all stays as it stands"
        if self.traits.disk_heartbeat:
            return f"systemctl start {daemon}; meanwhile mounts go on, and no node comes, goes or moves"
        return f"systemctl start {daemon}; meanwhile mounts stay, and none begins"


PLAIN: Final = Setup()
"""Of a node whose engine is not known."""
