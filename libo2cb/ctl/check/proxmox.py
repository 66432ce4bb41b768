"""Whether the storage plugin still finds the functions of Proxmox VE that it wraps. An update can rename them."""

from collections.abc import Iterator
from typing import Final

from libo2cb.programs import run_program
from libo2cb.status.check_line import CheckLine, note, passed, skipped

LOAD_SECONDS: Final = 60.0
_ASK: Final = (
    "use PVE::Storage; use PVE::QemuServer; use PVE::LXC; print PVE::Storage::Custom::OCFS2Plugin::missing_functions()"
)
_REMEDY: Final = "update ocfs2-controld; until then, keep the source of each copy until its guest works"


def check_wrappers() -> Iterator[CheckLine]:
    """Load the installed modules of Proxmox VE with the plugin, and yield a note for each function that is missing."""
    try:
        answer = run_program(("perl", "-e", _ASK), LOAD_SECONDS)
    except OSError as error:
        yield skipped("proxmox", f"the storage plugin cannot be checked: {error}")
        return
    if answer.code:
        why = answer.stderr.strip().partition("\n")[0]
        yield note("proxmox", f"the storage plugin does not load with this Proxmox VE: {why}", _REMEDY)
        return
    for line in answer.stdout.splitlines():
        function, _, risk = line.partition(" ")
        yield note("proxmox", f"this Proxmox VE lacks {function}, which the storage plugin wraps, so {risk}", _REMEDY)
    if not answer.stdout:
        yield passed("proxmox", "the storage plugin finds all functions of Proxmox VE that it wraps")
