"""Runs one thing in a guest.

python -m tests.real.vm run 'uname -a'      a command
python -m tests.real.vm scenario 0 [ocfs2]  a scenario of the race on a real kernel, in which this daemon is killed
python -m tests.real.vm demo                two guests: the race on the stock kernel, without and with our daemons
python -m tests.real.vm demo links          two guests: a node failure under OCFS2 on heartbeat symlinks
python -m tests.real.vm fetch               no guest: only fill the cache
"""

import argparse
import os
import sys

from libo2cb.status.screens import wants_colour
from tests.demo.layout import Printer
from tests.real.vm import demo, over_links
from tests.real.vm.lab import cache, debian, kernel, module, uml
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.pool import Regions, VmLab


def main() -> int:
    """Run the command line, and return the exit code of the command in the guest."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.real.vm", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("do", choices=("run", "scenario", "story", "demo", "fetch"))
    parser.add_argument("words", nargs="*")
    parser.add_argument("--uml", metavar="SUITE", help="for run: the User-Mode Linux of this release of Debian")
    parser.add_argument(
        "--kernel", metavar="SUITE[/VERSION]", default="", help="for run: in QEMU, such as trixie-backports/6.17.13"
    )
    options = parser.parse_args()
    try:
        if options.do == "demo":
            scene = over_links if options.words == ["links"] else demo
            scene.show(Printer(sys.stdout, colour=wants_colour(os.environ, terminal=sys.stdout.isatty())))
            return 0
        with VmLab.up("uml" if options.uml else "qemu", options.uml or options.kernel) as lab:
            return _do(lab, options.do, options.words)
    except Unavailable as why:
        print(f"This machine cannot run the guests: {why}", file=sys.stderr)
        return 2


def _do(lab: VmLab, what: str, words: list[str]) -> int:
    if what == "fetch":
        print(f"Fetching the guests' kernel, unless {cache.root()} has it", flush=True)
        linux = kernel.fetch()
        kernel.initrd(linux)
        print("Building the kernel module for heartbeat links, from Debian's kernel source", flush=True)
        module.build(linux)
        print("Making a small Debian for the guests with systemd", flush=True)
        debian.install(linux)
        uml.fetch(uml.STABLE)
        return 0
    guest = lab.guest()
    with guest.scenario(what):
        if what == "run":
            done = guest.run(" ".join(words), seconds=3600)
        else:
            name, kill = (*words, "none")[:2]
            lab.load(guest, Regions.LINKING, "ocfs2", "loop")
            done = guest.call("tests.real.vm.node_lock_scenarios", "play", name, kill, seconds=600)
    print(done.out, end="")
    print(*guest.costs, sep="\n", file=sys.stderr)
    return 124 if done.code is None else done.code


if __name__ == "__main__":
    sys.exit(main())
