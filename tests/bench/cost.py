"""`python -m tests.bench.cost [COMMIT]`: what the frequent paths cost in this working tree, and in another commit.

It counts calls of Python and C functions, which hardly depend on the machine or its load. They leave out the work
within a C function, and that of the kernel, corosync and other programs. Run it as root, for corosync. The rows:

    mount and unmount   both daemons of one of two sandbox nodes, with the sandbox's model of the kernel. It is that
                        node's last lockspace, after which the entries of its peers are renewed
    local lock          the lock service of one node, for a lock and an unlock
    hand-over           the same in ping_pong on two nodes with real corosync, so the lock comes and goes
    idle minute         the health monitor with 20 volumes; and the processes that it starts
    lockspaces          the controller of one of two simulated nodes, which both have 20 or 1,000 of them
    commands            each from its start to its end, on a sandbox node
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SCENARIOS = ("idle", "locks", "lockspaces", "sandbox")


def run_scenario(tree, scenario):
    """Run a scenario of this tree on the code of another tree, and return its rows."""
    with tempfile.TemporaryDirectory(prefix="cost") as counts:
        command = (sys.executable, "-P", HERE / "cost_scenarios.py", scenario, counts)
        environment = {**os.environ, "PYTHONPATH": str(tree), "PYTHONHASHSEED": "0"}
        done = subprocess.run(command, cwd=tree, env=environment, stdout=subprocess.PIPE, check=False)
    if done.returncode:
        print(f"the scenario {scenario} has failed in {tree}, so its rows are missing", file=sys.stderr)
        return {}
    return json.loads(done.stdout)


def measure(trees, scenarios):
    """Return the rows of each tree. The scenarios run in parallel, since one of them only waits."""
    for tree in trees:  # or the first run of a module would count its compilation
        packages = ("protocol", "libo2cb", "o2cb_controld", "ocfs2_controld")
        subprocess.run((sys.executable, "-m", "compileall", "-q", *packages), cwd=tree, check=True)
    with ThreadPoolExecutor(len(trees) * len(scenarios)) as pool:
        runs = [[pool.submit(run_scenario, tree, scenario) for scenario in scenarios] for tree in trees]
    return [{row: count for run in of_tree for row, count in run.result().items()} for of_tree in runs]


def table(ours, theirs, commit):
    """Return the lines to print."""
    lines = [f"{'calls':44}{'this tree':>12}{commit[:11]:>12}{'ratio' if commit else '':>8}"]
    for row, count in ours.items():
        beside = f"{theirs[row]:12,}{count / theirs[row]:8.2f}" if theirs.get(row) else ""
        lines.append(f"{row:44}{count:12,}{beside}")
    return [line.rstrip() for line in lines]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "commit", nargs="?", default="", help="to compare with: the previous release, or a later commit"
    )
    parser.add_argument("--only", choices=SCENARIOS, help="run one scenario")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="cost") as other:
        if options.commit:
            archive = subprocess.run(("git", "archive", options.commit), cwd=ROOT, stdout=subprocess.PIPE, check=False)
            if archive.returncode:
                parser.error(f"git cannot export {options.commit}")
            subprocess.run(("tar", "-x", "-C", other), input=archive.stdout, check=True)
        ours, *theirs = measure(
            (ROOT, other) if options.commit else (ROOT,), [options.only] if options.only else SCENARIOS
        )
    print(*table(ours, theirs[0] if theirs else {}, options.commit), sep="\n")


if __name__ == "__main__":
    main()
