"""The configuration of both daemons and the tools: one TOML file, validated when it is read.

Nothing is guessed: an unknown key is an error, the membership layer and the kernel driver must be named, and the
sandbox is never a fallback. Each error gives the file, line and key.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    Field,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)

from libo2cb.config.fencing import Fencing
from libo2cb.config.problems import ConfigError, Problem, problems_of
from libo2cb.config.reading import parse_toml, read_text
from libo2cb.config.text import plain
from libo2cb.config.values import (
    AbsolutePath,
    AtKey,
    Choice,
    ClusterName,
    ConfigTable,
    Name,
    Port,
    SameDisks,
    Seconds,
    SocketName,
    normalize_choice,
)

DEFAULT_PATH: Final = Path("/etc/ocfs2/controld.toml")
STATE_DIR: Final = Path("/var/lib/ocfs2-controld")
ENVIRONMENT: Final = "OCFS2_CONTROLD_CONFIG"
_ENGINE_DEFAULTS: Final[Mapping[str, Mapping[str, Mapping[str, object]]]] = {
    "sandbox": {"fencing": {"kind": "command"}},
    # o2net has port 7777, and the control volume blocks for minutes while O2CB recovers a node.
    "o2cb": {"fencing": {"kind": "heartbeat"}, "cluster": {"port": 21064}, "timeouts": {"grace": 240.0, "join": 60.0}},
}
"""By engine.kind and table: the defaults that differ from the usual ones."""
_KERNEL_IDLE_MS: Final = 30_000


class Cluster(ConfigTable):
    """Table [cluster].

    Attributes:
        name: 1 to 16 bytes. When given, an engine that serves another cluster is refused.
        port: TCP port of the kernels' cluster traffic, one per cluster.
        detour: while the DLM's link to a node is down, route its traffic over another of corosync's links.
        same_disks: lists of the identifiers under which different nodes see one disk.
    """

    name: ClusterName | None = None
    port: Port = 7777
    detour: bool = False
    same_disks: SameDisks = ()


class Node(ConfigTable):
    """Table [node]: what may differ between the nodes.

    Attributes:
        diskless: this member has no shared disk. It joins no lockspace, and ignores the table [fencing].
    """

    diskless: bool = False


class Engine(ConfigTable):
    """Table [engine].

    Attributes:
        kind: which cluster engine tells who is here.
        hub: the sandbox's hub (its socket). Sandbox only, and needed there.
        node: name of this node in the sandbox, as the hub knows it. Sandbox only, and needed there.
        volume: the mount point of the control volume, a classic OCFS2 volume. With "o2cb" only, and needed there.
    """

    kind: Annotated[Literal["corosync", "o2cb", "sandbox"], Choice]
    hub: SocketName | None = None
    node: Name | None = None
    volume: AbsolutePath | None = None

    @field_validator("hub", "node")
    @classmethod
    def _sandbox_only(cls, value: str | None, info: ValidationInfo) -> str | None:
        if (kind := info.data.get("kind", "sandbox")) != "sandbox" and value is not None:
            raise ValueError(f"only the sandbox has this key; {kind} identifies this node by itself (remove it)")
        return value

    @model_validator(mode="after")
    def _complete(self) -> Self:
        missing = [key for key in ("hub", "node") if getattr(self, key) is None]
        if self.kind == "sandbox" and missing:
            needed = " and ".join(f"engine.{key}" for key in missing)
            raise AtKey(missing[0], f"the sandbox also needs {needed}; `o2cb_sandbox up` writes them")
        if self.kind == "o2cb" and self.volume is None:
            raise AtKey("volume", 'o2cb also needs the mount point of the control volume: volume = "/srv/control"')
        if self.kind != "o2cb" and self.volume is not None:
            raise AtKey("volume", 'only kind = "o2cb" has a control volume: remove this key')
        return self


class Kernel(ConfigTable):
    """Table [kernel].

    Attributes:
        driver: how nodes and groups are told to the kernel: "dlm" (fs/dlm of stock kernels), "links" (user heartbeat),
            "classic" (disk heartbeat), "sandbox" (links on a directory tree).
        root: where the tree is: the mount point of configfs, or the sandbox's directory (needed there). With "dlm" it
            always names a sandbox's directory.
        dirty_limit_mib: how much unwritten data of each OCFS2 volume the page cache may hold; 0 for no limit.
        safe_writes: whether a writable mount needs its filesystem's module, ocfs2_safe_writes or gfs2_safe_writes.
    """

    driver: Annotated[Literal["dlm", "links", "classic", "sandbox"], Choice]
    root: AbsolutePath | None = None
    dirty_limit_mib: Annotated[int, Field(ge=0, le=1_048_576)] = 256
    safe_writes: bool = True

    @model_validator(mode="after")
    def _complete(self) -> Self:
        if self.driver == "sandbox" and self.root is None:
            raise AtKey(
                "root", "the sandbox also needs kernel.root, the directory that simulates the kernel's configfs tree"
            )
        return self

    @property
    def tree(self) -> Path:
        """The root of the kernel's tree: `root` if set, otherwise /sys/kernel/config."""
        return self.root or Path("/sys/kernel/config")


