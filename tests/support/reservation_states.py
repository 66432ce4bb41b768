"""Builds the inputs of the rules for SCSI reservations."""

from dataclasses import replace

from libo2cb.fence.scsi.rules import (
    Cluster,
    Node,
    Reading,
)


def disks(a, b=None, *, reserved=True):
    return [Reading("a", frozenset(a), reserved), Reading("b", frozenset(a if b is None else b), reserved)]


def cluster(n1=None, n2=None, n3=None, **more):
    nodes = (replace(Node(n, f"n{n}", n), **(it or {})) for n, it in enumerate((n1, n2, n3), 1))
    return Cluster(1, tuple(nodes), **more)
