"""What mount.ocfs2 adds for the kernel's DLM: select the cluster stack before mount(2), explain a failure after it.

mount(2) joins the volume's lockspace and returns only an errno. The reason is known to ocfs2_controld if it refused
the join; otherwise it is in the kernel's log.
"""

import errno
import os
import re
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Final

from libo2cb.command import common
from libo2cb.config import Config
from libo2cb.errors import KernelRefusal, NotThere
from libo2cb.human import counted
from libo2cb.kernel.disks.superblock import Superblock, relabel_offline_command
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.kernel.log_prefixes import OCFS2_ERROR
from libo2cb.status.facts import Facts, NoAnswer
from libo2cb.status.schema import O2cbReport
from protocol.frozen import frozen

_ERROR: Final = re.compile(rf"{OCFS2_ERROR}(?!status = )(?P<text>.*)")


@frozen
class FailedMount:
    """A failed call of mount(2).

    Attributes:
        volume: its superblock.
        seconds: time since the call began.
        complaints: the errors that OCFS2 logged for this call.
    """

    device: str
    volume: Superblock
    errno: int
    seconds: float
    complaints: Sequence[str] = ()


def set_label(config: Config, device: str, volume: Superblock) -> None:
    """Select the volume's cluster stack in the kernel, as Debian's mount.ocfs2 does.

    Raises:
        KernelRefusal: another stack is in use.
    """
    nodes = DlmNodes(common.dlm_fs(config))
    try:
        nodes.set_stack(volume.stack)
    except NotThere:
        why, do = "this kernel has no OCFS2 loaded", "modprobe -a ocfs2 ocfs2_stack_user"
        raise KernelRefusal("mount", device, errno.ENODEV, why=why, do=do) from None
    except KernelRefusal as refusal:
        if refusal.errno != errno.EBUSY:
            raise
        served = nodes.stack()
        points = ", ".join(point for _, point in common.mounted(config)) or "another volume"
        why = (
            f'its cluster stack is "{volume.stack}",'
            f' and the kernel uses one stack at a time: now "{served}", for {points}'
        )
        do = "unmount that first"
        if served in common.labels(config):
            relabel = relabel_offline_command(device, served, volume.cluster)
            do += f"; or, with no node using it, relabel it with `{relabel}`"
        raise KernelRefusal("mount", device, errno.EBUSY, why=why, do=do) from None


def attach(config: Config, device: str, volume: Superblock, mount: Callable[[], None]) -> None:
    """Call mount(2).

    Raises:
        KernelRefusal: with the reason, if one can be found.
    """
    _await_local_node(config)
    set_label(config, device, volume)  # another mount may have changed it while this one waited for admission
    began = time.monotonic()
    with _kernel_errors(config) as complaints:
        try:
            mount()
        except KernelRefusal as refusal:
            if refusal.errno == errno.EBUSY:
                set_label(config, device, volume)
            facts = common.facts(config, common.REPORT_TIMEOUT)
            why, do = reason(FailedMount(device, volume, refusal.errno, time.monotonic() - began, complaints()), facts)
            refusal.why, refusal.do = why or refusal.why, do or refusal.do
            raise


def _await_local_node(config: Config) -> None:
    """ocfs2_controld may admit a mount just before a newly started o2cb_controld has configured this node."""
    nodes, until = DlmNodes(common.dlm_fs(config)), time.monotonic() + config.timeouts.join
    while not any(node.local for node in nodes.nodes()) and time.monotonic() < until:
        report = common.ask_for(O2cbReport, config)
        if isinstance(report, NoAnswer) or any(node.local and node.queue for node in report.nodes):
            return
        time.sleep(0.05)


def reason(failed: FailedMount, facts: Facts) -> tuple[str, str]:
    """Why mount(2) failed, and what to do; each is empty if unknown. Pure."""
    volume, report = failed.volume, facts.ocfs2
    for refused in report.refused_joins if report else ():
        if (refused.lockspace, refused.errno) == (volume.uuid, failed.errno) and refused.ago <= failed.seconds:
            return f"ocfs2_controld refused the join: {refused.why}", refused.do or "mount again"
    if failed.errno == errno.EINVAL and (full := _no_slot(failed, facts)):
        return full
    tools = "ocfs2_ctl fsck, fsck.ocfs2, tunefs.ocfs2 or mkfs.ocfs2"
    known = {
        errno.EUNATCH: ("ocfs2_controld is not running", facts.setup.start(common.OCFS2)),
        errno.ENOTCONN: _no_local_node(facts),
        errno.EEXIST: (
            f"its lockspace is in use on this node: by {tools}, or by a copy with the same UUID",
            "mount again when ocfs2_ctl status no longer shows it",
        ),
        errno.EPROTO: (
            f"another node has its lockspace with another protocol, as {tools} do",
            "mount again when that has ended; ocfs2_ctl status names the node",
        ),
    }
    return known.get(failed.errno, (f'the kernel says "{failed.complaints[0]}"' if failed.complaints else "", ""))


def _no_local_node(facts: Facts) -> tuple[str, str]:
    why, report = "the kernel does not know this node", facts.o2cb
    if report is None:
        return why, facts.setup.start(common.O2CB)
    if report.ready:
        return "", ""
    do = next((node.do for node in report.nodes if node.local), None)
    return f"{why}: {report.reason}", do or "see ocfs2_ctl status"


def _no_slot(failed: FailedMount, facts: Facts) -> tuple[str, str] | None:
    """Detect that all journal slots are taken: from the kernel's log, or else by counting the members."""
    slots, group = failed.volume.slots, facts.group(failed.volume.uuid)
    local = facts.ocfs2.local if facts.ocfs2 else None
    others = [member.name for member in (group.members if group else ()) if member.number != local]
    full = any("no free slots" in text for text in failed.complaints) if failed.complaints else len(others) >= slots
    if not full:
        return None
    where = f", and is mounted on {' '.join(others)}" if others else ""
    wanted = max(slots + 1, len(facts.ocfs2.nodes) if facts.ocfs2 else 0)
    return (
        f"no journal slot is free: it has {counted(slots, 'slot')}{where}",
        f"unmount it on all nodes, then add slots with `tunefs.ocfs2 -N {wanted} {shlex.quote(failed.device)}`",
    )


def kernel_errors_of(pid: int, log: Sequence[str]) -> list[str]:
    """OCFS2's error messages for one process, without those that only pass an errno up the stack."""
    return [found["text"].strip() for found in map(_ERROR.match, log) if found and int(found["pid"]) == pid]


@contextmanager
def _kernel_errors(config: Config) -> Iterator[Callable[[], list[str]]]:
    """Yield a function that returns OCFS2's errors for this process from now on; none if the log is unreadable."""
    log = None
    with suppress(OSError):
        log = common.dlm_fs(config).open_log()
        os.lseek(log.fileno(), 0, os.SEEK_END)
    if log is None:
        yield list
        return
    with closing(log) as opened:
        yield lambda: kernel_errors_of(os.getpid(), opened.read()[0])
