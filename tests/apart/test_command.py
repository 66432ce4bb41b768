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

    assert main(["--record", str(table), "--again", "--jobs", "1", "--minutes", "0"]) == 0
    assert results() == {"test_broken.py": ("passed", "1234567"), "test_good.py": ("passed", commit)}
    assert main(["--record", str(table)]) == 1
    assert results() == {
        "test_broken.py": ("failed", "1234567"),
        "test_good.py": ("passed", commit),
        "test_unable.py": ("skipped", "never"),
    }


def test_a_pass_counts_until_the_source_changes(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    text = '"""Its subject.\n\nDetails."""\nimport pytest\n@pytest.mark.apart\ndef test(): pass\n'
    (tmp_path / "test_one.py").write_text(text)
    (tmp_path / ".gitignore").write_text("__pycache__\n")
    subprocess.run(["sh", "-ec", COMMIT], check=True)

    def output(*words):
        assert main(["--record", str(tmp_path / "record.tsv"), *words]) == 0
        return capsys.readouterr().out

    assert "passed   test_one.py" in output()
    (tmp_path / "README.md").write_text("Prose outdates nothing.")
    assert "running" not in output()
    (tmp_path / "product.py").touch()
    assert output("--list").endswith(" test_one.py\n    Its subject.\n")


def test_two_machines_share_the_files_and_git_merges_their_records(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    table = tmp_path / "tests/apart/record.tsv"
    table.parent.mkdir(parents=True)
    for name, seconds in (("a", "20"), ("b", "10")):
        (tmp_path / f"test_{name}.py").write_text("import pytest\n@pytest.mark.apart\ndef test(): pass\n")
        record.update(table, LastRun(f"test_{name}.py", "2001-01-01T00:00:00Z", seconds, "failed"))
    (tmp_path / ".gitignore").write_text("__pycache__\nbuild\n")
    (tmp_path / ".gitattributes").write_text((record.RECORD.parents[2] / ".gitattributes").read_text())
    subprocess.run(["sh", "-ec", f"{COMMIT}; git branch 1; git branch 2"], check=True)
    for machine in "12":
        subprocess.run(["git", "checkout", "-q", machine], check=True)
        for _resumed in range(2):
            assert main(["--record", str(table), "--part", f"{machine}/2"]) == 0
        assert capsys.readouterr().out.count("running") == 1
        subprocess.run(["sh", "-ec", COMMIT], check=True)
    subprocess.run(["sh", "-ec", COMMIT.replace("commit -qm all", "merge -q --no-edit 1")], check=True)
    assert [run.outcome for run in record.read(table).values()] == ["passed", "passed"]
