"""Run the mutation tests: `python -m tests.mutation [--only NAME ...] [--list] [--short] [--seeds A B] [--jobs N]`.

First the unmodified tree must pass the same transcripts, unit tests and seeds. Then each mutation of the catalog is
applied to a copy, and the table shows which test caught it first. A mutation whose trial times out or cannot start is
undecided, and does not count as caught. `--short` is for daily use: it runs few seeds, and starts with the test that
caught the mutation last time. `--by simulation` runs only seeds, and does not treat survivors as failures. The exit
status is 1 if a mutation is undecided, or survives without a justification in the catalog.
"""

import argparse
import sys
from collections import Counter
from pathlib import Path

from tests.mutation.bench import LIMIT, SEEDS, SHORT_SEEDS, Finding, Trial, Verdict, tree, tried, tried_all
from tests.mutation.catalog import ARGUED, MUTATIONS, Mutation
from tests.mutation.noticed import NOTICED
from tests.simulation.scheduler import STEPS

NOTICED_FILE = Path(__file__).with_name("noticed.py")


def classify(mutation: Mutation, finding: Finding, excused: set[str], *, whole: bool) -> tuple[str, str]:
    """Return the kind of outcome, and its text for the table."""
    match finding.verdict:
        case Verdict.CAUGHT:
            return "caught", finding.by
        case Verdict.UNDECIDED:
            return "undecided", f"UNDECIDED: {finding.by}"
        case Verdict.MISSED if not whole:
            return "not caught", "not caught by these seeds"
        case Verdict.MISSED if mutation.name in excused:
            return "justified", "survived (justified in the catalog)"
        case Verdict.MISSED:
            return "survived", "SURVIVED"


def write(found: dict[str, str]) -> None:
    """Record which test caught each mutation."""
    head = NOTICED_FILE.read_text().partition("NOTICED:")[0]
    noticed = NOTICED | {name: by.partition(":")[0] for name, by in found.items()}
    lines = "".join(f'    "{m.name}": "{noticed[m.name]}",\n' for m in MUTATIONS if m.name in noticed)
    NOTICED_FILE.write_text(f"{head}NOTICED: dict[str, str] = {{\n{lines}}}\n")


def main() -> int:
    """Run the command."""
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("--only", nargs="+", metavar="NAME", help="run only these mutations")
    parser.add_argument("--list", action="store_true", help="list the mutations, and exit")
    parser.add_argument("--short", action="store_true", help="run fewer seeds, for daily use")
    parser.add_argument("--seeds", type=int, nargs=2, metavar=("A", "B"))
    parser.add_argument("--steps", type=int, default=STEPS)
    parser.add_argument("--by", choices=("all", "simulation"), default="all", help="which tests to run")
    parser.add_argument("--jobs", type=int, default=2, help="mutations to try in parallel")
    parser.add_argument("--limit", type=int, default=LIMIT, metavar="SECONDS", help="CPU time limit of a trial")
    parser.add_argument("--unchecked", action="store_true", help="do not test the unmodified tree first")
    parser.add_argument("--write", action="store_true", help="record in noticed.py which test caught each mutation")
    options = parser.parse_args()
    known = {m.name for m in MUTATIONS}
    if unknown := set(options.only or ()) - known:
        parser.error(f"no such mutation: {', '.join(sorted(unknown))}")
    chosen = [m for m in MUTATIONS if not options.only or m.name in options.only]
    if options.list:
        print("\n".join(f"{m.name:42} {m.against:26} {m.file}" for m in chosen))
        return 0
    whole = options.by == "all"
    seeds = tuple(options.seeds or (SHORT_SEEDS if options.short else SEEDS))
    trial = Trial((seeds[0], seeds[1]), options.steps, transcripts=whole, hints=whole, limit=options.limit)
    if not options.unchecked:
        with tree() as copy:
            clean = tried(copy, None, trial)
        if clean.verdict is not Verdict.MISSED:
            print(f"the unmodified tree fails: {clean.by}")
            return 1
    excused, counts, found = set(ARGUED), Counter[str](), dict[str, str]()
    for m, finding in tried_all(chosen, trial, options.jobs):
        kind, text = classify(m, finding, excused, whole=whole)
        counts[kind] += 1
        if kind == "caught":
            found[m.name] = finding.by
        print(f"{m.name:42} {m.against:26} {text}", flush=True)
    print(f"{len(chosen)} mutations: {', '.join(f'{n} {kind}' for kind, n in sorted(counts.items()))}")
    if options.write:
        write(found)
    return 1 if counts["survived"] or counts["undecided"] else 0


if __name__ == "__main__":
    sys.exit(main())
