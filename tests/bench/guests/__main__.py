"""The speed of a guest's disk on our storage and on its alternatives, beside a logical volume on the same disk.

By default the guests are User-Mode Linux on a modelled clock, which the host's load does not disturb. The disk takes
0.5 ms and 1 GB/s, with 128 tags and flushes that cost nothing. The processor takes no time. Requests have 4 KiB unless
a row says otherwise, and a commit is a write with a flush. The exit code is 1 if a row misses its target.
"""

import argparse
import json
import shlex
import signal
import statistics
import sys
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Final

from tests.bench.counted import CountedCluster
from tests.bench.guests import model, work
from tests.bench.guests.storages import STORAGES, Storage, in_use
from tests.bench.guests.work import Result
from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import StockCluster, stock

TARGETS: Final = {
    "Written:": 0.95,
    "Commits beside a large writer": 0.8,
    "New qcow2: commits": 0.7,
    "New qcow2: writes, depth 32": 0.18,
    "New raw: writes, depth 32": 0.2,
    "New raw: 1 MiB": 0.95,
}
"""For our column on one node, by the beginning of a row's name."""
Column = dict[str, list[Result]]
_SECONDS: Final = 7200
_EMULATED_MEGABYTES: Final = 6144


def measure(cluster: StockCluster, storage: Storage, disk: str, parts: Sequence[str]) -> Column:
    """Return the samples of each row. Only the part `together` runs on more than the first node."""
    tree = cache.with_dependencies("trixie", "qemu-utils")
    loader, *rest = shlex.split(cache.command_in(tree, "qemu-img"))
    workers = cache.program(Path(__file__).with_name("workers.c"), *model.LIBRARY)
    qemu_img = shlex.join((loader, "--preload", str(workers), *rest))
    column: Column = defaultdict(list)
    with in_use(cluster, storage, disk) as settings:
        print(f"{storage.title}: {settings}", file=sys.stderr, flush=True)
        for part in parts:
            command = shlex.join((sys.executable, "-IS", work.__file__, qemu_img, disk, json.dumps(settings), part))
            nodes = cluster.on if part == "together" else [1]
            with cluster.timing() if isinstance(cluster, model.ModelledCluster) else nullcontext():
                outputs = cluster.each(lambda node, command=command: cluster.run(node, command, _SECONDS), nodes)
            for line in "".join(output.check() for output in outputs).splitlines():
                result = Result(*json.loads(line))
                column[result.row].append(result)
                print(f"  {result.row}: {result.rate:.0f}/s, {result.flushes:.2f} flushes", file=sys.stderr, flush=True)
    return column


def _median(samples: Iterable[Result]) -> Result:
    return statistics.median_low((sample.rate, sample) for sample in samples)[1]


def _ratio(value: float) -> str:
    return f"{value:.2f}" if value >= 0.1 else f"{value:.3f}"


def _print_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    print(f"| {' | '.join(head)} |\n{'|---' * len(head)}|")
    for row in rows:
        print(f"| {' | '.join(row)} |")
    print()


def print_ratios(columns: dict[str, Column]) -> None:
    """Print each rate as a share of the logical volume's. Of several samples, print the median and the worst."""
    others = [name for name in columns if name != "lv"]
    rows = []
    for row, samples in columns["lv"].items():
        floor = _median(samples).rate
        cells = [row, f"{floor:,.0f}"]
        for name in others:
            found = columns[name][row]
            worst = f" ({_ratio(min(each.rate for each in found) / floor)})" if len(found) > 1 else ""
            cells.append(_ratio(_median(found).rate / floor) + worst)
        rows.append(cells)
    _print_table(["Work", "Logical volume, a second", *(STORAGES[name].title for name in others)], rows)


def print_costs(columns: dict[str, Column], cell: str, title: str) -> None:
    """Print one figure of each row and column. `cell` is a format for the fields of a Result, and for `micros`."""
    rows = []
    for row in next(iter(columns.values())):
        medians = [_median(column[row]) for column in columns.values()]
        rows.append([row, *(cell.format(micros=1e6 / each.rate, **each._asdict()) for each in medians)])
    _print_table([title, *(STORAGES[name].title for name in columns)], rows)


