"""What an edit is."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Mutation:
    """One edit.

    Attributes:
        name: what is forgotten, in a few words joined by hyphens.
        against: the law or the rule that it breaks.
        file: of the tree.
        old: the text that is there, once.
        new: what takes its place.
    """

    name: str
    against: str
    file: str
    old: str
    new: str
