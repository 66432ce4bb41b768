"""What DRBD's settings mean. tests/real/vm/test_drbd.py has the kernel's DRBD 8.4. Debian has no DRBD 9."""

import pytest

from libo2cb.kernel.disks.drbd import Policy, judge

TWO, STONITH = "allow-two-primaries yes;", "fencing resource-and-stonith;"
SAFE, ALONE, FENCES = Policy(), Policy(goes_on_alone=True), Policy(needs_handler=True)


def shown_by_8(net="", disk="", minor=0, name="r0"):
    peer = "" if net is None else f"net {{ {net} }} _remote_host {{ address ipv4 10.0.0.2:7788; }}"
    volume = f'volume 0 {{\ndevice\t\tminor {minor};\ndisk "/dev/vg/a;{{";\ndisk {{ {disk} }}\n}}'
    return f"resource {name} {{\noptions {{\n}}\n{peer}\n_this_host {{\n{volume}\n}}\n}}\n"


def shown_by_9(options, *nets):
    connections = "".join(f'connection {{ _peer_node_id 1; net {{ {net} _name "n"; }} }}\n' for net in nets)
    own = "_this_host { node-id 0; volume 0 { device minor 0; } }"
    return f'resource "r0" {{\noptions {{ {options}\n}}\n{own}\n{connections}}}'


def dumped(resource="", common=""):
    hosts = "on n1 { device /dev/drbd0 minor 0; } on n2 { device /dev/drbd0 minor 0; }"
    return f"# /etc/drbd.conf\ncommon {{ {common} }}\n# resource r0 on n1\nresource r0 {{ {hosts} {resource} }}"


@pytest.mark.parametrize(
    ("shown", "policy"),
    [
        (shown_by_8(), SAFE),
        (shown_by_8(TWO), ALONE),
        (shown_by_8(TWO, "fencing resource-only;"), ALONE),
        (shown_by_8(TWO, f"# {STONITH}\n"), ALONE),
        (shown_by_8(TWO, STONITH), FENCES),
        (shown_by_8(TWO, STONITH, 10, "other") + shown_by_8(TWO), ALONE),
        (shown_by_8(TWO, "", 10, "other") + shown_by_8(), SAFE),
        (shown_by_9("", ""), SAFE),
        (shown_by_9("quorum off; # default", TWO), ALONE),
        (shown_by_9("quorum-minimum-redundancy 2;", TWO), ALONE),
        (shown_by_9("quorum majority;", TWO, TWO), SAFE),
        (shown_by_9("quorum 2;", TWO, TWO), SAFE),
        (shown_by_9("quorum 1;", TWO), ALONE),
        (shown_by_9("", TWO + STONITH, ""), FENCES),
        (shown_by_9("", TWO, STONITH), ALONE),
    ],
)
def test_only_two_primaries_that_nothing_stops_go_on_alone(shown, policy):
    assert judge("0", shown, "") == ("r0", policy, None)


def test_a_disconnected_device_allows_two_primaries_if_its_configuration_does():
    configuration = dumped(f"net {{ allow-two-primaries; }} disk {{ {STONITH} }}")
    assert judge("0", shown_by_8(None), configuration).running == ALONE
    assert judge("0", shown_by_8(None, STONITH), configuration).running == FENCES
    assert judge("0", shown_by_8(None), dumped()).running == SAFE


@pytest.mark.parametrize(
    ("resource", "common", "policy"),
    [
        ("", f"net {{ {TWO} }}", ALONE),
        ("net { allow-two-primaries no; }", f"net {{ {TWO} }}", SAFE),
        (f"net {{ {TWO} }} disk {{ fencing dont-care; }}", f"disk {{ {STONITH} }}", ALONE),
        (f"net {{ {TWO} {STONITH} }}", 'handlers { fence-peer "/a b; c"; }', FENCES._replace(handler="/a b; c")),
    ],
)
def test_the_next_boot_goes_by_the_files_in_which_a_resource_overrides_the_common_section(resource, common, policy):
    assert judge("0", shown_by_8(TWO, STONITH), dumped(resource, common)).configured == policy


@pytest.mark.parametrize("shown", ["", "} } { ; resource {", shown_by_8(TWO, minor=1)])
def test_nothing_is_claimed_of_a_device_that_is_not_shown(shown):
    assert judge("0", shown, shown) is None
