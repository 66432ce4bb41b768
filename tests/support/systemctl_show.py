"""The output of `systemctl show`, for states of the units that a real systemd leaves too quickly."""

import os

from libo2cb.programs import Finished

RUNNING = {"ActiveState": "active", "MainPID": os.getpid(), "Job": "", "Result": "success"}
STOPPED = {"ActiveState": "inactive", "MainPID": 0}
QUEUED = {**STOPPED, "Job": 412}


def showing(units):
    """A replacement for `run_program`. Each unit runs as this process, except for the properties that `units` has."""

    def run_program(command, _seconds):
        names = command[command.index("--") + 1 :]
        blocks = ("".join(f"{key}={value}\n" for key, value in (RUNNING | units.get(it, {})).items()) for it in names)
        return Finished(0, "\n".join(blocks), "")

    return run_program
