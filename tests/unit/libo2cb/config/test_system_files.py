import subprocess

import pytest

from libo2cb.config import ConfigError, system_files
from libo2cb.config.system_files import MAX_BYTES, shell_values, systemd_assignments, systemd_values


@pytest.mark.parametrize(
    "text",
    [
        "export A=true",
        "A=true\nA=false",
        "A=true # A=false",
        "A=tr#ue",
        'B=1; A=\'a b\'"c\\""\\ d',
        "A=tr\\\nue",
        'B="\nA=true\n"',
        "A=true\r\n",
        "A=true true",
        "A = true",
        "A=true\nunset A",
        "export B \\\n A=1",
    ],
)
def test_file_is_parsed_as_the_shell_parses_it(text):
    done = subprocess.run(("sh", "-c", f'{text}\nprintf %s "$A"'), capture_output=True, env={}, check=False)
    assert shell_values(text).get("A", "") == done.stdout.decode()


@pytest.mark.parametrize(
    ("text", "value", "commented"),
    [
        ("A = -W -P \r\n", "-W -P", False),
        ('A="-W \\\n-P"', "-W -P", False),
        ("A=-W \\\n-P\n;A=x\n#A=y", "-W -P", False),
        ("A='a\nB=b'", "a\nB=b", False),
        ('A="-W" # mine', "-W", True),
        ("A=1\nexport A=2", "1", False),
    ],
)
def test_environment_file_is_parsed_as_systemd_parses_it(text, value, commented):
    (found,) = systemd_values(systemd_assignments(text)).values()
    assert (found.name, found.value, found.commented) == ("A", value, commented)


@pytest.mark.parametrize("piece", [" ", "A=", "'", '"\\', "A ", "\\\n", "A='\n"])
def test_the_largest_file_is_read_in_linear_time(piece):
    """In quadratic time it would take hours."""
    text = "A=" + piece * (MAX_BYTES // 4 // len(piece)) + "x\n"
    assert shell_values(text).keys() | systemd_values(systemd_assignments(text)).keys() <= {"A"}


def test_a_file_that_no_program_could_read_is_refused(tmp_path):
    path = tmp_path / "fstab"
    assert system_files.read(path) == ""
    path.write_text("A=1", "utf-16")
    with pytest.raises(ConfigError, match="save it as UTF-8"):
        system_files.read(path)
    with path.open("wb") as file:
        file.truncate(3 << 30)
    with pytest.raises(ConfigError, match="is larger than"):
        system_files.read(path)
