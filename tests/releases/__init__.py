"""What each release offered to programs, and the check that this checkout still offers it."""

from typing import Final, NamedTuple


class Release(NamedTuple):
    commit: str
    version: str
    group_minor: int
    """Its minor version of the group protocol."""
    all_names: bool = False
    """Whether it promised every public name of `protocol` and `libo2cb`, and not only the supported modules."""


RELEASES: Final = (
    Release("cd970a4", "0.1.0", 0, all_names=True),
    Release("aa10482", "0.1.0", 2, all_names=True),
    Release("35223fe", "0.2.0", 3, all_names=True),
    Release("f932867", "0.2.0", 4),
    Release("1a9a91a3", "0.3.0", 5),
    Release("67c5485e", "0.4.0", 5),
    Release("1b34cb61", "0.5.0", 5),
    Release("62ae38af", "0.6.0", 5),
    Release("68fca10b", "0.7.0", 5),
    Release("ae4f8b66", "0.8.0", 5),
)
"""The oldest first."""
PREVIOUS: Final = RELEASES[-1]
