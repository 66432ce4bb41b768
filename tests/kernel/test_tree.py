"""The behaviour of the configfs tree, as measured on a real kernel."""

import pytest

from libo2cb.errors import AlreadyThere, BadValue, NoRoom, NotAllowed, NotEmpty, NotThere, Pinned
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.kernel.tree import EntryType
from tests.kernel.conftest import CLUSTER, ON_CONFIGFS, REGION, Lab, answer, collected_if, make_node
from tests.kernel.heartbeat import create_region, node_down, node_up, remove_region

C = CLUSTER
N1 = f"{C}/node/n1"
N2 = f"{C}/node/n2"
R = f"{C}/heartbeat/{REGION}"


def names(lab: Lab, path: str, what: EntryType) -> set[str]:
    return {entry.name for entry in lab.fs.listdir(path) if entry.what is what}


def test_mkdir_refuses_a_second_cluster_duplicates_and_unknown_groups(cluster: Lab) -> None:
    fs = cluster.fs
    fs.mkdir(N1)
    assert answer(fs.mkdir, "another") == "ENOSPC"
    assert answer(fs.mkdir, C) == "EEXIST"
    assert answer(fs.mkdir, N1) == "EEXIST"
    assert answer(fs.mkdir, f"{C}/foo") == "EPERM"
    assert answer(fs.mkdir, f"{N1}/sub") == "EPERM"
    assert answer(fs.mkdir, "nope/x") == "ENOENT"
    assert answer(fs.mkdir, f"{N1}/num/x") == "ENOTDIR"


def test_rmdir_refuses_default_groups_and_a_nonempty_cluster(cluster: Lab) -> None:
    fs = cluster.fs
    fs.mkdir(N1)
    assert answer(fs.rmdir, f"{C}/node") == "EPERM"
    assert answer(fs.rmdir, f"{C}/heartbeat") == "EPERM"
    assert answer(fs.rmdir, C) == "ENOTEMPTY"
    assert answer(fs.rmdir, f"{C}/node/nobody") == "ENOENT"
    assert answer(fs.rmdir, f"{N1}/num") == "ENOTDIR"
    fs.rmdir(N1)
    fs.mkdir(R)
    assert answer(fs.rmdir, C) == "ENOTEMPTY"
    fs.rmdir(R)
    assert answer(fs.rmdir, C) == "ok"
    assert answer(fs.rmdir, C) == "ENOENT"
    fs.mkdir(C)


def test_new_cluster_has_the_default_settings(cluster: Lab) -> None:
    fs = cluster.fs
    assert names(cluster, C, EntryType.DIRECTORY) == {"node", "heartbeat"}
    assert {a: fs.read(f"{C}/{a}") for a in ("idle_timeout_ms", "keepalive_delay_ms", "reconnect_delay_ms")} == {
        "idle_timeout_ms": b"30000\n",
        "keepalive_delay_ms": b"2000\n",
        "reconnect_delay_ms": b"2000\n",
    }
    assert fs.read(f"{C}/fence_method") == b"reset\n"
    assert fs.read(f"{C}/heartbeat/dead_threshold") == b"31\n"
    assert fs.read(f"{C}/heartbeat/mode") == b"local\n"


def test_new_node_has_empty_attributes(cluster: Lab) -> None:
    cluster.fs.mkdir(N1)
    assert names(cluster, N1, EntryType.ATTRIBUTE) == {"num", "ipv4_address", "ipv4_port", "local"}
    assert cluster.fs.read(f"{N1}/num") == b"0\n"
    assert cluster.fs.read(f"{N1}/ipv4_address") == b"0.0.0.0\n"
    assert cluster.fs.read(f"{N1}/ipv4_port") == b"0\n"
    assert cluster.fs.read(f"{N1}/local") == b"0\n"


