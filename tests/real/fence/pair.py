"""Two nodes that have lost each other, without their daemons. Node n has the key n."""

from libo2cb.config import parse
from libo2cb.engine.port import ConfiguredNode
from libo2cb.fence import levels
from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import method_for
from libo2cb.fence.scsi import record
from libo2cb.fence.scsi.disk import agents_of, disks_of
from libo2cb.fence.scsi.rules import Cluster, Node, Registration
from tests.support.fence_agents import HEAD

NODES = ("n1", "n2")


class Machine:
    """One of them, with a table for each storage and node."""

    def __init__(self, storage, number, *more, **options):
        self.name, self.key = f"n{number}", number
        tables = (it.table(self.name, node, key=node[1:], **options) for it in (storage, *more) for node in NODES)
        self.fencing = parse(HEAD + "".join(tables)).fencing
        nodes = tuple(ConfiguredNode(int(node[1:]), node, "") for node in NODES)
        self.context = FenceContext(self.name, nodes, frozenset(NODES), storage.directory / self.name)
        self.disks = disks_of(agents_of(self.fencing, self.name), 60)

    def register(self):
        for disk in self.disks:
            disk.register(self.key, present=self.key in disk.read().keys)
        self.note_registration()

    def note_registration(self):
        nodes = tuple(Node(n, f"n{n}", n, member=n == self.key, mounted=True) for n in (1, 2))
        own = Registration(self.key, frozenset(disk.path for disk in self.disks))
        record.save(self.context.run_dir, record.Record("boot", own, Cluster(self.key, nodes)))

    def fence(self):
        return levels.fence(self.fencing, f"n{3 - self.key}", self.context)

    def test(self):
        """The result of `fence test`."""
        return method_for(self.fencing, self.context).test(f"n{3 - self.key}")[0]


def pair(storage, *more, reserved=True):
    machines = Machine(storage, 1, *more), Machine(storage, 2, *more)
    for machine in machines:
        machine.register()
    for disk in machines[1].disks if reserved else ():
        disk.reserve(2)
    return machines
