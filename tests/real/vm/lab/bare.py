"""Machines as a newcomer has them: logged in to a blank LUN, with corosync running on Debian's sample file.

The files of steps 1 and 2 of docs/install.md are in root's home, and none of its commands has been run.
"""

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from tests.package import chroot
from tests.real.vm.lab import cache, pair, uml
from tests.real.vm.lab.guest import Done
from tests.real.vm.lab.own_disks import Node
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.recipes import as_typed
from tests.real.vm.lab.site import Site, Systemd
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.lab.system import PATIENCE, System
from tests.real.vm.scsi.lab import Storage, of_storage_page
from tests.real.vm.scsi.lio import Lio
from tests.real.vm.scsi.lio_setup import IQN
from tests.support.manual import corosync_key, snippets, without_the_module

_ONE_PATH: Final = Storage()
LUN: Final = _ONE_PATH.device(0)
MEGABYTES: Final = 100
SAMPLE: Final = "/root/sample.conf"
"""A copy of Debian's corosync.conf."""
_CONF: Final = snippets("text corosync.conf")[0].replace("totem {", "totem {\njoin: 300\nseqno_unchanged_const: 2")
"""The manual's, with the two settings that stock.py explains. The token's time-out stays the default."""


@dataclass(frozen=True)
class Machines:
    """The machines, and the image of their LUN. Unless they are `packaged`, the product comes from the checkout.

    Without `has_dkms`, the manual's commands waive the modules.
    """

    nodes: Sequence[System | Node]
    image: Path
    packaged: bool
    lab: VmLab
    target: Lio
    lun: str = LUN
    has_dkms: bool = False

    def script(self, *lines: str) -> str:
        """Commands of the manual, for this LUN, and with their questions answered."""
        return "; ".join(("set -e; cd /root", *(self._answered(line.replace(pair.DISK, self.lun)) for line in lines)))

    def _answered(self, line: str) -> str:
        line = line if self.has_dkms else without_the_module(line)
        if line.startswith("apt-get"):
            return f"{line} -y -o Dpkg::Use-Pty=0" if self.packaged else as_typed(line)
        return f"{line} --yes" if " setup " in line else line

    def type(self, node: System | Node, *lines: str) -> Done:
        """Run commands of the manual, and print them with their output."""
        done = node.run(self.script(*lines), PATIENCE)
        print(f"{node.name}# {'; '.join(lines)}\n{done.out}[exit code {done.code}, {done.seconds:.0f} s]\n", flush=True)
        return done

    def erase(self) -> None:
        """Make the LUN blank again."""
        with self.image.open("r+b") as file:
            file.write(bytes(MEGABYTES << 20))


def packages(suite: str) -> tuple[str, ...]:
    """Those of Debian that a whole machine has. With a mirror, apt would fetch libiscsi7 along with the package."""
    return (*(it for it in pair.PACKAGES[suite] if "corosync-q" not in it), "open-iscsi", "sg3-utils", "libiscsi7")


@contextmanager
def with_the_package(
    *suites: str, storage: Storage = _ONE_PATH, luns: int = 1, more: tuple[str, ...] = ()
) -> Iterator[Machines]:
    """Whole machines with these releases of Debian, `more` of its packages, and the file of ours."""
    with ExitStack() as stack:
        built = list(map(chroot.built, suites))
        lab = stack.enter_context(VmLab.up("uml", uml.FASTEST, switch=True))
        images = [lab.disk, *(lab.home / f"lun{it}" for it in range(1, luns))]
        for image in images:
            image.touch()
            os.truncate(image, MEGABYTES << 20)
        target, nodes = stack.enter_context(closing(storage.serve(lab, images))), []
        for number, (suite, package) in enumerate(zip(suites, built, strict=True), 1):
            wanted = packages(suite) + more + (("multipath-tools",) if storage.paths > 1 else ())
            nodes.append(stack.enter_context(System(lab, number, suite, wanted, attach=target.attach)))
            prefix = "vec" if lab.kind == "uml" else "eth"
            cards = {"eth0": "10.0.0"} | {f"{prefix}{it}": f"10.8.{it}" for it in range(1, storage.paths + 1)}
            card = "auto {0}\niface {0} inet static\n  address {1}.{2}/24\n"
            files = {
                f"/root/{package.name}": package.read_bytes(),
                "/root/corosync.conf": _corosync_conf(len(suites)),
                "/root/authkey": corosync_key(),
                "/etc/network/interfaces": "".join(card.format(*each, number) for each in cards.items()),
                "/etc/iscsi/initiatorname.iscsi": f"InitiatorName={IQN}:n{number}\n",
            }
            nodes[-1].boot(files)
        pair.both(nodes, partial(_log_in, storage))
        lun, has_dkms = storage.device(0), "dkms" in more
        yield Machines(nodes, lab.disk, packaged=True, lab=lab, target=target, lun=lun, has_dkms=has_dkms)


def _corosync_conf(nodes: int) -> str:
    further = "".join(
        f"node {{\nnodeid: {it}\nname: n{it}\nring0_addr: 10.0.0.{it}\n}}\n" for it in range(3, nodes + 1)
    )
    return _CONF.replace("two_node: 1", "").replace("}\nlogging", f"{further}}}\nlogging") if further else _CONF


def _log_in(storage: Storage, node: System) -> None:
    node.until("sleep 1; systemctl is-active multi-user.target")
    pair.run(node, f"cp /etc/corosync/corosync.conf {SAMPLE}\n{of_storage_page('iscsi')}")
    path = replace(storage, paths=1).device(0)
    node.until(f"test -b {path}")
    if storage.paths > 1:
        pair.run(node, f"udevadm settle\n{of_storage_page('multipath').replace('/dev/sdb', f'$(realpath {path})')}")
        node.until(f"test -b {storage.device(0)}")


class _Unformed(Site):
    form = StockCluster.form


@contextmanager
def with_the_checkout() -> Iterator[Machines]:
    """Machines of site.py, for which neither a Debian nor the package has to be built."""
    sample = shlex.quote(str(cache.unpacked("corosync") / "etc/corosync/corosync.conf"))
    rig = Rig(2, 0, 1, MEGABYTES, suite=uml.FASTEST, control="nobody", storage=Storage(), init=Systemd())
    with stock(rig, _Unformed) as cluster:

        def prepare(number: int) -> None:
            (cluster.guests[number].out / "corosync.conf").write_text(_CONF)
            (cluster.guests[number].out / "authkey").write_bytes(key)
            script = f"""set -e; cp /out/corosync.conf /out/authkey /root; cp {sample} /etc/corosync
                ip address add 10.0.0.{number}/24 dev eth0; systemctl enable --now corosync"""
            cluster.run(number, script).check()
            cluster.preload(number)

        key = corosync_key()
        cluster.each(prepare, cluster.on)
        nodes = [Node(cluster, number) for number in cluster.on]
        yield Machines(nodes, cluster.disks[0].image, packaged=False, lab=cluster.lab, target=cluster.target)