@pytest.mark.parametrize(
    ("name", "output"),
    [
        ("y" * 64, "ok"),
        ("y" * 65, "ENAMETOOLONG"),
        ("y" * 256, "ENAMETOOLONG"),
        ("ü" * 32, "ok"),
        ("ü" * 33, "ENAMETOOLONG"),
        ("a b", "ok"),
        ("a\nb", "ok"),
        (".hidden", "ok"),
        ("\udcff", "ok"),
    ],
)
def test_node_names_are_validated(cluster: Lab, name: str, output: str) -> None:
    assert answer(cluster.fs.mkdir, f"{C}/node/{name}") == output
    assert names(cluster, f"{C}/node", EntryType.DIRECTORY) == ({name} if output == "ok" else set())


def test_cluster_name_is_limited_to_255_bytes(lab: Lab) -> None:
    assert answer(lab.fs.mkdir, "c" * 256) == "ENAMETOOLONG"
    assert answer(lab.fs.mkdir, "c" * 255) == "ok"
    lab.fs.rmdir("c" * 255)


def test_region_has_a_limited_name_and_the_expected_attributes(cluster: Lab) -> None:
    fs = cluster.fs
    assert answer(fs.mkdir, f"{C}/heartbeat/{'B' * 33}") == "ENAMETOOLONG"
    assert answer(fs.mkdir, R) == "ok"
    assert answer(fs.mkdir, R) == "EEXIST"
    assert names(cluster, R, EntryType.ATTRIBUTE) >= {"block_bytes", "start_block", "blocks", "dev", "pid"}
    assert answer(fs.write, f"{R}/pid", b"1") == "EACCES"


@pytest.mark.parametrize(
    ("attribute", "value", "output"),
    [
        *(("block_bytes", value, "ok") for value in (b"512", b"1024\n", b"0x800", b"4096")),
        *(("block_bytes", value, "ERANGE") for value in (b"0", b"\n", b"511", b"4097", b"8192", b"4294967808")),
        *(("block_bytes", value, "EINVAL") for value in (b"513", b"1000", b"x", b"-1", b"512 ")),
        *(("blocks", value, "ok") for value in (b"1", b"255", b"010")),
        *(("blocks", value, "ERANGE") for value in (b"0", b"\n", b"256", b"4294967297")),
        *(("blocks", value, "EINVAL") for value in (b"x", b"-1", b" 5")),
        *(("start_block", value, "ok") for value in (b"0", b"2\n", b"+2", b"0x10", b"18446744073709551615")),
        *(("start_block", value, "EINVAL") for value in (b"\n", b"2\n\n", b"x", b"-1", b"18446744073709551616")),
        *(("dev", value, "EINVAL") for value in (b"0", b"x")),
    ],
)
def test_region_geometry_is_validated(cluster: Lab, attribute: str, value: bytes, output: str) -> None:
    fs, path = cluster.fs, f"{R}/{attribute}"
    fs.mkdir(R)
    unset = fs.read(path)
    assert answer(fs.write, path, value) == output
    assert fs.read(path) == (b"%d\n" % (8 if value == b"010" else int(value, 0)) if output == "ok" else unset)


def test_heartbeat_settings_cannot_change_once_a_region_exists(cluster: Lab) -> None:
    fs, mode, threshold = cluster.fs, f"{C}/heartbeat/mode", f"{C}/heartbeat/dead_threshold"
    fs.mkdir(R)
    for path, value in ((mode, b"global\n"), (threshold, b"61")):
        before = fs.read(path)
        assert answer(fs.write, path, value) == "ok", "the write succeeds, but changes nothing"
        assert fs.read(path) == before
    assert answer(fs.write, mode, b"x") == "EINVAL"
    fs.rmdir(R)
    for path, value, usual in ((mode, b"global\n", b"local\n"), (threshold, b"61\n", b"31\n")):
        assert answer(fs.write, path, value) == "ok"
        assert fs.read(path) == value
        fs.write(path, usual)


def test_empty_line_is_parsed_as_zero(cluster: Lab) -> None:
    fs = cluster.fs
    fs.mkdir(N1)
    assert answer(fs.write, f"{N1}/ipv4_port", b"\n") == "EINVAL"
    fs.write(f"{N1}/ipv4_port", b"7777")
    fs.write(f"{N1}/ipv4_address", b"127.0.0.1")
    assert answer(fs.write, f"{N1}/num", b"\n") == "ok"
    assert answer(fs.write, f"{N1}/num", b"0") == "EEXIST"
    assert answer(fs.write, f"{C}/heartbeat/dead_threshold", b"\n") == "ok"
    assert fs.read(f"{C}/heartbeat/dead_threshold") == b"31\n"


