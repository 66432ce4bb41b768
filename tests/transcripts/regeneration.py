"""Regenerates a transcript: commands and comments stay, and the output below each "----" is rewritten."""

from collections.abc import Callable


class TranscriptError(Exception):
    """A line of a transcript is invalid."""


def regenerate(transcript: str, command: Callable[[str], None], output: Callable[[], list[str]]) -> str:
    """The transcript with its output regenerated.

    Args:
        transcript: the transcript's text.
        command: carries out a line.
        output: returns the output since its last call.

    Raises:
        TranscriptError: a line is invalid.
    """
    out: list[str] = []
    telling = True
    for number, line in enumerate(transcript.splitlines(), 1):
        if line == "----":
            out += [line, *output()]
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
                    error.add_note(f"line {number}: {line}; so far: " + "; ".join(output()[-8:]))
                    raise
    if output():
        raise TranscriptError("the transcript ends before its last ----")
    return "\n".join(out).rstrip("\n") + "\n"
