"""What a node learns from its own devices, and when a fence goes on to its next level. With Debian's agents."""

from dataclasses import replace

import pytest

from libo2cb.fence.method import Target
from libo2cb.fence.methods import method_for
from libo2cb.fence.proof import ASKABLE, OPAQUE, STOPS, Proof, Verdict
from tests.real.fence.agents import agent, device, plug, script
from tests.support.fence_agents import context, fencing


@pytest.fixture(scope="module")
def dummy(tmp_path_factory):
    return agent("fence_dummy", tmp_path_factory.mktemp("agent"))


def port(directory, dummy, name, state, more=""):
    if state == "silent":
        body = f'options=$(cat)\ncase $options in *action=status*) exit 1; esac\necho "$options" | exec {dummy}'
        return device("n1", script(directory / f"fence_{name}", body), f"unfence = true\n{more}")
    return device("n1", dummy, f"unfence = true\n{more}", status_file=plug(directory / name, state))


def method(directory, *tables, **known):
    return method_for(fencing(*tables), replace(context(directory, ["n1"]), mounted=True, **known))


@pytest.mark.parametrize(
    ("a", "b", "verdict"),
    [
        ("off", "off", Verdict.YES),
        ("off", "on", Verdict.NO),
        ("silent", "on", Verdict.NO),
        ("off", "silent", Verdict.UNKNOWN),
    ],
)
def test_only_a_whole_level_of_closed_ports_keeps_a_node_from_fencing(tmp_path, dummy, a, b, verdict):
    peer = device("n2", dummy, status_file=plug(tmp_path / "n2"))
    own = method(tmp_path, port(tmp_path, dummy, "a", a), port(tmp_path, dummy, "b", b), peer)
    assert own.effect() == ASKABLE
    assert own.is_self_fenced()[0] is verdict
    assert own.fence(Target("n2")).proved is (Proof.SELF_FENCED if verdict is Verdict.YES else Proof.OFF)


def test_any_level_is_enough(tmp_path, dummy):
    ports = port(tmp_path, dummy, "a", "silent"), port(tmp_path, dummy, "b", "off", "level = 2")
    assert method(tmp_path, *ports).is_self_fenced()[0] is Verdict.YES


def test_a_level_with_a_power_switch_is_incomplete_while_the_node_runs(tmp_path, dummy):
    """The node does not even have the password of that switch."""
    own = method(tmp_path, port(tmp_path, dummy, "a", "off"), device("n1", dummy, f'secrets = "{tmp_path}/none"'))
    assert (own.effect(), own.is_self_fenced()[0]) == (STOPS, Verdict.NO)


def test_nothing_is_known_of_a_plain_program_or_a_missing_device(tmp_path, dummy):
    plain = script(tmp_path / "cut", f"grep -q n1 && touch {tmp_path}/acted; exit 0")
    for table in (device("n1", plain, "unfence = true"), device("n1", "fence_absent"), device("n2", dummy)):
        own = method(tmp_path, table)
        assert (own.effect(), own.is_self_fenced()[0]) == (OPAQUE, Verdict.NO)
    assert not (tmp_path / "acted").exists()


def test_a_level_that_has_begun_is_finished_and_the_next_is_not_begun(tmp_path, dummy):
    a, b, c = (plug(tmp_path / name) for name in "abc")
    first = [device("n2", dummy, status_file=each) for each in (a, b)] + [device("n2", "fence_absent")]
    second = device("n2", dummy, "level = 2", status_file=c)
    result = method(tmp_path, *first, second, is_wanted=lambda: a.read_text() == "on").fence(Target("n2"))
    assert [each.read_text() for each in (a, b, c)] == ["off", "off", "on"]
    assert "level 2 was not tried" in result.output