@pytest.mark.parametrize("value", [b"x", b"1x", b"254 ", b"-1", b" 1", b"0x", b"08"])
def test_nonnumeric_num_is_refused(cluster: Lab, value: bytes) -> None:
    cluster.fs.mkdir(N1)
    cluster.fs.write(f"{N1}/ipv4_port", b"7777")
    cluster.fs.write(f"{N1}/ipv4_address", b"127.0.0.1")
    assert answer(cluster.fs.write, f"{N1}/num", value) == "EINVAL"
    assert cluster.fs.read(f"{N1}/num") == b"0\n"


@pytest.mark.parametrize("written", [("ipv4_port",), ("ipv4_address",), ()])
def test_num_is_refused_before_address_and_port_are_set(cluster: Lab, written: tuple[str, ...]) -> None:
    cluster.fs.mkdir(N1)
    for attribute in written:
        cluster.fs.write(f"{N1}/{attribute}", {"ipv4_port": b"7777", "ipv4_address": b"127.0.0.1"}[attribute])
    assert answer(cluster.fs.write, f"{N1}/num", b"1") == "EINVAL"
    assert answer(cluster.fs.write, f"{N1}/num", b"255") == "ERANGE"
    assert answer(cluster.fs.write, f"{N1}/local", b"1") == "EINVAL"


@pytest.mark.parametrize(
    ("value", "output"), [(b"255", "ERANGE"), (b"256", "ERANGE"), (b"254\n", "ok"), (b"0x10", "ok")]
)
def test_num_is_range_checked(cluster: Lab, value: bytes, output: str) -> None:
    cluster.fs.mkdir(N1)
    cluster.fs.write(f"{N1}/ipv4_port", b"7777")
    cluster.fs.write(f"{N1}/ipv4_address", b"127.0.0.1")
    assert answer(cluster.fs.write, f"{N1}/num", value) == output
    assert cluster.fs.read(f"{N1}/num") == (b"%d\n" % int(value, 0) if output == "ok" else b"0\n")


def test_num_is_set_once_and_unique(cluster: Lab) -> None:
    fs = cluster.fs
    make_node(fs, "n1", 1, "127.0.0.1")
    assert answer(fs.write, f"{N1}/num", b"1") == "EEXIST"
    assert answer(fs.write, f"{N1}/num", b"2") == "EBUSY"
    fs.mkdir(N2)
    fs.write(f"{N2}/ipv4_port", b"7777")
    fs.write(f"{N2}/ipv4_address", b"127.0.0.2")
    assert answer(fs.write, f"{N2}/num", b"1") == "EEXIST"
    assert answer(fs.write, f"{N2}/num", b"2") == "ok"


def test_num_zero_counts_as_set_though_it_reads_as_before(cluster: Lab) -> None:
    fs = cluster.fs
    make_node(fs, "n1", 0, "127.0.0.1")
    assert fs.read(f"{N1}/num") == b"0\n"
    assert answer(fs.write, f"{N1}/num", b"5") == "EBUSY"
    assert [node.complete for node in cluster.kernel.nodes(C)] == [False]


@pytest.mark.parametrize(
    ("value", "output"),
    [
        (b"0", "EINVAL"),
        (b"-1", "EINVAL"),
        (b"x", "EINVAL"),
        (b"65536", "ERANGE"),
        (b"65535", "ERANGE"),
        (b"65534\n", "ok"),
    ],
)
def test_port_is_validated_and_set_once(cluster: Lab, value: bytes, output: str) -> None:
    cluster.fs.mkdir(N1)
    assert answer(cluster.fs.write, f"{N1}/ipv4_port", value) == output
    assert answer(cluster.fs.write, f"{N1}/ipv4_port", b"7777") == ("EBUSY" if output == "ok" else "ok")


