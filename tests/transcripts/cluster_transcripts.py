"""Transcripts of whole clusters: the real controllers of both daemons on each node, on a pure engine and kernels.

A transcript is a text file of blocks: commands, a line "----", and the daemons' exact resulting actions in order. Lines
beginning with "#" are comments. The invariants are checked at each step, and once more at the end.

    set fencing none | manual          how failed nodes are fenced (by default by a command)
    set grace | join delay | mount seconds | restart | fence delay | call seconds | stagger SECONDS
    set two nodes | set locks          two_node quorum; also show the locks
    set no handover                    a daemon leaves nothing to its successor, as when /run is full
    set no record                      a node forgets the fenced boots at its reboot, as when /var/lib is full
    set careful | set hasty            perform actions one by one; or a whole step at once (the default)
    set port n3 7778                   n3 uses another port from its next start on
    set version n3 1.1                 ... or claims another version of both protocols
    set driver n3 dlm                  ... or says that it has the driver dlm; its kernel stays as it is
    cluster 3                          three nodes, all off
    running 3 F n1 n2 G n3             the same, all up, with mounts; the setup is not shown

    boot n1 n2 | back n2 [ADDRESS]     power on; the latter perhaps with another address
    alone n2                           power on, with an engine that is alone before it meets the others
    fail n2 [last messages of n2 lost] power off; optionally the others never get its last messages
    mount n1 F | mount slowly n1 F     a client; a slow one does not yet mount after its reply
    keep n1 F                          a client that holds F without mounting it: a region started by hand
    mount(2) n1 F | client n1 F dies | client n1 F mounts and dies
    umount n1 F | umount silently n1 F
    busy n1 F | free n1 F              somebody uses the device, or no more
    kill n1 ocfs2 | start n1 o2cb      kill -9 of a daemon, and its start
    pause n1 ocfs2 | unpause n1 ocfs2  SIGSTOP and SIGCONT
    garble n1                          ocfs2_controld of n1 multicasts an undecodable message
    signal n1 ocfs2 SIGTERM | shutdown n1      ask a daemon or the engine to exit
    engine n1 crash | stop | begin stop | finish stop | start | start apart | merge | fast restart | hang | resume
    engine n1 resume directly          into the others' ring, without one of its own
    halt n2 n3                         a clean shutdown of idle nodes
    engine n1 start without waiting    as with two_node and wait_for_all: 0
    cut n1 n2 | n3 losing n2           the sides of the network; optionally the last messages of n2 are lost
    heal                               one network again
    readdress n2 ADDRESS | enlist 4 | strike 4     the configuration is reloaded; nodes with a bare number never boot
    pin n1 n2 | unpin n1 n2            on n1, something besides links holds n2
    refuse n1 LINK n2 | accept n1      on n1, the kernel says ENOMEM
    fenced n2 | fence fails n2 | acknowledge n1 n2     the fencing device answers; an operator on n1 says n2 is off
    level n1 n2                        a level of n1's fence of n2 fails, and it asks whether to try the next
    lower n1 | fence now n1 n2         an operator on n1 lowers the expected votes; asks for a fence of n2
    lie n1 n2                          the same acknowledgement while n2 is on; the checks excuse what n2 writes
    hold n1 ocfs2.channel | release ... | step ... [COUNT | until TEXT]
    wait SECONDS
    quietly COMMAND                    its output is left out
    show F | show tree | show locks

With `set driver dlm` all nodes have stock kernels. Then there are also:

    set unparked n1 n2                 nobody keeps their monitor while ocfs2_controld is away
    join n1 F | kill n1 mount F        mount(2) without admission; kill -9 of the process in mount(2)
    read n1 all                        its ocfs2_controld takes all that waits for it, held or not, in one step
    hold n1 kernel | hold n1 uevent    its programs get no further; its daemon does not read of their events

With `set reservations` in its place they also fence by SCSI reservations, and fence calls run by themselves:

    set luns 2                         so many shared disks
    hold n1 agent | hold n1 poll       its fence calls get no further; its daemon does not read the disks
    timeout n1                         its fence call is cut short
    wipe | unfence n1                  the storage forgets all keys; an operator has n1 register again

With `set ports` a fence closes a node's ports in the fabrics a and b; with `set ports by command` no daemon knows that:

    ports n1 closed a | ports n1 silent a b    these of its ports are closed, or do not answer it; the others are not
    hold n1 ask                        its own devices are slow to answer

What can be held: ocfs2.channel, ocfs2.membership, o2cb.membership (the engine's events), "o2cb reads", "ocfs2 reads"
(the socket between the two), "connect", and with `set careful` "o2cb acts" and "ocfs2 acts". What is held advances only
by `step`. Everything else happens at once, the lowest node first.
"""

from itertools import groupby
from pathlib import Path
from typing import Final

from tests.transcripts import regeneration
from tests.transcripts.cluster_commands import Interpreter
from tests.transcripts.regeneration import TranscriptError

HERE: Final = Path(__file__).parent
TRANSCRIPTS: Final = (HERE / "groups", HERE / "pair", HERE / "dlm", HERE / "fencing")


def regenerate(text: str) -> str:
    """The transcript with the output below each "----" regenerated.

    Raises:
        TranscriptError: a line is invalid.
        InvariantViolation: an invariant is violated.
    """
    interpreter = Interpreter()

    def output() -> list[str]:
        """Collapse repeated lines."""
        runs = [(line, len(list(run))) for line, run in groupby(interpreter.cluster.lines)]
        interpreter.cluster.lines.clear()
        return [f"{line} ({n} times)" if n > 1 else line for line, n in runs]

    reported = regeneration.regenerate(text, interpreter.command, output)
    if interpreter.cluster.held:
        raise TranscriptError(f"still held: {sorted(interpreter.cluster.held)}")
    interpreter.cluster.check_end()
    return reported


def files() -> list[Path]:
    """All transcript files."""
    return sorted(path for folder in TRANSCRIPTS for path in folder.glob("*.txt"))
