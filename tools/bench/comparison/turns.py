# SPDX-License-Identifier: Apache-2.0
"""Starts the compared servers side by side, lets them take turns, and prints their medians."""

import argparse
import contextlib
import operator
import shutil
import signal
import statistics
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from servers import Mongo, Server, Tholos

SIDES = {
    "mongod": "MongoDB's server program",
    "cassandra": "a folder with the jars of cassandra-all and its dependencies",
    "tholos": "the tholos program",
    "baseline": "an earlier tholos program",
}
COLUMNS = ["per CPU second", "per second", "p99 ms", "per CPU s of busiest node"]


class Figures(NamedTuple):
    per_cpu_second: float
    per_second: float
    p99_milliseconds: float
    # The busiest node limits a cluster of separate machines. `compare` fills this in.
    per_busiest_cpu_second: float = 0
    # The operations that have written, those of a warm-up included. They share the cost of the flush after the run.
    writes: float = 0


class Turn(NamedTuple):
    """A run, and each node's CPU seconds in it and in the flushes and compactions after it."""

    figures: Figures
    used: list[float]
    deferred: list[float]


class Running(NamedTuple):
    server: Server
    addresses: list[str]


# A workload loads its data, and gives a function for one run of some seconds. It checks the results when it ends.
Run = Callable[[float], Figures]
Workload = Callable[[Running], contextlib.AbstractContextManager[Run]]


def parse_options(parser: argparse.ArgumentParser, names: list[str], peer: str = "mongod") -> argparse.Namespace:
    sides = [peer, "tholos", "baseline"]
    for side in sides:
        parser.add_argument(f"--{side}", metavar="PATH", help=SIDES[side])
    parser.add_argument("--only", default=",".join(names), metavar="NAMES", help="what to measure [%(default)s]")
    parser.add_argument("--nodes", type=int, choices=[1, 3], nargs="+", default=[1, 3], help="of each server [1 3]")
    parser.add_argument("--shards", type=int, default=2, help="of each Tholos node [2]")
    parser.add_argument("--seconds", type=float, default=5, help="of one run [5]")
    parser.add_argument("--runs", type=int, default=3, help="of each workload on each server [3]")
    options = parser.parse_args()
    options.programs = {side: program for side in sides if (program := getattr(options, side))}
    if not options.programs:
        parser.error(f"give --{peer}, --tholos or both")
    for side, program in options.programs.items():
        if not (any(Path(program).glob("cassandra-all-*.jar")) if side == "cassandra" else shutil.which(program)):
            parser.error(f"--{side} needs {SIDES[side]}, got {program}")
    if min(options.seconds, options.runs, options.shards) <= 0:
        parser.error("--seconds, --runs and --shards must be above 0")
    options.only = list(dict.fromkeys(options.only.split(",")))
    for name in options.only:
        if name not in names:
            parser.error(f"no workload {name}; the workloads are {', '.join(names)}")
    return options


