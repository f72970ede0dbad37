# SPDX-License-Identifier: Apache-2.0
"""Prints the results."""

import statistics
from argparse import Namespace
from typing import Any

from .measuring import PHASES, SCENARIOS, SYSTEMS


def median(runs: list[Any]) -> Any:
    """The result whose every figure is the median of the runs' figures."""
    if isinstance(runs[0], dict):
        return {name: median([run[name] for run in runs if name in run]) for name in runs[0]}
    if isinstance(runs[0], list):
        return [item for run in runs for item in run]
    return statistics.median(runs) if isinstance(runs[0], (int, float)) else runs[0]


def print_table(options: Namespace) -> None:
    def ms(value: float) -> str:
        return f"{value:6.{2 if value < 1 else 1 if value < 100 else 0}f}"

    results = {key: median(runs) for key, runs in options.results.items()}
    print(
        f"\n{options.records:,} records, {options.memory} MiB of memory, {options.rate:,} requests a second,"
        f" {options.writes} % writes, Zipf {options.zipf}."
    )
    print(f"Times are ms, as medians of {options.runs} runs. A ratio is MongoDB's p99 over Tholos's, so above 1 Tholos is better.")
    print("`job` is the seconds of the neighbour's work.\n")
    columns = "".join(f"{name:>6}" for name in ["p50", "p99", "p99.9", "max"])
    print(
        f"{'':26}{'reads':^24} {'writes':^24} {'worst':>6} {'ratio of p99':>13}{'':12}"
        f" flushes,{'   shard turns in CPU ms' * options.turns}"
    )
    print(
        f"{'':26}{columns} {columns} {'second':>6} {'reads':>6} {'writes':>6}"
        f" cores   job compactions{' longest  >1  >5 >20' * options.turns}"
    )
    for label in SCENARIOS + PHASES:
        rows = [results[label, name] for name in SYSTEMS if (label, name) in results]
        for row in rows:
            peer = results.get((label, "mongodb"), row)
            tails = " ".join("".join(ms(row[kind][name]) for name in ["p50", "p99", "p999", "max"]) for kind in ["read", "write"])
            ratios = " ".join(
                ms(peer[kind]["p99"] / row[kind]["p99"]) if peer is not row and row[kind]["p99"] else " " * 6
                for kind in ["read", "write"]
            )
            rest = f"{row['flushes']:5.0f},{row['compactions']:3.0f}" if "flushes" in row else " " * 9
            if turns := row.get("turns"):
                rest += f" {turns['longest']:9.1f}{turns['over1']:5}{turns['over5']:4}{turns['over20']:4}"
            if label == "capacity":
                rest += f"  {row['rate']:,} a second"
            print(
                f"{label if row is rows[0] else '':16}{row['system']:10}{tails} {ms(row['worst_second']['p99'])} {ratios}"
                f" {row['cores']:5.2f} {row['neighbour']:5.2f} {rest}".rstrip()
            )
            options.notes += [f"{row['system']}, {label}: {problem}" for problem in row["problems"]]
    if options.failovers:
        print("", *(failover.summary() for failover in options.failovers), sep="\n")
    print("\nThe worst second is the highest p99 of any one second.", *dict.fromkeys(options.notes), sep="\n")