class Sockets(ConfigTable):
    """Table [sockets]. A leading "@" is an abstract name, anything else a path.

    Attributes:
        clients: where ocfs2_controld hears mount.ocfs2 and the other tools.
        ordering: where o2cb_controld hears ocfs2_controld.
        run: run directory: pid files and node locks. It outlives the daemons.
        max_per_uid: connections that one uid may hold on one socket; root's are counted apart.
        dlm_tool: with the driver dlm, whether ocfs2_controld answers `dlm_tool` on dlm_controld's two abstract sockets.
            Unless given: yes on a real kernel, no in the sandbox, whose nodes share those names.
    """

    clients: SocketName = "@ocfs2_controld_sock"
    ordering: SocketName = "@o2cb_controld_sock"
    run: AbsolutePath = Path("/run/ocfs2")
    max_per_uid: Annotated[int, Field(ge=1, le=100_000)] = 1000
    dlm_tool: bool | None = None

    @field_validator("ordering")
    @classmethod
    def _distinct(cls, value: str, info: ValidationInfo) -> str:
        if value == info.data.get("clients"):
            raise ValueError(f'"{value}" is also sockets.clients: the two sockets need different names')
        return value


class Log(ConfigTable):
    """Table [log].

    Attributes:
        format: "human", one readable line an event, or "json".
        level: the least that is written. The ring behind DUMP keeps everything.
    """

    format: Annotated[Literal["human", "json"], Choice] = "human"
    level: Annotated[Literal["debug", "info", "warning", "error"], Choice] = "info"


class Timeouts(ConfigTable):
    """Table [timeouts], in seconds.

    Attributes:
        mount: how long a MOUNT may wait before it is refused.
        grace: how long a daemon may be away before its node is fenced.
        join_delay: how long a cluster that starts without knowing waits for nodes that it has not seen.
        join: with the driver dlm, how long a mount may wait inside the kernel, where it holds up all others.
        restart: how long the fence of a node waits after its corosync, or ours, was stopped; 0 for not at all.
        reconnect: how long the fence of a node waits after it has fallen silent; 0 for not at all.
        stuck: how long one node may be without its disks or the DLM's network before it is fenced; None for ever.
    """

    mount: Seconds = 300.0
    grace: Seconds = 30.0
    join_delay: Annotated[float, Field(ge=0, le=86400, allow_inf_nan=False)] = 30.0
    join: Seconds = 10.0
    restart: Annotated[float, Field(ge=0, le=86400, allow_inf_nan=False)] = 30.0
    reconnect: Annotated[float, Field(ge=0, le=120, allow_inf_nan=False)] = 0.0
    stuck: Annotated[float, Field(ge=30, le=86400, allow_inf_nan=False)] | None = None


class O2cb(ConfigTable):
    """Table [o2cb]: the time-outs of o2cb's kernel modules. One that is not given keeps the kernel's value.

    Attributes:
        dead_threshold: missed disk heartbeats, of two seconds each, after which a node is dead.
        idle_timeout_ms: silence after which a connection is dead.
        keepalive_delay_ms: silence after which a keepalive is sent.
        reconnect_delay_ms: pause between attempts to connect.
    """

    dead_threshold: Annotated[int, Field(ge=7, le=43200)] | None = None
    idle_timeout_ms: Annotated[int, Field(ge=5000, le=86_400_000)] | None = None
    keepalive_delay_ms: Annotated[int, Field(ge=1000, le=86_400_000)] | None = None
    reconnect_delay_ms: Annotated[int, Field(ge=2000, le=86_400_000)] | None = None

    @model_validator(mode="after")
    def _keepalive_comes_first(self) -> Self:
        idle = self.idle_timeout_ms or _KERNEL_IDLE_MS
        if (self.keepalive_delay_ms or 0) >= idle:
            raise AtKey("keepalive_delay_ms", f"must be less than o2cb.idle_timeout_ms, which is {idle}")
        return self

    @property
    def given(self) -> dict[str, int]:
        """The time-outs that are set."""
        return self.model_dump(exclude_none=True)


class Status(ConfigTable):
    """Table [status].

    Attributes:
        waiting: seconds after which whatever waits says for what. Never more than 5.
        ring: bytes of log that are kept for `debugfs.ocfs2 -R "controld dump"`.
    """

    waiting: Annotated[float, Field(gt=0, le=5, allow_inf_nan=False)] = 5.0
    ring: Annotated[int, Field(ge=4096, le=2 << 20)] = 1 << 20