@contextlib.contextmanager
def started(
    programs: dict[str, str], count: int, shards: int, is_replica_set: bool = True, memory: int = 0
) -> Iterator[dict[str, Running]]:
    """With `memory` MiB, half of it is MongoDB's cache, and as much are Tholos's block cache and memtables together."""
    settings: dict[str, object] = {"num_shards": shards}
    if memory:
        settings |= {"memory": f"{memory}MiB", "block_cache_size": f"{memory * 3 // 8}MiB", "memtable_space": f"{memory // 8}MiB"}
    with tempfile.TemporaryDirectory(prefix="comparison.") as scratch, contextlib.ExitStack() as stack:
        servers = {}
        for side, program in programs.items():
            folder = Path(scratch, side)
            if side == "mongod":
                server: Server = Mongo(program, folder, count, is_replica_set, cache_mebibytes=memory // 2)
            else:
                server = Tholos(program, folder, count, settings)
            servers[side] = Running(server, stack.enter_context(server.running(signal.SIGKILL)))
        yield servers


def print_row(name: str, count: object, columns: list[list[str]]) -> None:
    print(f"{name:<12} {count:>5}", *(" ".join(f"{cell:>9}" for cell in cells) for cells in columns), sep=" |", flush=True)


def print_header(options: argparse.Namespace) -> None:
    width = 10 * len(options.programs) + 9
    print_row("", "", [[title.rjust(width)] for title in COLUMNS])
    print_row("workload", "nodes", [*[[*options.programs, "ratio"]] * len(COLUMNS), ["ratios per CPU second, with their ranges"]])


def ratio(values: dict[str, float]) -> float | None:
    """Tholos's figure over that of the first other side."""
    others = [value for side, value in values.items() if side != "tholos"]
    return values["tholos"] / others[0] if "tholos" in values and others and others[0] else None


def take_turn(run: Run, server: Server, seconds: float) -> Turn:
    before = server.cpu_seconds_by_node()
    figures = run(seconds)
    answered = server.cpu_seconds_by_node()
    if figures.writes:
        server.finish_writes()
    finished = server.cpu_seconds_by_node()
    return Turn(figures, list(map(operator.sub, answered, before)), list(map(operator.sub, finished, answered)))


def summarize(turns: list[Turn]) -> Figures:
    """The medians, but for writes the mean cost. Only some runs have a compaction, in or after them, so a median would miss it."""
    medians = Figures(*map(statistics.median, zip(*(turn.figures for turn in turns), strict=True)))
    cost = 1 / medians.per_cpu_second
    if writes := sum(turn.figures.writes for turn in turns):
        cost = statistics.mean(1 / turn.figures.per_cpu_second for turn in turns)
        cost += sum(sum(turn.deferred) for turn in turns) / writes
    by_node = [sum(turn.used[node] + turn.deferred[node] for turn in turns) for node in range(len(turns[0].used))]
    return medians._replace(per_cpu_second=1 / cost, per_busiest_cpu_second=sum(by_node) / max(by_node) / cost)


def describe_ratio(side: str, medians: dict[str, Figures], rounds: list[dict[str, Turn]]) -> str:
    """Tholos's work per CPU second over that of another side, with the range of the single rounds."""
    by_round = [summarize([each["tholos"]]).per_cpu_second / summarize([each[side]]).per_cpu_second for each in rounds]
    median = medians["tholos"].per_cpu_second / medians[side].per_cpu_second
    return f"{side} {median:.2f} ({min(by_round):.2f} to {max(by_round):.2f})"


def orders(sides: list[str], count: int) -> list[list[str]]:
    """The order of the sides in each round. It rotates, so that no side always has the same place."""
    return [sides[number % len(sides) :] + sides[: number % len(sides)] for number in range(count)]


def compare(name: str, workload: Workload, servers: dict[str, Running], options: argparse.Namespace) -> dict[str, Figures]:
    """Prints a row of the table, and returns the medians of each side."""
    with contextlib.ExitStack() as stack:
        runs = {side: stack.enter_context(workload(running)) for side, running in servers.items()}
        # The first run must not pay for loading the data.
        for running in servers.values():
            running.server.finish_writes()
        rounds = [
            {side: take_turn(runs[side], servers[side].server, options.seconds) for side in order}
            for order in orders(list(runs), options.runs)
        ]
    medians = {side: summarize([each[side] for each in rounds]) for side in servers}
    columns = []
    for column in range(len(COLUMNS)):
        values = {side: medians[side][column] if side in medians else 0 for side in options.programs}
        quotient = ratio(values)
        columns.append([*(f"{value:.1f}" if value else "-" for value in values.values()), f"{quotient:.2f}" if quotient else "-"])
    others = [side for side in servers if side != "tholos" and "tholos" in servers]
    columns.append([describe_ratio(side, medians, rounds) for side in others] or ["-"])
    print_row(name, next(iter(servers.values())).server.count, columns)
    return medians
