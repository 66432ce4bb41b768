"""The setup pages against the code and the programs: what they tell operators to write and to type is accepted."""

import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest

from libo2cb.config import parse
from libo2cb.daemon.units import UNITS, text
from libo2cb.engine.port import ConfiguredNode
from o2cb_controld.topology import invalid_nodes
from tests.support.manual import BLOCKS, PAGES, ROOT, corosync_key, section, snippets, typed

TEXT = "".join(page.read_text() for page in PAGES)
COROSYNC = shutil.which("corosync")


@pytest.mark.parametrize(("number", "driver"), [(0, "classic"), (1, "links")])
def test_each_configuration_is_accepted(number: int, driver: str) -> None:
    config = parse(snippets("toml controld.toml")[number])
    assert (config.engine.kind, config.kernel.driver, config.cluster.name) == ("corosync", driver, "prod")
    assert len(snippets("toml controld.toml")) == 2


@pytest.mark.skipif(COROSYNC is None, reason="corosync is not here (Debian: corosync)")
def test_corosync_accepts_its_configuration(tmp_path: Path) -> None:
    [conf] = snippets("text corosync.conf")
    conf = conf.replace("10.0.0.", "127.0.0.")  # it looks for itself among the nodes
    (tmp_path / "authkey").write_bytes(corosync_key())
    conf = conf.replace("totem {", f"totem {{\n    keyfile: {tmp_path}/authkey")
    file = tmp_path / "corosync.conf"
    file.write_text(conf)
    command = [str(COROSYNC), "-t", "-c", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    file.write_text(conf.replace("knet", "knots"))
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode != 0, "corosync -t sees nothing"


def test_example_nodes_are_valid_and_the_cluster_names_agree() -> None:
    [conf] = snippets("text corosync.conf")
    nodes = [
        ConfiguredNode(int(number), name, address)
        for number, name, address in re.findall(r"nodeid: (\d+)\s+name: (\S+)\s+ring0_addr: (\S+)", conf)
    ]
    assert len(nodes) == 2
    assert not invalid_nodes(nodes, 7777)
    cluster = re.findall(r"cluster_name: (\S+)", conf)
    assert cluster == re.findall(r'name = "(\S+)"', snippets("toml controld.toml")[0])
    assert set(re.findall(r"--cluster-name=([a-z]+)", TEXT)) == set(cluster)


def test_fstab_line_and_modules_match_the_units() -> None:
    [line] = snippets("text fstab")
    options = line.split()[3].split(",")
    # requires= would do, too; but with the daemon's restart, also after a crash, systemd restarts the mount.
    assert [option for option in options if option.startswith("x-systemd.")] == [f"x-systemd.after={UNITS[0]}"]
    assert f"`x-systemd.after={UNITS[1]}`" in section(TEXT, "## The links driver")
    assert UNITS[0] in text(UNITS[1], Path("/")).partition("\nAfter=")[2].partition("\n")[0]
    modules = [m for m in snippets("text modules-load.d")[0].splitlines() if not m.startswith("#")]
    assert modules[0] == "ocfs2_nodemanager"
    assert f"modprobe@{modules[0]}.service" in text(UNITS[0], Path("/"))


def test_each_block_of_commands_is_run_by_a_test() -> None:
    tests = (
        "package/chroot.py",
        "real/vm/lab/maintained.py",
        "real/vm/rows/test_guide.py",
        "real/vm/rows/test_routine.py",
        "real/vm/test_units_of_other_drivers.py",
        "real/vm/test_package_emulated.py",
        "support/systemd_guests.py",
        "real/vm/test_setup_o2cb.py",
        "real/vm/test_sbd_unit.py",
        "real/vm/scsi/lab.py",
        "real/vm/nvme/lab.py",
        "real/vm/validation/lab.py",
    )
    code = "".join((ROOT / "tests" / test).read_text() for test in tests)
    names = [info.removeprefix("sh ") for info, _ in BLOCKS if info.startswith("sh") and "pacemaker" not in info]
    names.remove("key")  # by corosync_key
    assert sorted(names) == sorted(set(re.findall(r'(?:typed|types)\((?:\w+, )?"([\w ]+)"', code)))


def test_the_first_volume_takes_three_commands_and_the_configuration_of_the_package() -> None:
    assert sum(len(typed(name)) for name in ("install", "fencing", "volume")) == 3
    config = parse((ROOT / "libo2cb/system/config/controld.toml").read_text())
    assert (config.engine.kind, config.kernel.driver, config.fencing.kind) == ("corosync", "dlm", "manual")


def test_named_units_are_those_of_the_package() -> None:
    named = {re.sub(r"@\w+", "@", unit) for unit in re.findall(r"(?:ocfs2|san)-[\w@-]+\.service", TEXT)}
    assert named == {unit.name for unit in (ROOT / "libo2cb/system/units").glob("*.service")}


def test_the_package_has_a_place_for_each_command() -> None:
    commands = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    del commands["ocfs2_hb_ctl"]  # ocfs2-tools has that name; ocfs2_ctl accepts its flags
    assert [name for name in commands if f'"{name}": (' not in (ROOT / "libo2cb/system/install.py").read_text()] == []