@pytest.mark.parametrize(
    ("value", "output", "reads"),
    [
        (b"x", "EINVAL", b"0.0.0.0\n"),
        (b"1.2.3", "EINVAL", b"0.0.0.0\n"),
        (b"::1", "EINVAL", b"0.0.0.0\n"),
        (b"host", "EINVAL", b"0.0.0.0\n"),
        (b"1.2.3.256", "ERANGE", b"0.0.0.0\n"),
        (b"300.1.1.1", "ERANGE", b"0.0.0.0\n"),
        (b"1.2.3.4.5", "ok", b"1.2.3.4\n"),
        (b"127.0.0.1\n", "ok", b"127.0.0.1\n"),
    ],
)
def test_address_is_validated_and_set_once(cluster: Lab, value: bytes, output: str, reads: bytes) -> None:
    cluster.fs.mkdir(N1)
    assert answer(cluster.fs.write, f"{N1}/ipv4_address", value) == output
    assert cluster.fs.read(f"{N1}/ipv4_address") == reads
    assert answer(cluster.fs.write, f"{N1}/ipv4_address", b"127.0.0.9") == ("EBUSY" if output == "ok" else "ok")


def test_address_is_unique_until_its_node_is_removed(cluster: Lab) -> None:
    fs = cluster.fs
    make_node(fs, "n1", 1, "127.0.0.1")
    assert answer(fs.write, f"{N1}/ipv4_address", b"127.0.0.1") == "EEXIST", "even the node's own address is refused"
    fs.mkdir(N2)
    assert answer(fs.write, f"{N2}/ipv4_address", b"127.0.0.1") == "EEXIST"
    assert answer(fs.rmdir, N1) == "ok"
    assert answer(fs.write, f"{N2}/ipv4_address", b"127.0.0.1") == "ok"


@pytest.mark.parametrize("attribute", ["num", "ipv4_address", "ipv4_port", "local"])
def test_empty_write_to_a_node_attribute_fails(cluster: Lab, attribute: str) -> None:
    cluster.fs.mkdir(N1)
    assert answer(cluster.fs.write, f"{N1}/{attribute}", b"") == "EFAULT"


def test_fence_method_accepts_only_reset_and_panic(cluster: Lab) -> None:
    fs, path = cluster.fs, f"{C}/fence_method"
    assert answer(fs.write, path, b"") == "EFAULT"
    assert answer(fs.write, path, b"panic") == "EINVAL"
    assert answer(fs.write, path, b"bogus\n") == "EINVAL"
    assert answer(fs.write, path, b"panic\n") == "ok"
    assert fs.read(path) == b"panic\n"
    assert answer(fs.write, path, b"reset\n") == "ok"


def test_timeouts_are_validated_against_each_other(cluster: Lab) -> None:
    fs = cluster.fs
    assert answer(fs.write, f"{C}/idle_timeout_ms", b"2000") == "EINVAL"
    assert answer(fs.write, f"{C}/keepalive_delay_ms", b"30000") == "EINVAL"
    assert answer(fs.write, f"{C}/reconnect_delay_ms", b"0") == "EINVAL"
    assert answer(fs.write, f"{C}/reconnect_delay_ms", b"99999999999") == "ERANGE"
    assert answer(fs.write, f"{C}/idle_timeout_ms", b"60000\n") == "ok"
    assert fs.read(f"{C}/idle_timeout_ms") == b"60000\n"
    assert answer(fs.write, f"{C}/nope", b"1") == "ENOENT"
    assert answer(fs.write, f"{C}/node", b"1") == "EISDIR"


