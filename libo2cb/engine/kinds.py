"""One record for each membership layer (engine.kind).

To add one, write a package that provides a MembershipPort and a ChannelPort and passes tests/engine, add its record
to ENGINES, and allow its name in libo2cb/config/model.py.
"""

from typing import Final

from libo2cb.drivers import traits
from libo2cb.kernel.limits import CLUSTER_NAME_BYTES, DEFAULT_REMEDIES, DLM_REMEDIES, REMEDIES, Remedies
from protocol.frozen import frozen


@frozen
class EngineKind:
    """The properties of a membership layer.

    Attributes:
        membership: its MembershipPort, as "module:Class". It is imported on use, since it may not be installed.
        channel: its ChannelPort, likewise.
        keys: the [engine] keys whose values are passed to both classes, before the listener's name. Without any,
            `takes_config` says whether the whole configuration is passed instead.
        classic_volumes: it runs on O2CB, which keeps the kernel's cluster stack and serves all OCFS2 mounts itself.
        real_machines: its nodes are machines: they run systemd, reach each other over a network, and may be reset.
        in_sandbox: its nodes are controlled with `o2cb_sandbox`.
        dlm_controld: dlm_controld can run on it, so it has to be kept out.
        start: advice for starting it. "{sandbox}" is replaced by the sandbox command, "{node}" by this node.
        revive: advice for when it hangs, with the same placeholders.
        remedies: advice for values in its configuration that the kernel cannot use.
        dlm_remedies: the same with the dlm driver, if they differ.
        dlm_addresses: its MembershipPort takes `dlm=True` and `other_cluster`, and chooses the DLM's addresses.
        title: what messages call it.
    """

    membership: str = ""
    channel: str = ""
    keys: tuple[str, ...] = ()
    real_machines: bool = False
    in_sandbox: bool = False
    dlm_controld: bool = False
    start: str = "start the membership layer on this node, or fix the cause shown"
    revive: str = (
        "if this lasts longer than corosync's token and consensus timeouts together, and corosync-quorumtool -s"
        " hangs too: systemctl kill -s KILL corosync, then systemctl start corosync (mounts stay)"
    )
    remedies: Remedies = DEFAULT_REMEDIES
    takes_config: bool = False
    classic_volumes: bool = False
    dlm_remedies: Remedies | None = None
    dlm_addresses: bool = False
    title: str = "the membership layer"

    @property
    def fence_drill(self) -> str:
        """Advice for proving the fence. `validate --crash` silences corosync, so it cannot run on O2CB."""
        if self.classic_volumes:
            return "power a node off while it has a volume mounted, and watch ocfs2_ctl status on another"
        return "ocfs2_ctl validate --crash MOUNTPOINT, on an empty volume"


ENGINES: Final = {
    "corosync": EngineKind(
        membership="libo2cb.engine.corosync.membership:CorosyncMembership",
        channel="libo2cb.engine.corosync.channel:CorosyncChannel",
        real_machines=True,
        dlm_controld=True,
        start="systemctl start corosync; if it is running, fix the cause shown",
        remedies=REMEDIES["corosync"],
        dlm_remedies=DLM_REMEDIES["corosync"],
        dlm_addresses=True,
        title="corosync",
    ),
    "o2cb": EngineKind(
        membership="libo2cb.engine.o2cb.ports:membership",
        channel="libo2cb.engine.o2cb.ports:channel",
        takes_config=True,
        classic_volumes=True,
        title="the O2CB engine",
        real_machines=True,
        start="fix the cause shown; O2CB must be online (systemctl start o2cb), and the control volume mounted",
        revive=(
            "the control volume blocks while O2CB recovers a node, for up to three minutes by default; if this lasts"
            " longer, check its disk and the kernel's log (dmesg) on all nodes"
        ),
        remedies=Remedies(
            cluster_key="the cluster's name in /etc/ocfs2/cluster.conf",
            cluster="give the cluster a name of 1 to 16 letters and digits in /etc/ocfs2/cluster.conf on all nodes",
            number="give it a number from 0 to 254 in /etc/ocfs2/cluster.conf on all nodes",
            name="give it a name of 1 to 64 bytes without a slash in /etc/ocfs2/cluster.conf on all nodes",
            address="set its ip_address in /etc/ocfs2/cluster.conf on all nodes",
        ),
    ),
    "sandbox": EngineKind(
        membership="libo2cb.sandbox.engine.ports:SandboxMembership",
        channel="libo2cb.sandbox.engine.ports:SandboxChannel",
        keys=("hub", "node"),
        in_sandbox=True,
        start="{sandbox} engine {node} start",
        revive="{sandbox} engine {node} resume",
        remedies=REMEDIES["sandbox"],
        dlm_remedies=DLM_REMEDIES["sandbox"],
    ),
}
UNKNOWN: Final = EngineKind()
"""For advice where the configuration could not be read."""
_RENAME_VOLUMES: Final = (
    f". GFS2 and shared LVM accept 32 bytes, but OCFS2 and these daemons only {CLUSTER_NAME_BYTES}. GFS2 and LVM keep"
    " the name on disk, so with all nodes unmounted rename them too: tunegfs2 -o locktable=NEW:FSNAME DEVICE; for each"
    " shared volume group vgchange --lock-type none --lock-opt force VG, then vgchange --lock-type dlm VG"
)


def engine_kind(name: str) -> EngineKind:
    """Look a membership layer up by name."""
    return ENGINES.get(name, UNKNOWN)


def remedies_for(engine: str, driver: str) -> Remedies:
    """Return the remedies for a setup. GFS2 and shared LVM can be in use only with lockspaces on real machines."""
    kind = engine_kind(engine)
    if not traits(driver).lockspaces:
        return kind.remedies
    remedies = kind.dlm_remedies or kind.remedies
    return remedies._replace(cluster=remedies.cluster + _RENAME_VOLUMES) if kind.real_machines else remedies
