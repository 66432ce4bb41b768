"""A fork server in a guest, with the scenarios' modules preloaded. Importing a daemon takes 10 s there.

For each call it reads one JSON line (module, function, arguments, and out, a file for stdout and stderr), forks, and
writes {"pid": N} and later {"code": N}. The child leads its own session, and is like a freshly started process: the
same code and arguments, and only descriptors 0, 1 and 2.
"""

import importlib
import json
import os
import signal
import sys
import traceback
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

PRELOADED: Final = (
    "o2cb_controld.__main__",
    "ocfs2_controld.__main__",
    "libo2cb.sandbox.hub",
    "libo2cb.sandbox.cli",
    "libo2cb.ctl.hb_ctl",
    "libo2cb.tools.mount",
    "libo2cb.tools.umount",
    "tests.real.vm.lab.clients",
    "tests.real.vm.lab.station",
    "tests.real.vm.node_lock_scenarios",
)


def main() -> None:
    """Serve calls until the input ends."""
    for name in PRELOADED:
        importlib.import_module(name)
    _reply({"ready": True})
    for line in sys.stdin:
        request = json.loads(line)
        pid = forked(partial(_call, request), Path(request["out"]))
        _reply({"pid": pid})
        _, status = os.waitpid(pid, 0)
        _reply({"code": os.waitstatus_to_exitcode(status)})


def _reply(what: Mapping[str, object]) -> None:
    sys.stdout.write(json.dumps(what) + "\n")
    sys.stdout.flush()


def _call(request: Mapping[str, object]) -> object:
    module = importlib.import_module(str(request["module"]))
    arguments = request["arguments"]
    assert isinstance(arguments, list)
    return getattr(module, str(request["function"]))(*arguments)


def forked(
    run: Callable[[], object],
    output: Path,
    environ: Mapping[str, str] | None = None,
    before: Callable[[], None] = lambda: None,
) -> int:
    """Fork a process that runs a function, and exits with its result if that is a number, or with 1 on an error.

    Args:
        run: what it does.
        output: where its output is appended.
        environ: its environment; None for ours.
        before: what it does first.

    Returns:
        Its pid.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    if pid := os.fork():
        return pid
    try:
        _become(output, environ)
        before()
        end_with(run)
    finally:
        os._exit(70)  # a child must never continue in its parent's code


def _become(output: Path, environ: Mapping[str, str] | None) -> None:
    os.setsid()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGCHLD):
        signal.signal(number, signal.SIG_DFL)
    if environ is not None:
        os.environ.clear()
        os.environ.update(environ)
    os.closerange(3, os.sysconf("SC_OPEN_MAX"))
    nothing = os.open(os.devnull, os.O_RDONLY)
    log = os.open(output, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    for descriptor, standard in ((nothing, 0), (log, 1), (log, 2)):
        os.dup2(descriptor, standard)
    os.closerange(3, 64)
    for name, standard in (("stdin", 0), ("stdout", 1), ("stderr", 2)):
        mode = "w" if standard else "r"
        setattr(sys, name, os.fdopen(standard, mode, encoding="utf-8", errors="surrogateescape", closefd=False))


def end_with(run: Callable[[], object]) -> NoReturn:
    """Run a function, and exit with its result."""
    try:
        output = run()
        code = output if isinstance(output, int) else 0
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else int(end.code is not None)
        if isinstance(end.code, str):
            sys.stderr.write(end.code + "\n")
    except BaseException:  # noqa: BLE001 (it is reported, and the process exits)
        traceback.print_exc()
        code = 1
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


if __name__ == "__main__":
    main()
