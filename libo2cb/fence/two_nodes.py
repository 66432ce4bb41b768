"""Which of two nodes survives a cut. Pure."""

from collections.abc import Mapping


def survivor(names: Mapping[int, str], wished: str) -> int:
    """Its number: that of the node of this name, else the lowest. A misspelt name must not leave both without a delay.

    Args:
        names: of the configured nodes, by number.
        wished: fencing.survivor, or empty.
    """
    return next((n for n, name in names.items() if name.casefold() == wished.casefold()), min(names, default=0))
