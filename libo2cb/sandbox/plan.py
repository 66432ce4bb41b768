"""The definition of a sandbox cluster, DIR/nodes.json. Written by `up`, and by the hub when the nodelist changes."""

import json
import os
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Self

from libo2cb.engine.port import ConfiguredNode
from libo2cb.files import replace_file
from protocol.frozen import frozen


@frozen
class Plan:
    """The definition of a sandbox cluster.

    Attributes:
        nodes: the nodelist, sorted by number.
        two_node: with two nodes, one alone has quorum once it has seen both.
        seed: random seed for the skew between streams.
    """

    nodes: tuple[ConfiguredNode, ...]
    cluster: str = "demo"
    two_node: bool = False
    seed: int = 0

    @classmethod
    def of(cls, count: int, *, cluster: str = "demo", seed: int = 0, two_node: bool = False) -> Self:
        """Return a plan with nodes n1, n2, ... at the addresses 10.0.0.11, 10.0.0.12, ..."""
        nodes = tuple(ConfiguredNode(i, f"n{i}", f"10.0.0.{10 + i}") for i in range(1, count + 1))
        return cls(nodes, cluster, two_node, seed)

    @classmethod
    def read(cls, path: Path) -> Self:
        """Read the file.

        Raises:
            OSError: it cannot be read.
            ValueError: it is not in the format of write().
        """
        try:
            raw = json.loads(path.read_bytes())
            nodes = tuple(sorted(ConfiguredNode(int(i), str(name), str(address)) for i, name, address in raw["nodes"]))
            return cls(nodes, str(raw["cluster"]), bool(raw["two_node"]), int(raw["seed"]))
        except (ValueError, KeyError, TypeError, OverflowError, RecursionError) as error:
            raise ValueError(f"{path} is not what `o2cb_sandbox up` writes: {error}") from error

    def write(self, path: Path) -> None:
        """Replace the file atomically."""
        nodes = [(n.number, n.name, n.address) for n in self.nodes]
        plain = {"cluster": self.cluster, "two_node": self.two_node, "seed": self.seed, "nodes": nodes}
        replace_file(path, json.dumps(plain, indent=1) + "\n", draft=path.with_name(f"{path.name}.{os.getpid()}"))

    def with_nodes(self, nodes: Iterable[ConfiguredNode]) -> Self:
        """Return a copy with another nodelist."""
        return replace(self, nodes=tuple(nodes))
