"""The results of `check`, for a person and for a script."""

import sys

import pytest

from libo2cb.ctl.check.output import print_lines
from libo2cb.status.check_line import failed, note, passed, skipped

BROKEN = [passed("config", "it loads"), failed("fstab", "it is wrong", "edit\nit")]


def test_a_script_gets_one_line_for_each_result(capsys):
    assert print_lines(BROKEN, as_json=False) == 2
    assert capsys.readouterr().out.splitlines() == [str(line) for line in BROKEN]


@pytest.mark.parametrize(
    ("lines", "end"),
    [
        (BROKEN, "FAIL    fstab    it is wrong\n        do       edit it\nFAILED: 1 to fix, 1 ok\n"),
        ([passed("a", "b"), note("a", "b")], "PASSED: 1 ok, 1 note\n"),
        ([passed("a", "b"), skipped("a", "b")], "INCOMPLETE: 1 ok, 1 not checked\n"),
    ],
)
def test_a_terminal_gets_the_remedy_below_its_cause_and_a_verdict(capsys, monkeypatch, lines, end):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    print_lines(lines, as_json=False)
    assert capsys.readouterr().out.endswith(end)
