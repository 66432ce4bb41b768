"""Regenerates a transcript: commands and comments stay, and the output below each "----" is rewritten."""

from collections.abc import Callable


class StoryError(Exception):
    """A line of a transcript is invalid."""


def retell(story: str, command: Callable[[str], None], said: Callable[[], list[str]]) -> str:
    """The transcript with its output regenerated.

    Args:
        story: the transcript's text.
        command: carries out a line.
        said: returns the output since its last call.

    Raises:
        StoryError: a line is invalid.
    """
    out: list[str] = []
    telling = True
    for number, line in enumerate(story.splitlines(), 1):
        if line == "----":
            out += [line, *said()]
            telling = False
        elif not line.strip():
            out.append("")
            telling = True
        elif telling:
            out.append(line)
            if not line.startswith("#"):
                try:
                    command(line)
                except Exception as error:
                    error.add_note(f"line {number}: {line}; so far: " + "; ".join(said()[-8:]))
                    raise
    if said():
        raise StoryError("the transcript ends before its last ----")
    return "\n".join(out).rstrip("\n") + "\n"
