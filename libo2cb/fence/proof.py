"""The outcome of a fence attempt, shared by the fence methods and the coordinator. Pure."""

from enum import Enum, auto


class Proof(Enum):
    """What a fence attempt has established."""

    NOTHING = auto()  # the attempt failed, and is retried
    OFF = auto()  # the target is off, or was reset
    STORAGE_LOST = auto()  # the target may still run, but a fresh read shows that it can write to no shared disk
    SELF_FENCED = auto()  # the caller is fenced itself; the target was not touched
