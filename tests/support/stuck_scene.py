"""A simulated cluster for directed tests of plugins/stuck."""

from tests.cluster.hosts import Method
from tests.cluster.stuck import LIMIT, StuckNodes
from tests.simulation.administration import Administration
from tests.simulation.scheduler import begin


class Scene(Administration):
    """A running cluster for a directed test. `mounts` gives the nodes of each filesystem; F is on all by default."""

    def __init__(self, size=3, method=Method.POWER, limits=(), **mounts):
        super().__init__(StuckNodes(size, method, 0, narrate=print, two_node=size == 2), print)
        self.cluster.limits.update(limits)
        begin(self.cluster)
        for fs, nodes in {"F": self.cluster.configured, **mounts}.items():
            for n in nodes:
                self.on_mount(n, fs, False)
                self.on_seconds(1.0)
        self.cluster.watch()
        self.on_seconds(10.5)

    def fenced_after(self, seconds):
        self.on_seconds(seconds)
        return [target for _, _, target in self.cluster.stuck_fences]

    def obstacle(self):
        """Why n1 has not had n3 fenced, long after that was due."""
        assert self.fenced_after(3 * LIMIT) == []
        verdicts = self.cluster.watchers[1].machine.verdicts(self.cluster.nodes[1].ocfs2, self.cluster.now)
        return next(verdict.obstacle for verdict in verdicts if verdict.node == 3)
