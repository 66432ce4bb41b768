"""The command, with the real pytest and git on a small project."""

import subprocess

from tests.apart import record
from tests.apart.__main__ import main
from tests.apart.record import LastRun

BODIES = {"broken": "assert False", "good": "pass", "unable": "pytest.skip()"}
COMMIT = "git init -q; git add .; git -c user.name=test -c user.email=test@example.org commit -qm all"


def test_the_longest_unrun_file_goes_first_and_only_a_whole_pass_moves_its_commit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_ADDOPTS", "-v")
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = apart\n")
    (tmp_path / ".gitignore").write_text("__pycache__\n")
    (tmp_path / "test_in_ci.py").write_text("def test(): pass\n")
    for name, body in BODIES.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n@pytest.mark.apart\ndef test(): {body}\n")
    table = tmp_path / "record.tsv"
    record.update(table, LastRun("test_broken.py", "2001-01-01T00:00:00Z", "1", "passed", "1234567"))
    commit = subprocess.check_output(["sh", "-ec", f"{COMMIT}; git rev-parse --short HEAD"], text=True).strip()

    def results():
        return {run.file: (run.outcome, run.last_passed) for run in record.read(table).values()}

    assert main(["--record", str(table), "--jobs", "1", "--minutes", "0"]) == 0
    assert results() == {"test_broken.py": ("passed", "1234567"), "test_good.py": ("passed", commit)}
    assert main(["--record", str(table)]) == 1
    assert results() == {
        "test_broken.py": ("failed", "1234567"),
        "test_good.py": ("passed", commit),
        "test_unable.py": ("skipped", "never"),
    }


def test_for_the_gate_a_file_runs_each_time_and_a_skip_is_a_failure(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    for name, body in BODIES.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n@pytest.mark.apart\ndef test(): {body}\n")
    subprocess.run(["sh", "-ec", COMMIT], check=True)
    command = ["--record", str(tmp_path / "record.tsv"), "--all", "test_good.py"]
    assert (main(command), main([*command, "test_unable.py"])) == (0, 1)
    assert capsys.readouterr().out.count("running  test_good.py") == 2
