"""The race on a real kernel: the stories of lock and queue, with the kernel's own EBUSY as the pin."""

import pytest

from tests.real.vm import stories
from tests.real.vm.lab import Regions, VmLab

IN_LONG = {
    *(("0", kill) for kill in stories.KILLS),
    # A link that stood before ocfs2_controld was killed has no lock behind it: o2cb_controld's own look alone holds it.
    *((name, "ocfs2") for name in ("1", "8")),
    # The queue is stored nowhere: the next o2cb_controld finds it in what stands and what is wanted.
    ("5", "o2cb"),
}
"""A sample: tests/process runs every story on the sandbox, and `make test` has the race alone."""
SECONDS = 900.0


def _mark(name: str, kill: str) -> tuple[pytest.MarkDecorator, ...]:
    if (name, kill) == ("0", "none"):
        return ()
    return (pytest.mark.long if (name, kill) in IN_LONG else pytest.mark.apart,)


TOLD = [
    pytest.param(name, kill, marks=_mark(name, kill), id=f"{name}-{kill}")
    for name in stories.STORIES
    for kill in stories.KILLS
]


@pytest.mark.parametrize(("name", "kill"), TOLD)
def test_story(vms: VmLab, name: str, kill: str) -> None:
    guest = vms.guest()
    with guest.scene(f"story {name}, killed: {kill}"):
        vms.load(guest, Regions.LINKING, "ocfs2", "loop")
        said = guest.call(stories.__name__, "play", name, kill, seconds=SECONDS).worked()
        assert "strace: " in said