def missed(columns: dict[str, Column]) -> list[str]:
    """Return a sentence for each row in which our column is below its target."""
    sentences = []
    for row, samples in columns.get("ours", {}).items():
        ratio = _median(samples).rate / _median(columns["lv"][row]).rate
        for beginning, target in TARGETS.items():
            if row.startswith(beginning) and ratio < target:
                sentences.append(f"{row}: {ratio:.3f} is below the target of {target}")
    return sentences


def _guests(options: argparse.Namespace) -> tuple[AbstractContextManager[StockCluster], str]:
    """Return the cluster, and its disk."""
    tools = {"lv": "dmsetup", "gfs2": "gfs2-utils", "nfs": "nfs-kernel-server"}
    kinds = {STORAGES[name].kind for name in options.storages}
    packages = tuple(cache.lacking(*(package for kind, package in tools.items() if kind in kinds)))
    if not options.processor and not options.smp:
        return model.modelled(options.suite or uml.FASTEST, options.nodes, packages), model.DISK
    rig = emulated(
        "real kprobes, or several processors",
        nodes=options.nodes,
        volumes=0,
        blank=1,
        megabytes=_EMULATED_MEGABYTES,
        suite=options.suite or uml.STABLE,
        processors=2 if options.smp else 1,
        control="ours" if options.nodes > 1 else "nobody",
        packages=packages,
    )
    return stock(rig, CountedCluster if options.processor else None), "/dev/vda"


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.guests", description=__doc__)
    parser.add_argument(
        "--suite", help="of Debian, whose kernel runs; trixie has Linux 6.12 (default: sid; in QEMU: trixie)"
    )
    parser.add_argument(
        "--nodes", type=int, choices=(1, 2), default=1, help="two are a mounted cluster with our daemons"
    )
    parser.add_argument("--storages", nargs="+", choices=STORAGES, help="only these columns, beside the logical volume")
    parser.add_argument("--parts", nargs="+", choices=work.PARTS, help="only these groups of rows")
    parser.add_argument("--costs", action="store_true", help="also print what reaches the disk for each request")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument(
        "--processor",
        action="store_true",
        help="print the processor's time instead: in QEMU with real kprobes, where an instruction takes 1 ns",
    )
    kind.add_argument("--smp", action="store_true", help="in QEMU with two processors for each node, by the wall clock")
    options = parser.parse_args()
    is_alone, is_modelled = options.nodes == 1, not (options.processor or options.smp)
    usual = [name for name in STORAGES if name != "nfs" or is_alone] if is_modelled else ["ours", "bare"]
    options.storages = [name for name in STORAGES if name in {"lv", *(options.storages or usual)}]
    options.parts = options.parts or [part for part in work.PARTS if part != "together" or not is_alone]
    if "together" in options.parts and is_alone:
        parser.error("the part together needs --nodes 2")
    if "nfs" in options.storages and not (is_alone and is_modelled):
        parser.error("NFS is measured only on one modelled node")
    return options


def main() -> int:
    """Measure, and print the tables as Markdown."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # the disk's image is in memory, and has to go
    options = _options()
    guests, disk = _guests(options)
    measured = {}
    with guests as cluster:
        kernel = cluster.run(1, "uname -r").check().strip()
        for name in sorted(options.storages, key=lambda name: STORAGES[name].has_modules):
            measured[name] = measure(cluster, STORAGES[name], disk, options.parts)
    columns = {name: measured[name] for name in options.storages}
    print(f"Linux {kernel}, {'one node' if options.nodes == 1 else 'two nodes'}\n")
    if options.processor:
        print_costs(columns, "{micros:.0f}", "Microseconds for each request")
    else:
        print_ratios(columns)
    if options.costs:
        print_costs(columns, "{kib:.0f} ({requests:.1f}, {flushes:.2f})", "KiB (requests, flushes)")
    failures = missed(columns) if options.nodes == 1 and disk == model.DISK else []
    print(*failures, sep="\n", end="\n" * bool(failures))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
