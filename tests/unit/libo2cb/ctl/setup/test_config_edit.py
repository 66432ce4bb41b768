import tomllib
from types import SimpleNamespace

import pytest

from libo2cb.command.common import Failure
from libo2cb.config import Fencing
from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.setup import reservations
from libo2cb.ctl.setup.config_edit import with_device, with_fencing_key, with_key
from libo2cb.fence.scsi.tables import SCSI

NEW = {"agent": "fence_scsi", "options": {"devices": '/dev/a "ü\\', "aptpl": True}}
POWER = {"node": "n1", "agent": "fence_pve", "options": {"ssl-insecure": True}}
POWER_TEXT = (
    '[[fencing.device]]\nnode = "n1"\nagent = "fence_pve"  # rack 2\n[fencing.device.options]\nssl-insecure = true\n'
)
OLD_TEXT = '[[fencing.device]]\nnode = "n1"\nagent = "fence_scsi"\n[fencing.device.options]\ndevices = "/dev/x"\n'


def edited(text, settings=None):
    return with_device(text, NEW, lambda table: table["agent"] == "fence_scsi", settings)


@pytest.mark.parametrize(
    ("text", "fencing"),
    [
        ("", {}),
        ("[log]\nlevel = 'info'  # no line end", {}),
        ("[fencing]\n# why\nkind = 'manual'\nretry = 2\n\n[log]\nlevel = 'info'\n", {"retry": 2}),
        ("[ fencing ]  # here\nretry = 2\n", {"retry": 2}),
        ("[fencing]\nkind = 'command'\ncommand = [\n  '/bin/x',  # ]\n  '[y]',\n]\n[log]\n", {}),
        ("fencing.kind = 'manual'\nfencing.retry = 2\nlog.level = 'info'\n", {"retry": 2}),
        ("fencing = { kind = 'manual', retry = 2 }\n[log]\n", {"retry": 2}),
        (f"[fencing]\nkind = 'agents'\n{OLD_TEXT}{OLD_TEXT}[log]\n", {}),
        (f"[fencing]\nkind = 'agents'\n{POWER_TEXT}", {"device": [POWER, NEW | {"level": 2}]}),
        (f"{OLD_TEXT}{POWER_TEXT}[fencing]\nkind = 'agents'\n", {"device": [POWER, NEW]}),
        (
            "[fencing]\nkind='agents'\ndevice = [{ node = 'n1', agent = 'fence_pve', options.ssl-insecure = true }]\n",
            {"device": [POWER, NEW | {"level": 2}]},
        ),
    ],
)
def test_the_device_is_added_to_a_file_of_any_layout_and_every_line_is_kept(text, fencing):
    result = edited(text)
    assert tomllib.loads(result) == tomllib.loads(text) | {"fencing": {"kind": "agents", "device": [NEW]} | fencing}
    lines = iter(result.splitlines())
    assert all(any(new in {old, f"# {old}"} for new in lines) for old in text.splitlines())
    assert edited(result) == result
    for value in (False, True):
        before, text = tomllib.loads(text), with_fencing_key(text, "cache_survives", value)
        assert tomllib.loads(text) == before | {"fencing": before.get("fencing", {}) | {"cache_survives": value}}
        assert with_fencing_key(text, "cache_survives", value) == text


@pytest.mark.parametrize(
    "text",
    [
        '[kernel] # ours\ndriver = "dlm"\n[log]\nlevel = "info"',
        'kernel.driver = "dlm"\n"kernel".safe_writes = true\n[log]\n',
        'kernel = { driver = "dlm", safe_writes = true }\nlog.level = "info"\n',
    ],
)
def test_a_key_of_another_table_is_set_in_any_layout(text):
    for value in (False, True):
        before, text = tomllib.loads(text), with_key(text, "kernel", "safe_writes", value)
        assert tomllib.loads(text) == before | {"kernel": {"driver": "dlm", "safe_writes": value}}
        assert with_key(text, "kernel", "safe_writes", value) == text


def test_a_new_setting_is_placed_where_the_old_one_was():
    result = edited("[fencing]\n# long\ntimeout = 5\ndelay = 1\n", {"timeout": 90, "delay": None})
    assert result.startswith('[fencing]\nkind = "agents"\n# long\n# timeout = 5\ntimeout = 90\n# delay = 1\n\n[[')


def test_a_device_is_refused_if_the_last_fencing_level_is_in_use():
    with pytest.raises(Failure, match="level 9"):
        edited("[fencing]\nkind = 'agents'\n[[fencing.device]]\nagent = 'fence_pve'\nlevel = 9\n")


def test_the_table_of_reservations_keeps_its_file_of_secrets(tmp_path):
    like = FenceDevice(agent=SCSI, secrets="/etc/ocfs2/array.secrets")
    found = SimpleNamespace(kind=reservations.SCSI, units={"/dev/mapper/a": None})
    path = tmp_path / "controld.toml"
    path.write_text('[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n')
    change = reservations.edit(Fencing(), path, found, like, {})
    assert 'secrets = "/etc/ocfs2/array.secrets"' in change.text
