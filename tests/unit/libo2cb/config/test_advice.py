"""A correction that is offered must load, and mean what was typed. An option must reach its agent as typed."""

import pytest

from libo2cb.config import ConfigError, parse
from libo2cb.config.retyped import retyped_options

HEAD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\n'
DEVICE = f'{HEAD}kind = "agents"\n[[fencing.device]]\nagent = "fence_apc"\n'


def advice(text):
    with pytest.raises(ConfigError) as error:
        parse(text)
    return str(error.value).partition("write  ")[2]


def corrected(before, typed):
    return parse(before + advice(f"{before}{typed}\n")).fencing


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ('options = { ip = 10.0.1.2, username = "fence" }', {"ip": "10.0.1.2", "username": "fence"}),
        ("options = { lanplus = yes, ssl = no, plug = 010 }", {"lanplus": "1", "plug": "010"}),
        ("options = { plug = 1.10, ip = fe80::1 } # pdu", {"plug": "1.10", "ip": "fe80::1"}),
        ("options = { plug = 1,2, devices = /dev/a,/dev/b }", {"plug": "1,2", "devices": "/dev/a,/dev/b"}),
        ('options = { a = "x, b = y" c = "#" }', {"a": "x, b = y", "c": "#"}),
        ('options = { ip = "a", }', {"ip": "a"}),
        ('options = {"ip": "a", "plug": 3}', {"ip": "a", "plug": "3"}),
        ('options = { ip = "a"', {"ip": "a"}),
        ("options = ip=a plug=3", {"ip": "a", "plug": "3"}),
        ('options = {\n  ip = "a", # the PDU\n  plug = 03,\n}', {"ip": "a", "plug": "03"}),
        ('options = { ip = "a",\n  plug = 3 }', {"ip": "a", "plug": "3"}),
        (f'options = {{ a = "{"x" * 200}", b = c }}', {"a": "x" * 200, "b": "c"}),
        ("options.plug = 010", {"plug": "010"}),
        ("options.plug: 1.10", {"plug": "1.10"}),
        ("options.plug = vm#1", {"plug": "vm#1"}),
    ],
)
def test_suggested_correction_of_an_option_keeps_its_meaning(typed, meant):
    assert dict(corrected(DEVICE, typed).device[0].options) == meant


def test_other_values_are_corrected_by_the_type_of_their_key():
    assert corrected(f"{DEVICE}[fencing.device.options]\n", "ip = 10.0.1.2").device[0].options == (("ip", "10.0.1.2"),)
    assert corrected(DEVICE, "unfence = Yes").device[0].unfence is True
    assert corrected(DEVICE, "node = 10.0.0.2").device[0].node == "10.0.0.2"
    assert corrected(DEVICE, "node = 01").device[0].node == "01"
    assert corrected(HEAD, 'timeout = "010"').timeout == 10
    command = corrected(f'{HEAD}kind = "command"\n', "command = /bin/off -p 1,2 'a b'").command
    assert command == ("/bin/off", "-p", "1,2", "a b")
    assert advice(f"{HEAD}[[fencing.device]\n") == "[[fencing.device]]"


@pytest.mark.parametrize("typed", ["delay = 1,500", "delay = 2 min", "delay = never", 'survivor = n1 kind = "manual"'])
def test_no_correction_is_offered_where_the_meaning_is_ambiguous(typed):
    assert not advice(f"{HEAD}{typed}\n")


def test_number_that_toml_would_reformat_is_reported_and_keeps_its_value():
    text = (
        f'{DEVICE}# a = 0x1\noptions = {{ plug = 1.10, key = 0x1A, a = 5, b = 0.5, c = "x = 01", d = true, e = 1_0 }}'
    )
    found = list(retyped_options(text))
    assert [(line, what.split()[0], what.split()[-1]) for line, what, _ in found] == [
        (10, "plug", "1.1"),
        (10, "key", "26"),
        (10, "e", "10"),
    ]
    assert dict(parse(text).fencing.device[0].options)["key"] == "26"


@pytest.mark.parametrize("method", ["sbd", "scsi"])
def test_a_method_that_is_not_a_kind_names_its_setup(method):
    with pytest.raises(ConfigError, match=f"ocfs2_ctl fence setup {method}"):
        parse(f'[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\nkind = "{method}"\n')
