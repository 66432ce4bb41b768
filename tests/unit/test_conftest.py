"""What conftest.py arranges for all tests."""

import os
import signal
import subprocess
import sys

from hypothesis import HealthCheck, settings


def test_hypothesis_has_no_time_limits():
    assert settings.default.deadline is None
    assert HealthCheck.too_slow in settings.default.suppress_health_check


def test_a_program_of_a_test_ends_by_a_terminals_signals():
    for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
        assert subprocess.run(["sh", "-c", f"ulimit -c 0; kill -{number} $$"], check=False).returncode == -number


def test_that_holds_if_the_shell_ignores_them():
    test = f"{__file__}::{test_a_program_of_a_test_ends_by_a_terminals_signals.__name__}"
    command = ["env", "--ignore-signal=INT,QUIT,HUP", sys.executable, "-m", "pytest", "-p", "no:cacheprovider", test]
    subprocess.run(command, check=True, env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"})
