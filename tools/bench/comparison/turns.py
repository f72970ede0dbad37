# SPDX-License-Identifier: Apache-2.0
"""Starts the compared servers side by side, lets them take turns, and prints their medians."""

import argparse
import contextlib
import shutil
import signal
import statistics
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from servers import Mongo, Server, Tholos

SIDES = {"mongod": "MongoDB's server program", "tholos": "the tholos program", "baseline": "an earlier tholos program"}
ROW = "{:<11} {:>5}" + "  {:>9} {:>9} {:>9} {:>6}" * 2 + "  {:>8} {:>8} {:>8}"


class Figures(NamedTuple):
    per_cpu_second: float
    per_second: float
    p99_milliseconds: float


class Running(NamedTuple):
    server: Server
    addresses: list[str]


# A workload loads its data, and gives a function for one run of some seconds. It checks the results when it ends.
Run = Callable[[float], Figures]
Workload = Callable[[Running], contextlib.AbstractContextManager[Run]]


def parse_options(parser: argparse.ArgumentParser, names: list[str]) -> argparse.Namespace:
    for side, meaning in SIDES.items():
        parser.add_argument(f"--{side}", metavar="PROGRAM", help=meaning)
    parser.add_argument("--only", default=",".join(names), metavar="NAMES", help="what to measure [%(default)s]")
    parser.add_argument("--nodes", type=int, choices=[1, 3], nargs="+", default=[1, 3], help="of each server [1 3]")
    parser.add_argument("--seconds", type=float, default=5, help="of one run [5]")
    parser.add_argument("--runs", type=int, default=3, help="of each workload on each server [3]")
    options = parser.parse_args()
    options.programs = {side: program for side in SIDES if (program := getattr(options, side))}
    if not options.programs:
        parser.error("give --mongod, --tholos or both")
    for program in options.programs.values():
        if not shutil.which(program):
            parser.error(f"no program {program}")
    if options.seconds <= 0 or options.runs <= 0:
        parser.error("--seconds and --runs must be above 0")
    options.only = list(dict.fromkeys(options.only.split(",")))
    for name in options.only:
        if name not in names:
            parser.error(f"no workload {name}; the workloads are {', '.join(names)}")
    return options


@contextlib.contextmanager
def started(programs: dict[str, str], count: int, is_replica_set: bool = True) -> Iterator[dict[str, Running]]:
    with tempfile.TemporaryDirectory(prefix="comparison.") as scratch, contextlib.ExitStack() as stack:
        servers = {}
        for side, program in programs.items():
            folder = Path(scratch, side)
            server = Mongo(program, folder, count, is_replica_set) if side == "mongod" else Tholos(program, folder, count)
            servers[side] = Running(server, stack.enter_context(server.running(signal.SIGKILL)))
        yield servers


def print_header() -> None:
    print(f"{'':<17}  {'per CPU second':>36}  {'per second':>36}  {'p99 ms':>26}")
    print(ROW.format("workload", "nodes", *[*SIDES, "ratio"] * 2, *SIDES), flush=True)


def compare(name: str, workload: Workload, servers: dict[str, Running], options: argparse.Namespace) -> dict[str, Figures]:
    """Prints a row of the table, and returns the medians of each side."""
    with contextlib.ExitStack() as stack:
        runs = {side: stack.enter_context(workload(running)) for side, running in servers.items()}
        rounds = [{side: run(options.seconds) for side, run in runs.items()} for _ in range(options.runs)]
    medians = {side: Figures(*map(statistics.median, zip(*(each[side] for each in rounds), strict=True))) for side in servers}
    cells = []
    for column in range(len(Figures._fields)):
        values = {side: figures[column] for side, figures in medians.items()}
        cells += [f"{values[side]:.1f}" if side in values else "-" for side in SIDES]
        cells.append(f"{values['tholos'] / values['mongod']:.2f}" if values.keys() >= {"tholos", "mongod"} else "-")
    print(ROW.format(name, next(iter(servers.values())).server.count, *cells[:-1]), flush=True)
    return medians
