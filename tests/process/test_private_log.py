"""The configuration and the output of a fence command may hold a password, so only root can read them."""

import os
import re
import subprocess
import sys

import pytest

from libo2cb.client.report import ask_dump
from libo2cb.config import public
from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import DAEMONS, OCFS2, TRUSTED, Lab

ASK_AS_NOBODY = """
import os, sys
from libo2cb.client.report import Unanswered, ask_dump, ask_report
from libo2cb.status.schema import Ocfs2Report, dump
os.setuid(65534)
print(dump(ask_report(Ocfs2Report, sys.argv[1], frozenset({0}), 60)))
for name in sys.argv[1:]:
    try:
        print(ask_dump("the daemon", name, frozenset({0}), 60))
    except Unanswered as refusal:
        print(refusal.do)
"""
RUN_AS_NOBODY = """
import os, sys
from libo2cb.ctl import __main__
from libo2cb.ctl import config
from libo2cb.ctl import metrics
from libo2cb.ctl.status import command as status
os.setuid(65534)
sys.exit(__main__.main(sys.argv[1:]))
"""


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to query as another user")
def test_other_users_see_a_failed_fence_but_not_its_output():
    with Lab.up(2, NodeSettings(driver="dlm"), daemons=False) as lab:
        n1, volume = lab["n1"], lab.volume("vm")
        lab.sandbox.root.chmod(0o755)
        command = 'command = ["/bin/sh", "-c", "echo password $((6 * 7))x; exit 1"]'
        n1.home.config.write_text(re.sub(r"(?m)^command = .*", command, n1.home.config.read_text()))
        for node in lab.nodes.values():
            for daemon in DAEMONS:
                node.start(daemon)
        for node in lab.nodes.values():
            node.ready()
            node.mount(volume, "/vm")
        lab.power_off("n2")
        n1.until_ocfs2("the fence has failed", lambda report: "in the daemon's log" in report.model_dump_json())

        assert "password 42x" in ask_dump(OCFS2, str(n1.home.clients), TRUSTED, 60)
        sockets = (n1.home.clients, n1.home.ordering)
        seen = subprocess.check_output([sys.executable, "-c", ASK_AS_NOBODY, *sockets], text=True)
        assert "in the daemon's log" in seen
        assert "42x" not in seen
        assert seen.count("run this as root") == len(sockets)


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to query as another user")
def test_other_users_get_status_and_metrics_without_reading_the_configuration():
    def ask(*words):
        command = (sys.executable, "-c", RUN_AS_NOBODY, *words, "--config", n1.home.config)
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr

    with Lab.up(1, NodeSettings(driver="dlm"), daemons=False) as lab:
        n1 = lab["n1"]
        lab.sandbox.root.chmod(0o755)
        n1.home.config.chmod(0o600)
        try:
            for daemon in DAEMONS:
                n1.start(daemon)
            n1.ready()
            code, status = ask("status")
            assert (code, status.split()[0]) == (0, "OK"), status
            assert 'ocfs2_daemon_up{daemon="ocfs2_controld"} 1.0' in ask("metrics")[1]
            code, refusal = ask("config")
            assert (code, "run this as root" in refusal) == (1, True), refusal
        finally:
            public._copy_of(n1.home.config).unlink(missing_ok=True)
