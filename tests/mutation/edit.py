"""The definition of a mutation."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Mutation:
    """One text replacement in the source.

    Attributes:
        name: the mistake, in a few words joined by hyphens.
        against: the invariant or rule that it breaks.
        file: the path in the tree.
        old: the text to replace, which occurs exactly once.
        new: the replacement.
    """

    name: str
    against: str
    file: str
    old: str
    new: str
