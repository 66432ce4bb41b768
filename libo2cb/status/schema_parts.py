"""The base class and the field types of the reports."""

from typing import Annotated

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field


def _printable(value: object) -> object:
    """Turn surrogate-escaped bytes of a name into backslash escapes."""
    if isinstance(value, str):
        return value.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")
    return value


Text = Annotated[str, BeforeValidator(_printable)]
Seconds = Annotated[float, Field(allow_inf_nan=False)]


class Part(BaseModel):
    """A part of a report: immutable; unknown fields are ignored."""

    # A command needs the validators of the two reports only, which include those of their parts.
    model_config = ConfigDict(frozen=True, extra="ignore", defer_build=True)


def build_validators(kind: type[Part] = Part) -> None:
    """Build the validators of all imported parts now. A daemon must not do that in the middle of a recovery."""
    for part in kind.__subclasses__():
        part.model_rebuild()
        build_validators(part)
