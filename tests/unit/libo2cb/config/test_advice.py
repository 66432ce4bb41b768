"""An option must reach its agent as typed, and a wrong kind of fencing must name the right step."""

import pytest

from libo2cb.config import ConfigError, parse
from libo2cb.config.retyped import retyped_options

HEAD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\n'
DEVICE = f'{HEAD}kind = "agents"\n[[fencing.device]]\nagent = "fence_apc"\n'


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
