"""The components that the configuration selects for a node."""

import pytest

from libo2cb.choose import choose_setup
from libo2cb.config import parse


def test_a_user_without_a_home_can_run_a_daemon(monkeypatch: pytest.MonkeyPatch) -> None:
    """A user without an entry in /etc/passwd, as in a container, has no home directory."""
    monkeypatch.setenv("HOME", "~")
    for engine in ('kind = "corosync"', 'kind = "sandbox"\nhub = "/box/hub.sock"\nnode = "n1"'):
        config = parse(f'[engine]\n{engine}\n[kernel]\ndriver = "classic"\n[fencing]\nkind = "manual"')
        assert choose_setup(config, {}).driver == "classic"
