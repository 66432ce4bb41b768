"""The beginnings of the kernel's messages, for the patterns that recognise them. Pure.

Any user can put text into the kernel's log. The line about a crashed program begins with the program's name, of up to
15 characters, and ends with the name of its file. Errors of OCFS2 and the DLM quote the names of files and locks. So a
pattern has to match from the start of a line, and must skip no arbitrary text before the words that identify it.
"""

from typing import Final

_NO_PROGRAM: Final = r"(?!(?s:.{0,15})\[\d+\][: ])"
_NAME: Final = r"(?P<name>(?:[^:]|:(?! )){1,64}?)"
"""It ends before the first colon and blank, where the text of the message begins."""

DLM: Final = rf"{_NO_PROGRAM}dlm: {_NAME}: "
"""The group "name" is the lockspace."""
_GFS2_TABLE: Final = rf"{_NO_PROGRAM}gfs2: fsid=(?P<table>[^:]{{0,64}}:(?! ){_NAME})"
GFS2: Final = rf"{_GFS2_TABLE}(?:\.(?:\d+|s))?: "
"""The group "table" is the lock table, and "name" its second part."""
GFS2_JOINED: Final = rf"{_GFS2_TABLE}\.(?:\d+|s): "
"""The same, once the mount has a journal's number or is a spectator."""
OCFS2_ERROR: Final = r"\((?s:.{0,15}),(?P<pid>\d+),\d+\):\w+:\d+ ERROR: "
"""It begins with the name of the program that has run into the error, and has the kernel's function after that."""
