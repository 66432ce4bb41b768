"""The limits that the kernel and ocfs2-tools put on clusters and nodes."""

import os
import shutil
import subprocess
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from libo2cb.errors import (
    ConfigurationError,
    InvalidClusterName,
    InvalidNodeNum,
    O2cbError,
)
from libo2cb.kernel.limits import (
    O2CB_LIMITS,
    REMEDIES,
    check_cluster_name,
    check_identity,
    name_warnings,
    node_limits,
)
from libo2cb.kernel.o2cb.nodes import o2cb_add_node
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox.kernel.tree import SandboxFs, boot
from protocol.identity import NodeIdentity

GOOD = NodeIdentity(3, "10.0.0.3", 7777, "n3")


def sandbox_kernel(home: Path) -> TreeKernel:
    boot(home)
    return TreeKernel(SandboxFs(home))


@pytest.mark.parametrize(
    "identity",
    [
        GOOD,
        NodeIdentity(1, "1.2.3.4", 1, "x" * 64),
        NodeIdentity(254, "255.0.0.1", 65534, "a b.c"),
        NodeIdentity(9, "10.0.0.9", 7777, os.fsdecode(b"\xff\xfe")),
    ],
)
def test_valid_identity_is_accepted(identity: NodeIdentity, tmp_path: Path) -> None:
    check_identity(identity)
    kernel = sandbox_kernel(tmp_path)
    kernel.create_cluster("c")
    o2cb_add_node(kernel, "c", identity)
    assert [node.identity for node in kernel.nodes("c")] == [identity]


@pytest.mark.parametrize(
    ("identity", "kind", "words"),
    [
        (
            NodeIdentity(0, "10.0.0.3", 7777, "n3"),
            InvalidNodeNum,
            "number 0 cannot be distinguished from an unset number",
        ),
        (NodeIdentity(255, "10.0.0.3", 7777, "n3"), InvalidNodeNum, "255 is outside 1 to 254"),
        (NodeIdentity(-1, "10.0.0.3", 7777, "n3"), InvalidNodeNum, "-1 is outside 1 to 254"),
        (NodeIdentity(3, "fe80::1", 7777, "n3"), ConfigurationError, "IPv6"),
        (NodeIdentity(3, "::ffff:1.2.3.4", 7777, "n3"), ConfigurationError, "IPv6"),
        (NodeIdentity(3, "1.2.3.4.5", 7777, "n3"), ConfigurationError, "not a dotted IPv4 address"),
        (NodeIdentity(3, "1.2.3", 7777, "n3"), ConfigurationError, "not a dotted IPv4 address"),
        (NodeIdentity(3, "1.2.3.256", 7777, "n3"), ConfigurationError, "not a dotted IPv4 address"),
        (NodeIdentity(3, "1.2.3.04", 7777, "n3"), ConfigurationError, "not a dotted IPv4 address"),
        (NodeIdentity(3, "host.example", 7777, "n3"), ConfigurationError, "not a dotted IPv4 address"),
        (NodeIdentity(3, " 1.2.3.4", 7777, "n3"), ConfigurationError, "not a dotted IPv4 address"),
        (NodeIdentity(3, "", 7777, "n3"), ConfigurationError, "not a dotted IPv4 address"),
        (NodeIdentity(3, "0.0.0.0", 7777, "n3"), ConfigurationError, "unset address"),  # noqa: S104 (refused)
        (NodeIdentity(3, "224.0.0.5", 7777, "n3"), ConfigurationError, "224.0.0.5 is not a unicast address"),
        (NodeIdentity(3, "255.255.255.255", 7777, "n3"), ConfigurationError, "not a unicast address"),
        (NodeIdentity(3, "10.0.0.3", 0, "n3"), ConfigurationError, "port 0 is outside 1 to 65534"),
        (NodeIdentity(3, "10.0.0.3", 65535, "n3"), ConfigurationError, "port 65535 is outside"),
        (NodeIdentity(3, "10.0.0.3", 7777, ""), ConfigurationError, "empty"),
        (NodeIdentity(3, "10.0.0.3", 7777, "x" * 65), ConfigurationError, "65 bytes, but the limit is 64"),
        (NodeIdentity(3, "10.0.0.3", 7777, "ü" * 33), ConfigurationError, "66 bytes"),
        (NodeIdentity(3, "10.0.0.3", 7777, "a/b"), ConfigurationError, "a slash"),
        (NodeIdentity(3, "10.0.0.3", 7777, "a\0b"), ConfigurationError, "a NUL byte"),
        (NodeIdentity(3, "10.0.0.3", 7777, "a\nb"), ConfigurationError, "a newline"),
        (NodeIdentity(3, "10.0.0.3", 7777, "."), ConfigurationError, "not a valid directory name"),
        (NodeIdentity(3, "10.0.0.3", 7777, ".."), ConfigurationError, "not a valid directory name"),
        (NodeIdentity(3, "10.0.0.3", 7777, "\ud800"), ConfigurationError, "cannot be encoded"),
    ],
)
def test_invalid_identity_is_refused_by_name(identity: NodeIdentity, kind: type[O2cbError], words: str) -> None:
    with pytest.raises(kind) as raised:
        check_identity(identity)
    assert words in str(raised.value)
    assert f"(number {identity.number})" in str(raised.value)
    assert raised.value.do


