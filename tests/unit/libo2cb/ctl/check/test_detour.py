"""What `check` and the setups say of cluster.detour."""

import pytest

from libo2cb.command import common
from libo2cb.config import parse
from libo2cb.ctl.check.detour import check_detour
from libo2cb.ctl.setup.detour import advise_detour
from libo2cb.status.facts import Facts
from libo2cb.status.schema import Detour, Detours
from tests.unit import samples


def config(*, on):
    return parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\ncluster.detour = {str(on).lower()}')


def with_peer(number=2, **fields):
    return Detours(enabled=True, peers=(Detour(name="n2", number=number, address="a", link=0, via_link=1, **fields),))


@pytest.mark.parametrize(
    ("on", "detours", "grade", "words"),
    [
        (False, Detours(enabled=False), "note", "all volumes hang"),
        (True, Detours(enabled=False), "skipped", "does not run it"),
        (True, with_peer(tested=True), "fine", "n2 over link 1"),
        (True, with_peer(), "skipped", "not answered yet"),
        (True, with_peer(in_use=True, direct_down=True), "note", "link 0 to n2 is down"),
        (True, with_peer(obstacle="link 1 is down", do="repair it"), "wrong", "link 1 is down"),
        (True, with_peer(9, obstacle="link 1 is down"), "skipped", "not a member"),
    ],
)
def test_only_a_tested_detour_passes(on, detours, grade, words):
    [line] = check_detour(config(on=on), samples.o2cb(detours=detours))
    assert (line.grade.value, words in line.what) == (grade, True)


@pytest.mark.parametrize(("detours", "advised"), [(None, False), (Detours(enabled=False), True)])
def test_it_is_advised_only_where_corosync_has_a_second_link(monkeypatch, capsys, detours, advised):
    report = samples.o2cb(detours=detours)
    monkeypatch.setattr(common, "facts", lambda _: Facts(report))
    advise_detour(config(on=False))
    assert ("detour = true" in capsys.readouterr().out) == advised
    assert len([*check_detour(config(on=False), report)]) == advised
