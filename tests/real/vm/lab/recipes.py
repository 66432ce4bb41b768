"""Runs a recipe of the manual on a site (site.py). The caller supplies what a step says in prose."""

from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.pair import DISK
from tests.real.vm.lab.site import INSTALL
from tests.support.manual import without_the_module
from tests.support.recipes import steps
from tests.support.stock_guests import everywhere, typed


def follow(cluster, title, by_hand=None, *, subject=0, names=None, fstype="ocfs2"):
    """Run a recipe, and return the output of its last step.

    Args:
        by_hand: for a step's number, what is done on each of its nodes before its commands: a command or a function.
        subject: the new or the old node, or "that node".
        names: what to type for words of the page.
        fstype: selects among the lines that are marked with a filesystem.
    """
    output, switched_off = [], []
    for step in steps(title):
        if switched_off:
            cluster.power_on(*switched_off)
            switched_off = []
        others = [node for node in cluster.on if node != subject]
        places = {"every node": cluster.on, "the other nodes": others, "one node": others[:1]}
        places |= {"one other node": others[:1], "the new node": [subject], "the old node": [subject]}
        places["that node"] = [subject]
        nodes, prose = places[step.where], (by_hand or {}).get(step.number)
        for node in nodes if prose else ():
            prose(node) if callable(prose) else typed(cluster, node, prose)
        for line in step.text:
            everywhere(cluster, f"echo {renamed(cluster, line, names)} >/etc/fstab")
        marked = (each.partition("  # ") for each in step.commands)
        for line in (line.strip() for line, _, only in marked if only.lower() in {"", fstype}):
            command = f"cd /run/tmp; {as_typed(renamed(cluster, line, names))}"
            if line == "reboot":
                cluster.reboot(*nodes)
            elif line == "poweroff":
                switched_off = list(nodes)
                cluster.each(cluster.shut_down, switched_off)
            else:
                output = cluster.each(lambda node, command=command: typed(cluster, node, command), nodes)
    return "".join(output)


def survives_restarts(cluster, node):
    """End the test of each recipe that changes a node's configuration with this: a change may work only until then."""
    volumes = "findmnt -rno TARGET -t ocfs2,gfs2 | sort"
    before, on = typed(cluster, node, volumes), cluster.on
    typed(cluster, node, "ocfs2_ctl replace")
    cluster.wait(node, "ocfs2_ctl status --strict")
    cluster.reboot(node)
    cluster.preload(node)
    cluster.wait(node, "ocfs2_ctl status --strict")
    assert (typed(cluster, node, volumes), cluster.on) == (before, on)
    for point in before.split():
        typed(cluster, node, f"date | dd of={point}/restarted conv=fsync")


def renamed(cluster, line, names):
    for word, value in {DISK: cluster.disks[0].device, "prod": NAME, **(names or {})}.items():
        line = line.replace(word, value)
    return line


def as_typed(line):
    if line.startswith("apt-get install"):
        return INSTALL if "ocfs2-controld" in line else "true"
    return (
        f"{without_the_module(line)} --yes"
        if " setup " in line or " drop " in line or "ocfs2_ctl fsck " in line
        else " || ".join(f"echo y | {it}" for it in line.split(" || "))
    )