def test_only_one_node_with_a_local_address_can_be_local(cluster: Lab) -> None:
    fs = cluster.fs
    make_node(fs, "n1", 1, "127.0.0.1")
    make_node(fs, "n2", 2, "127.0.0.2")
    make_node(fs, "far", 3, "192.0.2.77")
    assert answer(fs.write, f"{C}/node/far/local", b"1") == "EADDRNOTAVAIL"
    assert answer(fs.write, f"{N1}/local", b"x") == "EINVAL"
    assert answer(fs.write, f"{N1}/local", b"0") == "ok"
    assert answer(fs.write, f"{N1}/local", b"2") == "ok"
    assert fs.read(f"{N1}/local") == b"1\n"
    assert answer(fs.write, f"{N1}/local", b"1") == "ok"
    assert answer(fs.write, f"{N2}/local", b"0") == "ok"
    assert answer(fs.write, f"{N2}/local", b"1") == "EBUSY"
    assert answer(fs.rmdir, N1) == "ok"
    assert answer(fs.write, f"{N2}/local", b"1") == "ok"
    assert answer(fs.write, f"{N2}/local", b"0") == "ok"


def test_complete_node_can_be_removed(cluster: Lab) -> None:
    make_node(cluster.fs, "n1", 1, "127.0.0.1")
    assert answer(cluster.fs.rmdir, N1) == "ok"
    assert cluster.kernel.nodes(C) == []


def test_links_are_made_in_regions_only(cluster: Lab) -> None:
    fs = cluster.fs
    make_node(fs, "n1", 1, "127.0.0.1")
    assert answer(fs.symlink, N1, f"{C}/n1") == "EPERM"
    assert answer(fs.symlink, N1, f"{C}/heartbeat/n1") == "EPERM"
    assert answer(fs.symlink, N1, f"{N1}/self") == "EPERM"
    assert answer(fs.symlink, N1, f"{C}/heartbeat/nowhere/n1") == "ENOENT"


@collected_if(ON_CONFIGFS)
@pytest.mark.parametrize("lab", ON_CONFIGFS, indirect=True)
def test_stock_regions_refuse_links(cluster: Lab) -> None:
    if cluster.links:
        pytest.skip("the regions of this kernel allow links")
    make_node(cluster.fs, "n1", 1, "127.0.0.1")
    cluster.fs.mkdir(R)
    with pytest.raises(NotAllowed) as refusal:
        node_up(cluster.kernel, C, REGION, "n1")
    assert refusal.value.call == "symlink"


def test_linked_node_cannot_be_removed_until_its_last_link_is_gone(linking: Lab) -> None:
    fs = linking.fs
    second = f"{C}/heartbeat/{'A' * 32}"
    fs.mkdir(second)
    fs.symlink(N1, f"{R}/n1")
    fs.symlink(N1, f"{second}/n1")
    assert answer(fs.rmdir, N1) == "EBUSY"
    assert answer(fs.rmdir, R) == "ENOTEMPTY"
    assert answer(fs.rmdir, f"{R}/n1") == "ENOTDIR"
    assert answer(fs.symlink, N1, f"{R}/n1") == "EEXIST"
    assert answer(fs.symlink, N2, f"{R}/n1") == "EEXIST"
    assert answer(fs.write, f"{N1}/local", b"1") == "ok", "a link does not make attributes read-only"
    fs.unlink(f"{R}/n1")
    assert answer(fs.rmdir, N1) == "EBUSY", "another region still links it"
    fs.unlink(f"{second}/n1")
    assert answer(fs.rmdir, N1) == "ok"


def test_node_attributes_are_reachable_through_a_link(linking: Lab) -> None:
    fs = linking.fs
    fs.symlink(N1, f"{R}/n1")
    assert fs.read(f"{R}/n1/num") == b"1\n"
    assert answer(fs.write, f"{R}/n1/num", b"3") == "EBUSY"
    assert answer(fs.mkdir, f"{R}/n1/sub") == "EPERM"
    assert answer(fs.rmdir, f"{R}/n1/num") == "ENOTDIR"


def test_link_to_anything_but_a_node_is_refused(linking: Lab) -> None:
    fs = linking.fs
    assert answer(fs.symlink, f"{C}/node/nobody", f"{R}/nobody") == "ENOENT"
    assert answer(fs.symlink, f"{N1}/num", f"{R}/num") == "ENOTDIR"
    assert answer(fs.symlink, R, f"{R}/self") == "EINVAL"
    assert answer(fs.symlink, f"{C}/node", f"{R}/group") == "EINVAL"
    assert answer(fs.symlink, "/etc", f"{R}/etc") == "EPERM"
    assert answer(fs.symlink, N1, f"{R}/pid") == "EEXIST"


