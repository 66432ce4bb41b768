"""The [fencing] table of the configuration, with its devices."""

import re
from typing import Annotated, Any, Final, Literal, Self

from pydantic import Field, field_validator, model_validator

from libo2cb.config.values import SECRET, AbsolutePath, Argument, AtKey, Choice, ConfigTable, Name, Seconds
from libo2cb.wording import describe_invisible

AGENTS_DELAY: Final = 20.0
"""Default fencing.delay with agents, in seconds: longer than a power switch usually takes."""
ALL_NODES: Final = "*"
VERBOSE_OPTIONS: Final = frozenset({"verbose", "verbose_level", "debug", "debug_file"})
"""Options that make an agent log everything that it sends to its device."""
OWN_FLAGS: Final = {"plain_preempt": False, "aptpl": True}
"""Options that are on or off, and that the daemons read themselves, with their defaults."""
_OFF: Final = frozenset({"false", "no", "n", "off", "0"})


def option_name(typed: str) -> str:
    """Normalize an option name to the form that agents read on stdin: "--SSL-insecure" becomes ssl_insecure."""
    return typed.strip().lstrip("-").lower().replace("-", "_")


class FenceDevice(ConfigTable):
    """A table [[fencing.device]]: one fence agent, set up for one node or for all.

    Attributes:
        node: the name of the node that it fences. By default it serves every node, and is given the name as its plug.
        agent: the program: a name such as fence_ipmilan, or an absolute path.
        options: of the agent.
        secrets: a file with more options, NAME=VALUE, that only root can read.
        level: all devices of a level must succeed. The next level is tried when one fails.
        unfence: `fence unfence` switches it on, also where the agent does not ask for that.
    """

    node: Name = ALL_NODES
    agent: Name
    options: tuple[tuple[str, str], ...] = ()
    secrets: AbsolutePath | None = None
    level: Annotated[int, Field(ge=1, le=9)] = 1
    unfence: bool = False

    @field_validator("agent")
    @classmethod
    def _program(cls, agent: str) -> str:
        if not agent.startswith("/") and not re.fullmatch(r"[\w.+-]+", agent):
            raise ValueError("must be a name such as fence_ipmilan, or an absolute path; its options belong in options")
        return agent

    @field_validator("options", mode="before")
    @classmethod
    def _options(cls, typed: Any) -> tuple[tuple[str, str], ...]:
        if not isinstance(typed, dict):
            raise ValueError('must be a table: write  options = { ip = "10.0.1.1", username = "admin" }')  # noqa: TRY004 (for pydantic)
        found: dict[str, str] = {}
        for key, value in typed.items():
            name = option_name(key)
            if not re.fullmatch(r"\w+", name) or name in found:
                raise AtKey(key, "an option name consists of letters, digits and _, and may appear only once")
            if name == "action":
                raise AtKey(key, "is set automatically for each call of the agent: remove it")
            if SECRET.fullmatch(name):
                raise AtKey(
                    key, 'passwords do not belong here: move it to a file of its own, named by secrets = "FILE"'
                )
            if not isinstance(value, str | int | float) or describe_invisible(str(value)):
                raise AtKey(key, "must be a number, true, false, or one line of text without hidden characters")
            if name in OWN_FLAGS and str(value).strip().lower() in _OFF:
                found |= {name: "0"} if OWN_FLAGS[name] else {}
                continue
            if value is not False:  # agents treat a flag as set even if its value is 0
                found[name] = "1" if value is True else str(value).strip()
        return tuple(found.items())

    @model_validator(mode="after")
    def _discreet(self) -> Self:
        if self.secrets and (loud := sorted(VERBOSE_OPTIONS & dict(self.options).keys())):
            raise AtKey("options", f"with {loud[0]} the agent may write its secrets to a log: remove it")
        return self

    @property
    def is_sbd(self) -> bool:
        """Whether the agent is fence_sbd, by its name. The daemon must know before it has run any agent."""
        return "fence_sbd" in self.agent.rpartition("/")[2]


