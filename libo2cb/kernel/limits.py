"""Limits that the kernel's cluster tree and ocfs2-tools place on clusters and nodes."""

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

from libo2cb.drivers import traits
from libo2cb.errors import ConfigurationError, InvalidClusterName, InvalidNodeNum
from libo2cb.wording import describe_invisible, shown
from protocol.identity import NodeIdentity

MIN_NODE = 1
MAX_NODE = 254
MAX_DLM_NODE = 2**31 - 1
"""fs/dlm keeps a nodeid in an int. OCFS2 keeps 32 bits in its extended slot map."""
MAX_PORT = 65534
NODE_NAME_BYTES = 64
CLUSTER_NAME_BYTES = 16


class NodeLimits(NamedTuple):
    """The node ids and addresses that the kernel accepts.

    Attributes:
        holder: the part of the kernel, for messages.
        max_node: the largest node id.
        ipv6: whether addresses may be IPv6.
        local_version: the IP version of this node's address, which all others must have too; 0 if not known.
    """

    holder: str = "o2cb"
    max_node: int = MAX_NODE
    ipv6: bool = False
    local_version: int = 0


O2CB_LIMITS: Final = NodeLimits()
DLM_LIMITS: Final = NodeLimits("the DLM", MAX_DLM_NODE, ipv6=True)


@lru_cache(maxsize=16)  # o2cb_controld asks in each step, and parsing an address is slow
def node_limits(driver: str, local_address: str = "") -> NodeLimits:
    """Return the limits of a driver. The DLM makes all its connections from the local node's address."""
    if not traits(driver).lockspaces:
        return O2CB_LIMITS
    try:
        return DLM_LIMITS._replace(local_version=ip_address(local_address).version)
    except ValueError:
        return DLM_LIMITS


class Remedies(NamedTuple):
    """Advice for fixing an unusable value, in the terms of the file that sets it.

    Attributes:
        cluster_key: where the cluster name is set.
        cluster: how to fix the cluster name.
        number: how to fix a node's number; `name` and `address` likewise.
    """

    cluster_key: str
    cluster: str
    number: str
    name: str
    address: str


DEFAULT_REMEDIES: Final = Remedies(
    cluster_key="the membership layer's",
    cluster="give the cluster a name of 1 to 16 bytes without spaces or slashes",
    number="give it a number from 1 to 254 in the membership layer's configuration",
    name="give it a name of 1 to 64 bytes without a slash",
    address="give it a dotted IPv4 address such as 10.0.0.3",
)
REMEDIES: Final[Mapping[str, Remedies]] = {
    "corosync": Remedies(
        cluster_key="cluster_name in the totem section of corosync.conf",
        cluster="on all nodes set cluster_name in the totem section of corosync.conf to 1 to 16 bytes without spaces or"
        " slashes, and restart corosync once no node has a volume mounted",
        number="set nodeid in its node section of corosync.conf to a number from 1 to 254 on all nodes, and restart"
        " corosync there once it has unmounted: a reload does not renumber a running node",
        name="set name in its node section of corosync.conf to 1 to 64 bytes without a slash",
        address="set ring0_addr in its node section of corosync.conf to an IPv4 address such as 10.0.0.3, or add one as"
        " ring1_addr, on all nodes, and restart corosync there once it has unmounted",
    ),
    "sandbox": DEFAULT_REMEDIES._replace(
        cluster="give `o2cb_sandbox up` a --cluster of 1 to 16 bytes without spaces or slashes",
        address="give it a dotted IPv4 address: o2cb_sandbox readdress NODE ADDRESS",
    ),
}
"""Keyed by engine.kind."""
DLM_REMEDIES: Final[Mapping[str, Remedies]] = {
    "corosync": REMEDIES["corosync"]._replace(
        number="on all nodes set nodeid in its node section of corosync.conf, or clear_node_high_bit: yes in the totem"
        " section, and restart corosync once no node has a volume mounted",
        address="set dlm_addr in its node section of corosync.conf on all nodes, and run corosync-cfgtool -R",
    ),
    "sandbox": REMEDIES["sandbox"]._replace(
        number=f"give it a number from 1 to {MAX_DLM_NODE} in the membership layer's configuration",
        address="give it another address: o2cb_sandbox readdress NODE ADDRESS",
    ),
}
"""The same for the dlm driver."""


def _bad_name(name: str, limit: int) -> str:
    """Return why a name cannot be a configfs directory, or "" if it can."""
    try:
        size = len(name.encode("utf-8", "surrogateescape"))
    except UnicodeEncodeError:
        return "its name cannot be encoded"
    if size == 0:
        return "its name is empty"
    if size > limit:
        return f"its name has {size} bytes, but the limit is {limit}"
    if name in {".", ".."}:
        return f'"{name}" is not a valid directory name'
    for char, word in (("/", "a slash"), ("\0", "a NUL byte"), ("\n", "a newline")):
        if char in name:
            return f"its name contains {word}"
    return ""


