"""Where timeouts.reconnect has an effect, what the setups write, and what check says."""

import re

import pytest

from libo2cb.config import ConfigError, parse
from libo2cb.config.scope import reconnect_seconds, unused_keys
from libo2cb.ctl.check.reconnect import check_reconnect, other_reconnect
from libo2cb.ctl.setup import proxmox
from libo2cb.ctl.setup.changes import edit_configuration
from libo2cb.ctl.setup.stuck import with_reconnect, with_stuck
from libo2cb.status.schema_groups import Group, Member
from tests.support.manual import DOCS

BASE = 'engine.kind = "corosync"\nkernel.driver = "dlm"\n'
SET = "timeouts.reconnect = 45\n"
SCSI = 'fencing = { kind = "agents", device = [{ agent = "fence_scsi" }] }\n'
SBD_LAST = SCSI.replace("}]", '}, { agent = "fence_sbd", level = 2 }]')


@pytest.mark.parametrize("value", ["-1", "121", "nan", '"45"'])
def test_the_key_is_0_by_default_and_at_most_120(value):
    assert (parse(BASE).timeouts.reconnect, reconnect_seconds(parse(f"{BASE}timeouts.reconnect = 120"))) == (0, 120)
    with pytest.raises(ConfigError, match=r"timeouts\.reconnect"):
        parse(f"{BASE}timeouts.reconnect = {value}")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (BASE + SBD_LAST, "sbd"),
        (f'{BASE}fencing.kind = "pacemaker"\n', "Pacemaker"),
        (f'{BASE}fencing = {{ kind = "command", command = ["/usr/sbin/stonith_admin"] }}\n', "Pacemaker"),
        ('engine = { kind = "o2cb", volume = "/mnt/control" }\nkernel.driver = "dlm"\n', "O2CB"),
    ],
)
def test_where_it_has_no_effect_check_says_so_once(text, why):
    config = parse(text + SET)
    assert reconnect_seconds(config) == 0
    assert why in dict(unused_keys(config))["timeouts.reconnect"]
    assert list(check_reconnect(config, two_node=False, on_proxmox=True)) == []


@pytest.mark.parametrize(
    ("text", "two_node", "on_proxmox", "expected"),
    [
        (SCSI + SET, False, False, "fine .* 45 s to reconnect; a stuck or expelled"),
        (SCSI + SET, True, False, "note .* no effect with two_node"),
        (SCSI, False, True, "note .* all its guests"),
        (f"{SCSI}timeouts.reconnect = 0", False, True, ""),
        (SCSI, False, False, ""),
        (SBD_LAST, False, True, ""),
    ],
)
def test_check_explains_the_value_and_misses_it_on_proxmox(text, two_node, on_proxmox, expected):
    lines = check_reconnect(parse(BASE + text), two_node=two_node, on_proxmox=on_proxmox)
    assert re.fullmatch(f"{expected}.*" if expected else "", "".join(f"{it.grade} : {it.what}" for it in lines))


@pytest.mark.parametrize(("theirs", "ours", "notes"), [("45", "45", 0), ("0", "45", 1)])
def test_a_difference_between_nodes_is_a_note(theirs, ours, notes):
    assert [line.grade for line in other_reconnect("n2", theirs, ours)] == ["note"] * notes


@pytest.mark.parametrize(
    ("text", "on_proxmox", "two_node", "seconds"),
    [
        ("", True, False, 45),
        ("[timeouts] # mine\r\ngrace = 40\r\n", True, False, 45),
        ("timeouts.reconnect = 0\n", True, False, 0),
        (SCSI, True, False, 0),
        ("", True, True, 0),
        ("", False, False, 0),
    ],
)
def test_only_a_first_setup_on_proxmox_writes_it(tmp_path, monkeypatch, *, text, on_proxmox, two_node, seconds):
    monkeypatch.setattr(proxmox, "PVESM", tmp_path if on_proxmox else tmp_path / "none")
    path, before = tmp_path / "controld.toml", parse(BASE + text)
    path.write_text(BASE + text)
    plan = with_stuck([edit_configuration(path, {"agent": "fence_scsi"}, lambda _: False)], before, path, ())
    [change] = with_reconnect(plan, before, path, two_node=two_node)
    after = parse(change.text).timeouts
    assert (after.reconnect, after.grace, "as Proxmox VE does" in change.text) == (
        seconds,
        before.timeouts.grace,
        bool(seconds),
    )


def test_the_manual_shows_the_value_that_the_setup_writes():
    (block,) = re.findall(r"(?s)```toml.*?\n(.*?)```", (DOCS / "proxmox.md").read_text())
    assert reconnect_seconds(parse(BASE + SCSI + block)) == 45


@pytest.mark.parametrize(
    ("name", "size", "grade"), [("web", 3, "note"), ("web", 2, "fine"), ("lvm_vg", 3, "fine"), ("AB" * 16, 3, "fine")]
)
def test_check_names_the_nodes_that_gfs2_costs_their_time(name, size, grade):
    members = tuple(Member(name=f"n{n}", number=n, life=f"{n}/boot") for n in range(1, size + 1))
    groups = [Group(fs=name, state="running", members=members)]
    [line] = check_reconnect(parse(BASE + SCSI + SET), groups, two_node=False, on_proxmox=False)
    assert line.grade == grade
    assert ("no effect for n1, n2 and n3" in line.what) == ("GFS2" in line.what) == (grade == "note")
