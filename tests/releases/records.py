"""The committed lists of what the releases offered. Each file has what its release added to the earlier ones."""

import subprocess
import sys
import tempfile
from pathlib import Path

from tests.releases import RELEASES
from tests.simulation.older import ROOT, unpack

HERE = Path(__file__).parent


def _offer(tree, *arguments, items=()):
    command = (sys.executable, "-B", str(HERE / "offer.py"), str(tree), *arguments)
    done = subprocess.run(command, input="\n".join(items), stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout.splitlines()


def file_of(release):
    return HERE / "offered" / f"{release.commit}.txt"


def recorded(releases=RELEASES):
    return [item for release in releases for item in file_of(release).read_text().splitlines()]


def added_by(release):
    """Compute a release's list from the repository's history."""
    with tempfile.TemporaryDirectory() as tree:
        unpack(Path(tree), release.commit, whole=True)
        items = _offer(tree, "list", *(["--all-names"] if release.all_names else []))
    earlier = set(recorded(RELEASES[: RELEASES.index(release)]))
    return [item for item in items if item not in earlier]


def lost(items, tree=ROOT):
    """Those of the items that a tree no longer offers, each with the reason."""
    return _offer(tree, "lacks", items=items)