def bad_cluster_name(name: str) -> str:
    """Return why a cluster name cannot be used in a superblock or a MOUNT request, or "" if it can.

    A superblock holds 1 to 16 bytes of UTF-8. Slash, NUL and newline are not allowed. Nor is a space, because the
    cluster name is not the last argument of MOUNT.
    """
    why = _bad_name(name, CLUSTER_NAME_BYTES)
    return why or ("its name contains a space, which would shift the arguments of MOUNT" if " " in name else "")


def check_cluster_name(name: str, remedies: Remedies = DEFAULT_REMEDIES) -> None:
    """Check that a cluster name can be used in a superblock and a MOUNT request.

    Raises:
        InvalidClusterName: with the reason.
    """
    if why := bad_cluster_name(name):
        raise InvalidClusterName(f'cluster "{shown(name)}"', says="cannot be used", why=why, do=remedies.cluster)


def name_warnings(cluster: str, driver: str, nodes: Iterable[str]) -> Iterator[str]:
    """Yield warnings, one sentence each, about names that the kernel accepts but that may cause trouble.

    Args:
        driver: kernel.driver. `classic` uses the o2cb stack, whose cluster names have only letters and digits.
        nodes: the node names.
    """
    for what, name in (("cluster", cluster), *(("node", node) for node in nodes)):
        if found := describe_invisible(name):
            yield f"the name of {what} {shown(name)} contains an invisible character, {found}: retype it"
    if traits(driver).disk_heartbeat and not re.fullmatch("[A-Za-z0-9]*", cluster):
        yield (
            f"mkfs.ocfs2 --cluster-name and o2cluster refuse {shown(cluster)}: with the o2cb stack a cluster name has"
            " only letters and digits. Create volumes without --cluster-stack and --cluster-name while o2cb_controld"
            " is running: those can be mounted"
        )
    if not traits(driver).disk_heartbeat and "," in cluster:
        yield f"o2cluster --update cannot name {shown(cluster)} because of the comma: relabel volumes with tunefs.ocfs2"


def check_identity(
    identity: NodeIdentity, remedies: Remedies = DEFAULT_REMEDIES, limits: NodeLimits = O2CB_LIMITS
) -> None:
    """Check that the node tree can hold a node. The error names the node.

    Raises:
        InvalidNodeNum: the number is outside the limits.
        ConfigurationError: the name, address or port is unusable.
    """
    subject = f'node "{shown(identity.name)}" (number {identity.number})'
    says = f"is not valid for {limits.holder}"
    if not MIN_NODE <= identity.number <= limits.max_node:
        zero = "number 0 cannot be distinguished from an unset number"
        beyond = f"{identity.number} is outside {MIN_NODE} to {limits.max_node}"
        raise InvalidNodeNum(subject, says=says, why=zero if identity.number == 0 else beyond, do=remedies.number)
    if why := _bad_name(identity.name, NODE_NAME_BYTES):
        raise ConfigurationError(subject, says=says, why=why, do=remedies.name)
    if why := _bad_dlm_address(identity.address, limits) if limits.ipv6 else _bad_address(identity.address):
        raise ConfigurationError(subject, says=says, why=why, do=remedies.address)
    if not 1 <= identity.port <= MAX_PORT:
        raise ConfigurationError(
            subject, says=says, why=f"port {identity.port} is outside 1 to {MAX_PORT}", do="set cluster.port"
        )


def _bad_address(address: str) -> str:
    """Return why an address cannot be a node's, or "" if it can."""
    if ":" in address:
        return f"{shown(address)} is IPv6 or includes a port, but node entries support only IPv4"
    try:
        found = IPv4Address(address)
    except ValueError:
        return f'"{shown(address)}" is not a dotted IPv4 address'
    if found.is_multicast or address == "255.255.255.255":
        return f"{address} is not a unicast address"
    return "address 0.0.0.0 cannot be distinguished from an unset address" if address == "0.0.0.0" else ""  # noqa: S104 (refused)


def _bad_dlm_address(address: str, limits: NodeLimits) -> str:
    """Return why the DLM cannot use an address, or "" if it can."""
    try:
        found = ip_address(address)
    except ValueError:
        return f'"{shown(address)}" is not an IP address'
    if limits.local_version not in (0, found.version):
        return f"{shown(address)} is IPv{found.version}, but the DLM of this node uses IPv{limits.local_version}"
    return _bad_ipv6_address(address, found) if isinstance(found, IPv6Address) else _bad_address(address)


def _bad_ipv6_address(address: str, found: IPv6Address) -> str:
    if found.is_link_local or found.scope_id:
        return f"{shown(address)} is valid on one interface only"
    if found.is_multicast or found.is_unspecified or found.ipv4_mapped:
        return f"{address} is not a unicast IPv6 address"
    # Entries are compared as text, so another spelling would never match what the kernel reports.
    return "" if address == str(found) else f"{address} has to be written as {found}"