def test_unlink_removes_only_links(linking: Lab) -> None:
    fs = linking.fs
    fs.symlink(N1, f"{R}/n1")
    assert fs.readlink(f"{R}/n1") == N1
    assert answer(fs.unlink, f"{R}/n2") == "ENOENT"
    assert answer(fs.unlink, f"{R}/pid") == "EPERM"
    assert answer(fs.unlink, N1) == "EISDIR"
    assert answer(fs.unlink, f"{R}/n1") == "ok"
    assert answer(fs.unlink, f"{R}/n1") == "ENOENT"


def test_port_lists_nodes_regions_and_links(linking: Lab) -> None:
    kernel = linking.kernel
    kernel.make_node(C, "half")
    create_region(kernel, C, "B" * 32)
    for region, name in ((REGION, "n2"), (REGION, "n1"), ("B" * 32, "n2")):
        node_up(kernel, C, region, name)
    assert kernel.clusters() == [C]
    assert kernel.regions(C) == [REGION, "B" * 32]
    assert kernel.links(C, REGION) == ["n1", "n2"]
    assert kernel.linked(C, "n2") == [REGION, "B" * 32]
    assert kernel.linked(C, "n1") == [REGION]
    assert kernel.linked(C, "half") == []
    assert kernel.nodes(C) == [
        NodeEntry("half", 0, "0.0.0.0", 0, local=False),  # noqa: S104 (the kernel's "not set")
        NodeEntry("n1", 1, "127.0.0.1", 7777, local=False),
        NodeEntry("n2", 2, "127.0.0.2", 7777, local=False),
    ]


def test_a_link_with_another_name_pins_its_target(linking: Lab) -> None:
    linking.fs.symlink(N1, f"{R}/n2")
    assert linking.kernel.linked(C, "n1") == [REGION]
    assert linking.kernel.linked(C, "n2") == []


def test_refusals_have_call_path_and_errno(linking: Lab) -> None:
    kernel = linking.kernel
    node_up(kernel, C, REGION, "n1")
    with pytest.raises(Pinned) as pinned:
        kernel.remove_node(C, "n1")
    assert (pinned.value.call, pinned.value.subject, pinned.value.name) == ("rmdir", N1, "O2CB_ET_REGION_IN_USE")
    with pytest.raises(NotEmpty) as full:
        remove_region(kernel, C, REGION)
    assert full.value.name == "O2CB_ET_REGION_IN_USE"
    with pytest.raises(AlreadyThere) as twice:
        node_up(kernel, C, REGION, "n1")
    assert twice.value.name == "O2CB_ET_NODE_EXISTS"
    with pytest.raises(NoRoom):
        kernel.create_cluster("another")
    with pytest.raises(BadValue):
        kernel.set_node(C, "n1", "num", "x")
    node_down(kernel, C, REGION, "n1")
    with pytest.raises(NotThere):
        node_down(kernel, C, REGION, "n1")
    remove_region(kernel, C, REGION)
    with pytest.raises(NotThere) as gone:
        remove_region(kernel, C, REGION)
    assert gone.value.name == "O2CB_ET_SERVICE_UNAVAILABLE"


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "a\0b"])
def test_names_that_leave_the_tree_are_refused_before_any_call(cluster: Lab, name: str) -> None:
    with pytest.raises(BadValue):
        cluster.kernel.make_node(C, name)
    with pytest.raises(BadValue):
        cluster.kernel.remove_node(C, name)
    with pytest.raises(BadValue):
        cluster.kernel.linked(C, name)


def test_boot_id_is_a_stable_uuid(lab: Lab) -> None:
    assert len(lab.kernel.boot_id()) == 36
    assert lab.kernel.boot_id() == lab.kernel.boot_id()


def test_power_off_is_refused_without_permission(lab: Lab) -> None:
    with pytest.raises(NotAllowed):
        lab.kernel.power_off("a test asks for it")