@given(st.integers(-1, 300), st.from_regex(r"\A[0-9.]{0,12}\Z"), st.integers(-1, 66000), st.text())
def test_any_identity_is_accepted_or_raises_an_o2cb_error(number: int, address: str, port: int, name: str) -> None:
    with suppress(O2cbError):
        check_identity(NodeIdentity(number, address, port, name))
        assert 1 <= number <= 254
        assert 1 <= port <= 65534
        assert 1 <= len(name.encode()) <= 64
        assert all(0 <= int(octet) <= 255 for octet in address.split("."))


@pytest.mark.parametrize("name", ["c", "x" * 16, "größe", "a-b_c.d"])
def test_valid_cluster_name_is_accepted(name: str, tmp_path: Path) -> None:
    check_cluster_name(name)
    kernel = sandbox_kernel(tmp_path)
    kernel.create_cluster(name)
    assert kernel.clusters() == [name]


@pytest.mark.parametrize("name", ["", "x" * 17, "ü" * 9, "a b", "a/b", "a\0", "a\n", ".", "..", "\ud800"])
def test_invalid_cluster_name_is_refused(name: str) -> None:
    with pytest.raises(InvalidClusterName) as raised:
        check_cluster_name(name)
    assert "cannot be used" in str(raised.value)


@pytest.mark.parametrize(
    ("identity", "key"),
    [
        (NodeIdentity(300, "10.0.0.3", 7777, "n3"), "nodeid in its node section of corosync.conf"),
        (NodeIdentity(3, "fe80::1", 7777, "n3"), "ring0_addr in its node section of corosync.conf"),
        (NodeIdentity(3, "10.0.0.3", 7777, "x" * 65), "name in its node section of corosync.conf"),
    ],
)
def test_error_names_the_corosync_key_to_fix(identity: NodeIdentity, key: str) -> None:
    with pytest.raises(O2cbError) as raised:
        check_identity(identity, REMEDIES["corosync"])
    assert key in str(raised.value)


def test_cluster_name_advice_depends_on_the_engine() -> None:
    for engine, place in (("corosync", "cluster_name in the totem section of corosync.conf"), ("sandbox", "--cluster")):
        with pytest.raises(InvalidClusterName, match=place):
            check_cluster_name("storage-cluster-1", REMEDIES[engine])


@pytest.mark.skipif(shutil.which("mkfs.ocfs2") is None, reason="there is no mkfs.ocfs2")
@pytest.mark.parametrize(("driver", "stack", "flag"), [("classic", "o2cb", "local"), ("links", "cman", "none")])
@pytest.mark.parametrize(
    "name", ["shop", "Shop1", "x" * 16, "san_cluster", "san-cluster", "a.b", "gr\u00f6\u00dfe", "a,b"]
)
def test_name_that_ocfs2_tools_refuse_gets_a_warning(
    tmp_path: Path, driver: str, stack: str, flag: str, name: str
) -> None:
    check_cluster_name(name)
    volume = tmp_path / "volume"
    volume.write_bytes(b"")
    os.truncate(volume, 32 << 20)

    def works(*command: str) -> bool:
        return (
            subprocess.run((*command, volume), capture_output=True, check=False, stdin=subprocess.DEVNULL).returncode
            == 0
        )

    sizes = ("-b", "4096", "-C", "4096", "-N", "2", "-J", "size=4M")
    made = works("mkfs.ocfs2", "-F", "-q", "-x", *sizes, f"--cluster-stack={stack}", f"--cluster-name={name}")
    if not made:
        assert works("mkfs.ocfs2", "-F", "-q", "-x", *sizes, f"--cluster-stack={stack}", "--cluster-name=x")
    relabelled = works("o2cluster", "-y", f"--update={stack},{name},{flag}")
    assert ([*name_warnings(name, driver, ["n1"])] == []) == (made and relabelled)


def test_name_with_an_invisible_character_gets_a_warning() -> None:
    assert [*name_warnings("shop", "links", ["n1", "Knoten 2"])] == []
    (cluster, node) = name_warnings("shop\u00a0", "links", ["n1", "n2\u200b"])
    assert "cluster shop\\xa0" in cluster
    assert "U+00A0 (no-break space)" in cluster
    assert "node n2\\u200b" in node


@pytest.mark.parametrize(
    ("number", "address", "local", "why"),
    [
        (2**31 - 1, "fd00::3", "fd00::1", ""),
        (255, "10.0.0.3", "db1", ""),
        (2**31, "10.0.0.3", "10.0.0.1", "outside 1 to 2147483647"),
        (3, "fd00::3", "10.0.0.1", "the DLM of this node uses IPv4"),
        (3, "10.0.0.3", "fd00::1", "the DLM of this node uses IPv6"),
        (3, "fe80::3", "", "one interface only"),
        (3, "fd00::3%eth0", "", "one interface only"),
        (3, "::", "", "not a unicast IPv6 address"),
        (3, "ff02::1", "", "not a unicast IPv6 address"),
        (3, "::ffff:10.0.0.3", "", "not a unicast IPv6 address"),
        (3, "fd00:0::3", "", "written as fd00::3"),
        (3, "10.0.0.3/24", "", "not an IP address"),
        (3, "224.0.0.1", "", "not a unicast address"),
    ],
)
def test_dlm_driver_has_its_own_node_limits(number: int, address: str, local: str, why: str) -> None:
    refused = pytest.raises((InvalidNodeNum, ConfigurationError), match=why) if why else nullcontext()
    with refused:
        check_identity(NodeIdentity(number, address, 7777, "n3"), limits=node_limits("dlm", local))
    assert node_limits("links", local) == node_limits("classic", local) == O2CB_LIMITS