class Fencing(ConfigTable):
    """Table [fencing].

    Attributes:
        kind: "manual" (an operator runs `ocfs2_ctl fence ack NODE`), "agents", "pacemaker", "command", "heartbeat"
            (O2CB resets the node), or "none", which loses data if a node that is believed dead still writes. Default:
            manual; heartbeat on O2CB, and command in the sandbox.
        command: program and arguments, run without a shell.
        device: the fence agents of all nodes, in order.
        timeout: seconds until a call of the command, or of an agent, counts as failed.
        retry: seconds from a failed try to the next.
        retry_max: the pause doubles from try to try, up to this many seconds.
        survivor: which of two nodes survives a cut; that with the lower number unless given.
        delay: seconds that the other one waits before it fences the survivor.
        test_every: seconds from one test of the devices to the next.
        cache_survives: whether a reported write cache outlasts a crash of the array. None counts as false, but
            makes the setups ask.
    """

    kind: Annotated[Literal["none", "manual", "command", "agents", "pacemaker", "heartbeat"], Choice] = "manual"
    command: Annotated[tuple[Argument, ...], Field(strict=False)] = ()
    device: Annotated[tuple[FenceDevice, ...], Field(strict=False)] = ()
    timeout: Seconds = 60.0
    retry: Seconds = 5.0
    retry_max: Seconds = 60.0
    survivor: Name | None = None
    delay: Annotated[float, Field(ge=0, le=86400, allow_inf_nan=False)] | None = None
    test_every: Seconds = 86400.0
    cache_survives: bool | None = None

    @field_validator("device", mode="before")
    @classmethod
    def _tables(cls, typed: Any) -> Any:
        if not isinstance(typed, list | tuple) or not all(isinstance(each, dict | FenceDevice) for each in typed):
            raise ValueError("each device is a table with two brackets: write  [[fencing.device]]")
        return typed

    @model_validator(mode="after")
    def _fits(self) -> Self:
        if self.kind != "agents" and self.device:
            raise AtKey("kind", f'fencing.device would never be used with kind = "{self.kind}"; set kind = "agents"')
        if self.kind == "agents" and not self.device:
            raise AtKey("kind", 'with "agents" each node needs a [[fencing.device]] table with node and agent')
        if self.kind == "command" and not self.command:
            raise AtKey(
                "command",
                'fencing.kind is "command", so fencing.command must name the program that powers a node off, such'
                ' as command = ["/usr/local/sbin/fence", "--off"]',
            )
        if self.kind != "command" and self.command:
            raise AtKey("kind", f'fencing.command would never be run with kind = "{self.kind}"; set kind = "command"')
        acting = {(d.node.casefold(), d.level) for d in self.device if "fence_heuristics_" not in d.agent}
        for device in self.device:
            if acting.isdisjoint({(device.node.casefold(), device.level), (ALL_NODES, device.level)}):
                raise AtKey("device", f"{device.agent} powers nothing off: give {device.node} a device at its level")
        return self

    @property
    def mode(self) -> Literal["none", "manual", "command"]:
        """The kind as the state machines and status see it: every automatic method counts as "command"."""
        return "none" if self.kind == "none" else "manual" if self.kind == "manual" else "command"

    @property
    def is_automatic(self) -> bool:
        """Whether a failed node is fenced without an operator, by whichever method."""
        return self.mode == "command"

    @property
    def asks_pacemaker(self) -> bool:
        """Whether a fence goes through Pacemaker, also by way of a command such as stonith_admin."""
        return self.kind == "pacemaker" or any("stonith" in word for word in self.command)

    @property
    def survivor_delay(self) -> float:
        """The effective delay. A command has none by default: it may have its own delay, favoring the other node."""
        if not self.is_automatic:
            return 0.0
        if self.delay is not None:
            return self.delay
        return AGENTS_DELAY if self.kind == "agents" or self.survivor else 0.0

    def devices_of(self, node: str) -> list[FenceDevice]:
        """Return a node's devices, sorted by level and then in file order.

        A table for all nodes is returned with this node's name, unless the node has its own table with the same agent
        and level.
        """
        own = {(d.agent, d.level) for d in self.device if d.node.casefold() == node.casefold() != ALL_NODES}
        found = [
            d.model_copy(update={"node": node}) if d.node == ALL_NODES else d
            for d in self.device
            if d.node.casefold() == node.casefold() or (d.node == ALL_NODES and (d.agent, d.level) not in own)
        ]
        return sorted(found, key=lambda d: d.level)

    @property
    def named_nodes(self) -> list[str]:
        """The nodes that have a table of their own."""
        return list(dict.fromkeys(d.node for d in self.device if d.node != ALL_NODES))
