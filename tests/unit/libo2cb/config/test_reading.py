"""Input beyond the limits gets one sentence from every reader, and the largest real configuration is within them."""

import os
import subprocess
import time
from pathlib import Path

import pytest

from libo2cb.config import MAX_FILE_BYTES, ConfigError, load
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.status.salvage import without_mistakes

HEAD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n'
DEVICE = """
[[fencing.device]]
node = "node{0}.cluster.example.com"
level = {1}
agent = "fence_ipmilan"
options = {{ ip = "10.0.{1}.{0}", username = "fence", lanplus = true, plug = {0} }}
secrets = "/etc/ocfs2/node{0}-{1}.secret"
"""
LARGEST = HEAD + '[fencing]\nkind = "agents"\n' + "".join(DEVICE.format(n, k) for n in range(128) for k in (1, 2, 3))
BEYOND = {
    "brackets": ("x = " + "[" * 2000 + "]" * 2000, "line 5: has more than 16 nested brackets"),
    "braces": ("x = " + "{a=" * 2000, "line 5: has more than 16 nested brackets"),
    "wide brackets": ("x = " + "\uff3b" * 900, "line 5: is not valid TOML"),
    "dots": ("a" + ".a" * 2000 + " = 1", "line 5: has a key with more than 16 dots"),
    "dots between quotes": ("[a" + ' . "a"' * 2000 + "]", "line 5: has a key with more than 16 dots"),
    "digits": ("x = " + "9" * 5000, "line 5: has a number or key of more than 1000"),
    "hexadecimal": ("[cluster]\nport = 0x" + "f_f" * 5000, "line 6: has a number or key of more than 1000"),
    "keys": ("".join(f"k{n}=1\n" for n in range(25_000)), "more than 12000 keys and values"),
    "errors": ("".join(f"k{n}=1\n" for n in range(11_000)), "has 11000 errors; the first is kernel.k0"),
    "lines": ("\n" * 200_000, "has more than 65536 lines"),
    "text": (f'[log]\nlevel = "{"x" * 200_000}"', "line 6: log.level"),
    "size": ("#" * MAX_FILE_BYTES, f"is larger than {MAX_FILE_BYTES} bytes"),
}


@pytest.fixture
def path(tmp_path):
    return tmp_path / "controld.toml"


def cost(path):
    """Processor time to read it as status does."""
    begin = time.process_time()
    try:
        load(path)
    except ConfigError as error:
        without_mistakes(error)
    return time.process_time() - begin


@pytest.fixture(scope="module")
def usual(tmp_path_factory):
    path = tmp_path_factory.mktemp("largest") / "controld.toml"
    path.write_text(LARGEST)
    return cost(path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_128_nodes_with_three_devices_each_are_read(path, encoding):
    assert len(LARGEST) > 76_000
    path.write_text(LARGEST, encoding)
    assert len(load(path).fencing.device) == 384


@pytest.mark.parametrize("name", BEYOND)
def test_input_beyond_a_limit_is_refused_quickly_in_one_sentence(path, name, usual):
    text, output = BEYOND[name]
    path.write_text(HEAD + text)
    with pytest.raises(ConfigError, match=output) as error:
        load(path)
    assert len(error.value.problems) == 1
    assert len(str(error.value)) < 500
    assert cost(path) < 40 * usual


def test_limits_do_not_count_what_is_in_quotes_or_comments(path):
    filler = "[{." * 2000 + "9" * 5000
    path.write_text(f"{HEAD}# {filler}\n[fencing]\nkind = 'command'\ncommand = ['''{filler}\n''']")
    assert load(path).fencing.command == (f"{filler}\n",)


@pytest.mark.parametrize("command", ["status --config", "check --config", "fence test --config", "convert"])
@pytest.mark.parametrize("kind", ["endless", "huge", "idle pipe"])
def test_no_command_reads_an_endless_or_huge_file(path, capsys, command, kind):
    if kind == "endless":
        path = Path("/dev/zero")
    elif kind == "huge":
        path.touch()
        os.truncate(path, 100 << 20)
    else:
        os.mkfifo(path)
    assert main([*command.split(), str(path)]) != 0
    assert (str(path) if kind == "idle pipe" else "is larger than") in "".join(capsys.readouterr())


def test_a_pipe_is_read_to_its_end():
    with subprocess.Popen(["sh", "-c", 'sleep 0.1; echo "$0"', HEAD], stdout=subprocess.PIPE) as writer:
        assert load(Path(f"/dev/fd/{writer.stdout.fileno()}")).kernel.driver == "dlm"
