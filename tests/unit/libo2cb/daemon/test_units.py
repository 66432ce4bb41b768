"""The systemd units: their settings, the paths of the daemons, and that systemd accepts them."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from libo2cb.daemon.replacement import EXIT_REPLACED, SIGNAL
from libo2cb.daemon.units import PACKAGED, UNITS, install, text
from libo2cb.daemon.units.__main__ import main
from ocfs2_controld.__main__ import NOT_NEEDED

ANALYZE = shutil.which("systemd-analyze")


def read(unit: str) -> dict[str, dict[str, str]]:
    """Parse a unit by section and key. Values of a repeated key are joined with a space."""
    found: dict[str, dict[str, str]] = {}
    section: dict[str, str] = {}
    for line in text(unit, Path("/opt/o/bin")).splitlines():
        if line.startswith("["):
            section = found.setdefault(line.strip("[]"), {})
        elif line and not line.startswith("#"):
            key, _, value = line.partition("=")
            section[key] = f"{section[key]} {value}" if key in section else value
    return found


@pytest.mark.parametrize("unit", UNITS)
def test_unit_starts_its_daemon_from_the_given_path_without_time_limits(unit: str) -> None:
    service = read(unit)["Service"]
    assert service["ExecStart"] == f"/opt/o/bin/{unit.removesuffix('.service')}"
    assert (service["Type"], service["NotifyAccess"], service["TimeoutStartSec"]) == ("notify", "main", "infinity")
    assert service["KillMode"] == "process"
    assert service["Restart"] == "always"
    assert (service["RuntimeDirectory"], service["RuntimeDirectoryPreserve"]) == ("ocfs2", "yes")
    assert read(unit)["Unit"]["StartLimitIntervalSec"] == "0"


@pytest.mark.parametrize("unit", UNITS)
def test_unit_restarts_a_daemon_that_was_stopped_while_in_use(unit: str) -> None:
    service = read(unit)["Service"]
    assert service["KillSignal"] == SIGNAL
    assert {str(EXIT_REPLACED), SIGNAL} <= set(service["SuccessExitStatus"].split())
    again = re.search(r" in (\S+)\) exec systemctl --no-block start %n;", service["ExecStopPost"])
    assert again is not None
    # This includes a daemon too old to handle the signal, and one that did not respond.
    assert again[1].split("|") == [str(EXIT_REPLACED), SIGNAL.removeprefix("SIG"), "KILL"]


@pytest.mark.parametrize("unit", UNITS)
def test_unit_has_no_mount_namespace_and_allows_cffi_callbacks(unit: str) -> None:
    """These options would hide the machine's mount table (systemd.exec(5)), or break cffi's callbacks."""
    namespaces = {
        *("PrivateTmp", "PrivateDevices", "PrivateMounts", "ProtectSystem", "ProtectHome", "ProtectKernelTunables"),
        *("ProtectKernelModules", "ProtectKernelLogs", "ProtectControlGroups", "ProtectProc", "ProcSubset"),
        *("ReadWritePaths", "ReadOnlyPaths", "InaccessiblePaths", "BindPaths", "BindReadOnlyPaths", "RootDirectory"),
        *("TemporaryFileSystem", "DynamicUser", "MountFlags", "MemoryDenyWriteExecute"),
    }
    assert not namespaces & set(read(unit)["Service"])


def test_ocfs2_controld_starts_after_o2cb_controld_but_does_not_stop_with_it() -> None:
    unit = read("ocfs2_controld.service")["Unit"]
    assert "o2cb_controld.service" in unit["After"].split()
    assert "o2cb_controld.service" in unit["Wants"].split()
    assert not {"Requires", "BindsTo", "PartOf", "Requisite"} & set(unit)
    service = read("ocfs2_controld.service")["Service"]
    assert service["RestartPreventExitStatus"] == str(NOT_NEEDED)
    assert str(NOT_NEEDED) in service["SuccessExitStatus"].split()


def test_units_are_written_with_the_path_of_these_programs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    programs = tmp_path / "bin"
    programs.mkdir()
    assert main([str(tmp_path), "--programs", str(programs)]) == 1
    assert "o2cb_controld: No such file" in capsys.readouterr().err
    assert not list(tmp_path.glob("*.service")), "no unit should be written for a missing program"
    for unit in UNITS:
        (programs / unit.removesuffix(".service")).touch()
    assert main([str(tmp_path), "--programs", str(programs)]) == 0
    for unit in UNITS:
        assert f"ExecStart={programs}/{unit.removesuffix('.service')}\n" in (tmp_path / unit).read_text()
        assert f"ExecStart={PACKAGED}" in text(unit, Path(PACKAGED))


@pytest.mark.skipif(ANALYZE is None, reason="systemd-analyze is not here (Debian: systemd)")
@pytest.mark.parametrize("folder", ["bin", "100%n", "my programs"])
def test_systemd_accepts_the_units(tmp_path: Path, folder: str) -> None:
    programs = tmp_path / folder
    programs.mkdir()
    for unit in UNITS:
        (programs / unit.removesuffix(".service")).symlink_to(sys.executable)
    install(tmp_path, programs)
    command = [str(ANALYZE), "verify", "--man=no", "--recursive-errors=no", *(str(tmp_path / u) for u in UNITS)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")
    wrong = tmp_path / UNITS[0]
    wrong.write_text(wrong.read_text().replace("KillSignal", "KillSignals"))
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert "KillSignals" in done.stderr, "the check would not notice a mistake"


def test_a_unit_that_does_not_fit_is_named_and_the_old_one_stays(tmp_path: Path) -> None:
    for unit in UNITS:
        (tmp_path / unit.removesuffix(".service")).touch()
    (old := tmp_path / UNITS[0]).write_text("old")
    command = ("prlimit", "--fsize=100", sys.executable, "-B", "-m", "libo2cb.daemon.units", tmp_path)
    done = subprocess.run((*command, "--programs", tmp_path), check=False, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (1, f"libo2cb.daemon.units: {old}: File too large\n")
    assert old.read_text() == "old"
