"""Checks that the other nodes have the same nodelist, settings and disks, and that the DLM's port is open both ways."""

import asyncio
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, closing, suppress

from libo2cb import choose
from libo2cb import peer_check as messages
from libo2cb.config import Config, ConfigError
from libo2cb.ctl.check.copies import check_backings
from libo2cb.ctl.check.reconnect import other_reconnect
from libo2cb.ctl.inquiry import Inquiry
from libo2cb.engine.advice import IF_DISKLESS, IF_DISKLESS_HERE
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.human import some
from libo2cb.kernel.network import tcp
from libo2cb.kernel.network.syn_probe import SynProbe
from libo2cb.kernel.tasks.processes import program_name
from libo2cb.peer_check import CheckMessage
from libo2cb.status.check_line import CheckLine, failed, note, passed, skipped
from libo2cb.status.schema import TreeNode
from libo2cb.volumes.write_cache import NO_FLAG
from libo2cb.wording import os_error_text


async def check_peers(
    config: Config, engine: EngineUp, members: Collection[int], entries: Collection[TreeNode] = ()
) -> list[CheckLine]:
    """Ask the daemons of all members, and probe the port of each. `entries` are the nodes as the kernel has them."""
    nodes = {node.number: node for node in engine.nodes if node.number in members}
    here, port = nodes.get(engine.local), config.cluster.port
    if here is None:
        return [skipped("peers", "this node is not in the nodelist")]
    lines = [*_port_listeners(here, port)]
    probes: dict[int, SynProbe] = {}
    with ExitStack() as stack:
        for peer in (node for node in nodes.values() if node is not here):
            try:
                probes[peer.number] = stack.enter_context(closing(SynProbe(here.address, peer.address, port)))
            except PermissionError:
                lines.append(skipped("ports", f"probing {peer.name} needs a raw socket", "run the check as root"))
            except OSError as error:
                what = f"cannot send from {here.address} to {peer.name} at {peer.address}: {os_error_text(error)}"
                lines.append(failed("ports", what, f"correct the address in {_node_file(config)}, or the route"))
        inquiry = Inquiry(config, engine.local, engine.detection)
        try:
            await inquiry.join()
            views = await inquiry.ask("look", nodes, disks=True)
            answered = await asyncio.gather(*(probe.send() for probe in probes.values()))
            heard = await inquiry.ask("heard", views)
        finally:
            await inquiry.channel.close()
        for (number, probe), there in zip(probes.items(), answered, strict=True):
            view = views.get(number)
            if outdated := await _outdated_path(entries, here, nodes[number]):
                lines.append(outdated)
                # The new addresses matter too, but are no reason to call the port open.
                if not there:
                    lines += _ports(here, nodes[number], port, there, None)
            elif view and number in heard and _probed_same_target(view, port, here, nodes[number]):
                lines += _ports(here, nodes[number], port, there and heard[number].yes, view.yes and probe.answered)
            else:
                lines += _ports(here, nodes[number], port, there, None)
    seen = _views(config, engine, nodes, views) if messages.answers_peer_check(config) else ()
    names = {number: node.name for number, node in nodes.items()}
    return [*seen, *lines, *check_backings(inquiry.backings, names, config.cluster.same_disks)]


async def _outdated_path(entries: Collection[TreeNode], here: ConfiguredNode, peer: ConfiguredNode) -> CheckLine | None:
    """Probe the addresses that the kernel uses for two nodes, if they are not the configured ones any more."""
    in_kernel = {entry.number: entry for entry in entries if entry.tree in {"ok", "differs"}}
    source, target = in_kernel.get(here.number), in_kernel.get(peer.number)
    if not (source and target) or (source.address, target.address) == (here.address, peer.address):
        return None
    path = f"the kernel still connects from {source.address} to {peer.name} at {target.address} port {target.port}"
    try:
        with closing(SynProbe(source.address, target.address, target.port)) as probe:
            trouble = "" if await probe.send() else "nothing answers there"
    except OSError as error:
        trouble = os_error_text(error)
    if trouble:
        do = "restore the old addresses; then follow ocfs2_ctl status to change over, and only then remove them"
        return failed("ports", f"{path}, which fails, so locks hang: {trouble}", do)
    return note("ports", f"{path}, which still works", "keep the old addresses until ocfs2_ctl status is OK")


def _node_file(config: Config) -> str:
    return "cluster.conf" if engine_kind(config.engine.kind).classic_volumes else "corosync.conf"


def _probed_same_target(view: CheckMessage, port: int, *ends: ConfiguredNode) -> bool:
    """Whether a peer has probed the same addresses and port as this node.

    If its configuration differs, it has probed elsewhere, and no firewall is to blame.
    """
    same = all(str(view.nodes.get(str(end.number))).endswith(f" {end.address}") for end in ends)
    return same and not view.trouble and view.settings.get("cluster.port") == str(port)