class Config(ConfigTable):
    """The whole file. Frozen: a daemon reads it once, at start."""

    engine: Engine
    kernel: Kernel
    cluster: Cluster = Cluster.model_construct()
    node: Node = Node.model_construct()
    sockets: Sockets = Sockets.model_construct()
    fencing: Fencing = Fencing.model_construct()
    log: Log = Log.model_construct()
    timeouts: Timeouts = Timeouts.model_construct()
    status: Status = Status.model_construct()
    o2cb: O2cb = O2cb.model_construct()

    @field_validator("o2cb")
    @classmethod
    def _not_with_dlm(cls, table: O2cb, info: ValidationInfo) -> O2cb:
        if table.given and "kernel" in info.data and info.data["kernel"].driver == "dlm":
            where = "the o2cb service takes its time-outs from /etc/default/o2cb"
            raise AtKey(next(iter(table.given)), f'has no effect with kernel.driver "dlm": remove it ({where})')
        return table

    @model_validator(mode="before")
    @classmethod
    def _engine_defaults(cls, data: Any) -> Any:
        if not isinstance(data, dict) or not isinstance(engine := data.get("engine"), dict):
            return data
        defaults = _ENGINE_DEFAULTS.get(str(normalize_choice(engine.get("kind"))), {})
        given = {table: data.get(table, {}) for table in defaults}
        return data | {table: {**defaults[table], **keys} for table, keys in given.items() if isinstance(keys, dict)}

    @field_validator("kernel")
    @classmethod
    def _driver_fits_engine(cls, kernel: Kernel, info: ValidationInfo) -> Kernel:
        if "engine" in info.data and info.data["engine"].kind == "o2cb" and kernel.driver != "dlm":
            raise AtKey("driver", 'engine.kind = "o2cb" works only with driver = "dlm"')
        return kernel

    @field_validator("node")
    @classmethod
    def _diskless_fits(cls, node: Node, info: ValidationInfo) -> Node:
        if node.diskless and "engine" in info.data and info.data["engine"].kind == "o2cb":
            raise AtKey("diskless", 'with engine.kind = "o2cb" every node needs the control volume: remove this key')
        if node.diskless and "kernel" in info.data and info.data["kernel"].driver != "dlm":
            raise AtKey("diskless", 'works only with kernel.driver = "dlm": remove this key')
        return node

    @field_validator("fencing")
    @classmethod
    def _fencing_fits_engine(cls, fencing: Fencing, info: ValidationInfo) -> Fencing:
        if "engine" in info.data and info.data["engine"].kind != "o2cb" and fencing.kind == "heartbeat":
            raise AtKey("kind", '"heartbeat" needs engine.kind = "o2cb"; on corosync, use "agents"')
        # So a copy of the other nodes' file serves, and no daemon or command asks a device that is not there.
        return Fencing.model_construct() if "node" in info.data and info.data["node"].diskless else fencing

    def with_port(self, port: int | None) -> "Config":
        """Return the configuration with `--port` applied. None changes nothing."""
        if port is None:
            return self
        return self.model_copy(update={"cluster": self.cluster.model_copy(update={"port": port})})


def find_config(option: str | os.PathLike[str] | None, environ: Mapping[str, str] = os.environ) -> Path:
    """Return the configuration file to read: --config, else $OCFS2_CONTROLD_CONFIG, else /etc/ocfs2/controld.toml.

    Raises:
        ConfigError: there is no such file. The message explains how to set up a real cluster or a sandbox.
    """
    if option is not None:
        path, source = Path(option), "named by --config"
    elif environ.get(ENVIRONMENT):
        path, source = Path(environ[ENVIRONMENT]), f"named by ${ENVIRONMENT}"
    else:
        path, source = DEFAULT_PATH, "the default; no --config was given"
    try:
        path.stat()
    except (FileNotFoundError, NotADirectoryError) as error:
        raise _no_file(path, source) from error
    except OSError as error:
        raise ConfigError(path, (Problem("", f"cannot be read: {error.strerror} ({source})"),)) from error
    return path


def _no_file(path: Path, source: str) -> ConfigError:
    return ConfigError(
        path,
        (
            Problem(
                "",
                f"there is no such configuration file ({source}). For a real cluster write {DEFAULT_PATH}, or name"
                " another file with --config FILE. To try it on this machine without root, run `o2cb_sandbox up DIR`"
                " and pass --config the file in the directory of one of its nodes",
            ),
        ),
    )


def load(path: Path) -> Config:
    """Read and validate a configuration file.

    Raises:
        ConfigError: it cannot be read, is not valid TOML, or has invalid settings.
    """
    return parse(read_text(path), path)


def parse(text: str, path: Path = DEFAULT_PATH) -> Config:
    """Parse and validate a configuration string. `path` is used in error messages.

    Raises:
        ConfigError: it is not valid TOML, or has invalid settings.
    """
    data = parse_toml(text, path)
    try:
        return Config.model_validate(data)
    except ValidationError as error:
        raise ConfigError(path, problems_of(plain(text), error, Config)) from error
