"""The plugin interface.

A plugin is a service of ocfs2_controld that has its own descriptors and timers. It reads the controller's state and
never changes it. To add one, write a subclass of `Plugin` and add a line to `plugins/registry.py`.

A plugin fails closed. If it raises, the daemon stops that plugin alone and reports it in status; membership, fencing
and recovery go on. This covers its import, its constructor, the methods of `Plugin`, and whatever it runs through
`PluginContext.guard`, `spawn` and `channel`.
"""

from asyncio import Task
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, ParamSpec, Protocol

from libo2cb.config import Config
from libo2cb.daemon.logs import Logger
from libo2cb.engine.port import ChannelPort
from libo2cb.status.schema import Ocfs2Report
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.events import Event
from ocfs2_controld.core.state import State
from protocol.frozen import frozen

if TYPE_CHECKING:
    from libo2cb.fence.method import FenceContext
    from libo2cb.fence.scsi.record import Record

P = ParamSpec("P")


class PluginContext(Protocol):
    """What the daemon offers to one plugin."""

    config: Config
    logger: Logger

    def now(self) -> float:
        """Return the current time on the clock that the deadlines in the controller's state refer to."""

    def post(self, event: Event) -> None:
        """Queue an event for the controller."""

    def evict(self, node: int, reason: str) -> None:
        """Have corosync evict a node. That is not a fence."""

    def block_joins(self, reason: str, *, refuse: bool = False) -> None:
        """Make joins of lockspaces wait, or fail if `refuse` is set. An empty reason lifts this plugin's block."""

    def channel(self, name: str) -> ChannelPort:
        """Return a new CPG channel, not started. Pass a guarded callback to its `start`."""

    def guard(self, callback: Callable[P, object]) -> Callable[P, None]:
        """Wrap a callback: an exception in it fails the plugin, and it is not called once the plugin has failed."""

    def spawn(self, work: Coroutine[None, None, None]) -> Task[None]:
        """Run a task: an exception in it fails the plugin. It is cancelled when the plugin fails or is closed."""

    def fail(self, reason: str, remedy: str = "") -> None:
        """Fail the plugin for a known reason. The default remedy is a restart of the daemon."""

    def plugin(self, name: str) -> "Plugin | None":
        """Return another plugin, or None if it is not enabled or has failed."""

    def fence_context(self, engine: Engine) -> "FenceContext":
        """Return what a fence method needs to know of the cluster."""

    def provide_reservations(self, source: "Callable[[State], Record | None]") -> None:
        """Name the function that gives fences the keys. Their threads call it, also after the plugin has failed."""


class Plugin:
    """Base class of plugins. Every method is optional, is called on the event loop, and must not block."""

    def __init__(self, context: PluginContext) -> None:
        self.context = context

    async def start(self) -> None:
        """Start serving. Called before the controller's first step; slow work belongs in `context.spawn`."""

    def update(self, state: State) -> None:
        """Follow the state after each step of the controller. Parts that did not change are the same objects."""

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Return the status report with this plugin's facts added."""
        return report

    async def before_reset(self) -> None:
        """Finish writing what the next boot needs. This node is fenced, and resets itself within half a second."""

    async def on_failure(self) -> None:
        """Enter a safe state after a failure, perhaps in the middle of `start`. Only `close` is called after this."""
        await self.close()

    async def close(self) -> None:
        """Stop, and keep what the next daemon needs. May be called twice, and without `start`."""


@frozen
class PluginSpec:
    """The entry of one plugin in plugins/registry.py.

    Attributes:
        name: identifies the plugin in status and log.
        target: its class, as "module:Class" below ocfs2_controld. It is imported only if the plugin is enabled.
        enabled: whether a configuration uses the plugin.
        impact: what stops working when the plugin fails, for status.
        blocks_joins: the plugin protects data, so no lockspace may be joined once it has failed.
    """

    name: str
    target: str
    enabled: Callable[[Config], bool]
    impact: str
    blocks_joins: bool = False
