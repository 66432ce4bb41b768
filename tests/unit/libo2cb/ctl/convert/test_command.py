"""Converting cluster.conf for corosync: which input is accepted, and that the output works."""

import re
import shutil
import subprocess

import pytest

from libo2cb.config import parse
from libo2cb.ctl import hb_ctl
from libo2cb.kernel.disks.superblock import read_superblock
from tests.support.old_configuration import CONF, NODE, parts

needs_tools = pytest.mark.skipif(not shutil.which("o2cluster"), reason="ocfs2-tools is not installed")


@pytest.fixture
def convert(tmp_path, capsys):
    def run(text, encoding="utf-8", code=0):
        (tmp_path / "cluster.conf").write_text(text, encoding)
        assert hb_ctl.main(["--convert", str(tmp_path / "cluster.conf")]) == code
        return "".join(capsys.readouterr())

    return run


def test_the_nodelist_and_the_configuration_are_printed(convert):
    corosync, controld, _ = parts(convert(CONF + NODE.format(7, 3)))
    nodes = re.findall(r"nodeid: (\d+)\s+name: (\S+)\s+ring0_addr: (\S+)", corosync)
    assert nodes == [("1", "n1", "10.99.0.1"), ("2", "n2", "10.99.0.2"), ("7", "n3", "10.99.0.3")]
    assert "two_node" not in corosync
    assert "two_node: 1" in convert(CONF)
    assert "node_count is 2, but the file has 3" in convert(CONF + NODE.format(7, 3))
    config = parse(controld)
    assert (config.cluster.name, config.cluster.port, config.kernel.driver) == ("demo", 7100, "dlm")


def test_the_network_of_o2cb_is_offered_to_a_corosync_that_runs_already(convert):
    assert re.findall(r"for (\w+): +dlm_addr: (\S+)", convert(CONF)) == [("n1", "10.99.0.1"), ("n2", "10.99.0.2")]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("\t", ""),
        ("\t", "\u00a0 "),
        ("\n", " # it's so\r\n"),
        ("\n\n", "\n"),
        (" = ", ": "),
        ("node:", "# node:\nNode :"),
        ("ip_address", "IP_Address"),
        ("cluster = demo", 'cluster="DEMO"'),
        (".99.", ".099."),
    ],
)
def test_hand_edited_files_convert_to_the_same_result(convert, old, new):
    assert convert(CONF.replace(old, new), "utf-8-sig") == convert(CONF.replace(old, new), "utf-16") == convert(CONF)


@pytest.mark.parametrize(
    ("old", "new", "output"),
    [
        ("number = 1", "number = 0", "line 11: number: node n1 has the same value"),
        ("number = 1", "number = 255", "not a number from 0 to 254"),
        ("10.99.0.2", "n2", 'line 10: ip_address: "n2" is not an IPv4'),
        ("\nnode:", "\n", "line 9: ip_port is also set in line 2"),
        ("\tname = n2\n", "", "line 8: name: missing in this node"),
        ("name = demo", "name = prod", 'no "cluster:" stanza has the name demo'),
        ("ip_port", "port", "line 2"),
        pytest.param(CONF, "", "is it the right file", id="empty"),
        pytest.param(CONF, "#" * 2**21, "larger than", id="large"),
        pytest.param("cluster:", "".join(NODE.format(n, n) for n in range(3, 255)) + "cluster:", "128", id="many"),
    ],
)
def test_an_error_in_the_file_is_reported(convert, old, new, output):
    assert output in convert(CONF.replace(old, new), code=1)


@needs_tools
def test_a_file_written_by_o2cb_is_converted(convert, tmp_path):
    nodes = (f"add-node demo n{n} --ip 10.99.0.{n} --port 7100" for n in (1, 2))
    for words in ("add-cluster demo", *nodes):
        subprocess.run(["o2cb", f"--config-file={tmp_path}/written", *words.split()], check=True)
    assert convert((tmp_path / "written").read_text()) == convert(CONF)


@needs_tools
@pytest.mark.slow
@pytest.mark.parametrize("more", [(), ("--global-heartbeat",)])
def test_the_printed_line_relabels_a_volume(convert, tmp_path, more):
    image = tmp_path / "image"
    with image.open("wb") as file:
        file.truncate(64 << 20)
    make = ("mkfs.ocfs2", "-Fq", "-N2", "-Jsize=4M", "--cluster-stack=o2cb", "--cluster-name=demo", *more, image)
    subprocess.run(make, check=True, input=b"y\n")
    before = read_superblock(image)
    line = re.search(r"^(o2cluster .*) DEVICE$", convert(CONF), re.MULTILINE)[1]
    subprocess.run([*line.split(), image], check=True, input=b"y\n")
    after = read_superblock(image)
    assert (after.stack, after.cluster, after.global_heartbeat, after.uuid) == ("cman", "demo", False, before.uuid)