def _ports(
    here: ConfiguredNode, peer: ConfiguredNode, port: int, there: bool, back: bool | None
) -> Iterator[CheckLine]:
    for source, target, reached in ((here, peer, there), (peer, here, back)):
        if reached is False:
            do = f"allow TCP from {source.address} to {target.address} port {port} in the firewalls of both"
            yield failed("ports", f"{source.name} cannot reach {target.name} at TCP port {port}", do)
    if there and back:
        yield passed("ports", f"TCP port {port} is open from here to {peer.name}, and back")
    elif there and back is None:
        what = f"{peer.name}, or its firewall, answers on TCP port {port}; the other direction was not tested"
        yield note("ports", what, f"ocfs2_ctl check on {peer.name}")


def _port_listeners(here: ConfiguredNode, port: int) -> Iterator[CheckLine]:
    """Programs that listen on the port. The kernel's own socket belongs to no process."""
    for pid in tcp.listeners((here.address, "0.0.0.0", "::"), port):  # noqa: S104 (nothing is bound)
        what = f"{program_name(pid)} (pid {pid}) is listening on TCP port {port}, which the kernel needs"
        yield failed("ports", what, "stop that program, or set another cluster.port in controld.toml on all nodes")


def _views(
    config: Config, engine: EngineUp, nodes: Mapping[int, ConfiguredNode], views: Mapping[int, CheckMessage]
) -> Iterator[CheckLine]:
    listed, ours = messages.nodelist(engine.nodes), messages.settings(config, engine.nodes, two_node=engine.two_node)
    reload = "o2cb register-cluster NAME" if engine_kind(config.engine.kind).classic_volumes else "corosync-cfgtool -R"
    caches: dict[str, bool] = {}
    with suppress(ConfigError):  # the check of the volumes reports a broken fstab
        caches = messages.cache_answers(config)
    for number, node in nodes.items():
        view, name = views.get(number), node.name
        if view is None:
            if number != engine.local:
                do = f"on {name}: systemctl restart ocfs2_controld"
                yield failed("peers", f"ocfs2_controld on {name} does not answer", do)
            continue
        found = [
            failed(
                "peers",
                f"nodeid {key} is {view.nodes.get(key, 'unknown')} on {name}, and {listed.get(key, 'unknown')} here",
                f"make the nodelist in {_node_file(config)}, and /etc/hosts, the same on all nodes; {reload}",
            )
            for key in sorted(listed.keys() | view.nodes.keys())
            if listed.get(key) != view.nodes.get(key)
        ]
        for key, value in ours.items():
            theirs = view.settings.get(key, value)
            if theirs != value and key != messages.RECONNECT:
                found.append(_other_setting(config, name, key, value, theirs))
        if messages.RECONNECT in ours and messages.RECONNECT in view.settings:  # a node without the disk has none
            found += other_reconnect(name, view.settings[messages.RECONNECT], ours[messages.RECONNECT])
        if number != engine.local:
            found += _other_cache_answer(name, caches, view.caches)
        yield from found
        if view.trouble:
            yield skipped("ports", f"{name} cannot probe this node: {view.trouble}")
        if not found and number != engine.local:
            yield passed("peers", f"{name} has the same names, addresses and settings")


def _other_cache_answer(peer: str, ours: Mapping[str, bool], theirs: Mapping[str, bool]) -> Iterator[CheckLine]:
    """One of two opposite answers is wrong: a node either resets in a harmless failover, or writes on after a crash."""
    disks = []
    for disk, survives in ours.items():
        if disk in theirs and theirs[disk] != survives:
            disks.append(disk)
    if disks:
        trusting, wary = ("this node", peer) if ours[disks[0]] else (peer, "this node")
        what = f"{trusting} takes the write cache of {some(disks)} to survive a crash of the array, but {wary} does not"
        do = (
            "give fencing.cache_survives in controld.toml one value on all nodes; it needs no restart. Unless every"
            f" cache of theirs survives a crash, that is false, as a setup with {NO_FLAG} writes it"
        )
        yield failed("peers", what, do)


def _other_setting(config: Config, peer: str, key: str, ours: str, theirs: str) -> CheckLine:
    """Report that a peer's daemon runs with another value of a key than this node's file has."""
    what = f"{peer} runs with {key} {theirs}, but the file here has {ours}"
    if key.startswith(("fencing.", "timeouts.")):
        restart = "ocfs2_ctl replace"
    else:
        restart = choose.choose_setup(config).restart_all
    do = f"make controld.toml the same on all nodes; where it was changed: {restart}"
    if key == "fencing.kind":
        do = f"on a new node, repeat the cluster's `ocfs2_ctl fence setup`; otherwise {do}"
        if theirs == "manual":
            do += f"; {IF_DISKLESS}"
        elif ours == "manual":
            do += f"; {IF_DISKLESS_HERE}"
    if key.startswith("timeouts."):
        return note("peers", what, do)
    return failed("peers", what, do)
