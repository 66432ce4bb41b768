import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("command", ["o2cb_controld -h", "ocfs2_controld -V", "o2cb_sandbox -h", "ocfs2_ctl --version"])
def test_output_that_cannot_be_written_fails_in_one_line(command, unbuffered):
    script = f"PYTHONUNBUFFERED={unbuffered} {Path(sys.executable).parent}/{command} >/dev/full"
    done = subprocess.run(("sh", "-c", script), check=False, capture_output=True, text=True)
    name = command.split()[0]
    assert (done.returncode, done.stderr) == (1, f"{name}: cannot write to stdout: No space left on device\n")
