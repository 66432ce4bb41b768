"""`python -m tests.fuzz --minutes N` runs new scripts against the real daemon.

A script that gets a new kind of answer is mutated further; `--keep` adds it to the corpus that the tests replay. A
script that finds a failure is minimized and saved, its name is printed, and the exit code is 1.
"""

import argparse
import hashlib
import random
import sys
import time
from pathlib import Path

from tests.fuzz.labs import CORPUS, Target
from tests.fuzz.running import Misbehaviour, shortest
from tests.fuzz.scripts import Script, mutated, parsed, sends_replace, written
from tests.process.lab import Lab


def main() -> int:
    """Run the fuzzer."""
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description="Fuzz the clients' socket.")
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32))
    parser.add_argument("--keep", action="store_true", help="write scripts with new answers to the corpus")
    options = parser.parse_args()
    print(f"seed {options.seed}")
    chance = random.Random(options.seed)  # noqa: S311 (reproducible from the seed)
    corpus = [parsed(path.read_text()) for path in sorted(CORPUS.glob("*.txt"))]
    known: set[str] = set()
    kept = len(corpus)
    with Lab.up(1) as lab:
        target = Target(lab)
        end, runs = time.monotonic() + 60 * options.minutes, 0
        while runs < kept or time.monotonic() < end:
            script = corpus[runs] if runs < kept else mutated(chance, corpus)
            if runs >= kept and sends_replace(script):
                continue
            runs += 1
            try:
                seen = target.run(script)
            except Misbehaviour as error:
                return _broken(target, script, error)
            if (new := seen - known) and runs > kept:
                corpus.append(script)
                print(f"run {runs}: {'; '.join(sorted(new))}")
                if options.keep:
                    print(f"  kept as {_kept(script, sorted(new))}")
            known |= seen
    print(f"{runs} scripts, {len(known)} kinds of answers, no failure")
    return 0


def _broken(target: Target, script: Script, error: Misbehaviour) -> int:
    print(f"broken: {error}")
    short = shortest(script, target.fails) if target.fails(script) else script
    print(f"the script, also in {_kept(short, [str(error)])}:\n{written(short)}")
    return 1


def _kept(script: Script, why: list[str]) -> Path:
    name = hashlib.sha256(written(script).encode()).hexdigest()[:12]
    path = CORPUS / f"{name}.txt"
    comments = "".join(f"# {line}\n" for each in why for line in each.splitlines())
    path.write_text(comments + written(script))
    return path


if __name__ == "__main__":
    sys.exit(main())
