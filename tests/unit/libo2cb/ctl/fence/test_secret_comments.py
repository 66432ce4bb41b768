"""The check's note on a comment after a password."""

import pytest

from libo2cb.config import Fencing
from libo2cb.ctl.fence.test import comment_notes
from libo2cb.fence.secret_file import read_secrets


@pytest.mark.parametrize(
    ("typed", "value", "noted"),
    [
        ("s3cret # the old one", "s3cret # the old one", True),
        ('"s3cret"\t#old', '"s3cret"\t#old', True),
        ('"s3cret # 1"', "s3cret # 1", False),
        ("s3cret#1", "s3cret#1", False),
    ],
)
def test_a_comment_after_a_password_stays_part_of_it_and_gets_a_note(tmp_path, typed, value, noted):
    path = tmp_path / "ipmi.secret"
    path.touch(0o600)
    path.write_text(f"# a = b # c\npassword={typed}\n")
    devices = [{"node": node, "agent": "fence_ipmilan", "secrets": path} for node in ("n1", "n2")]
    notes = [str(line) for line in comment_notes(Fencing(kind="agents", device=devices))]
    assert [f"{path} line 2" in line and "s3cret" not in line for line in notes] == ([True] if noted else [])
    assert read_secrets(path)[0].value == value
