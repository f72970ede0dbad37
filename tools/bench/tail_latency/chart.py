# SPDX-License-Identifier: Apache-2.0
"""Draws the README's chart of a killed node."""

from pathlib import Path

from matplotlib.figure import Figure

from .failover import SECONDS_AFTER, SECONDS_BEFORE, Failover, p99

LINES = {"mongodb": ("MongoDB", "tab:orange"), "documents": ("Tholos", "tab:blue"), "cql": ("Tholos, CQL", "tab:green")}
TICKS = {1: "1 ms", 10: "10 ms", 100: "100 ms", 1000: "1 s", 10_000: "10 s"}
# Two labels are at least this factor apart on the logarithmic axis.
LABEL_HEIGHT = 2


def draw(failovers: list[Failover], file: Path) -> None:
    """Draws the last run of each system."""
    figure = Figure(figsize=(7.3, 3.4), layout="constrained")
    axes = figure.subplots()
    last = {each.system: each.seconds for each in failovers}
    lines = {system: {second + 0.5: p99(ms) for second, ms in seconds.items()} for system, seconds in last.items()}
    label_y = 0.0
    for system, line in sorted(lines.items(), key=lambda item: item[1][max(item[1])]):
        name, color = LINES[system]
        axes.plot(list(line), list(line.values()), color=color, linewidth=2)
        label_y = max(line[max(line)], label_y * LABEL_HEIGHT)
        axes.text(SECONDS_AFTER, label_y, name, color=color, weight="bold", va="center")
    axes.axvline(0, color="gray", linestyle="--", linewidth=1, zorder=0)
    killed = "One of three nodes is killed" + " (for MongoDB, the primary)" * ("mongodb" in lines)
    axes.text(0, 1.02, killed, transform=axes.get_xaxis_transform(), ha="center")
    axes.set_yscale("log")
    axes.set_yticks(list(TICKS), list(TICKS.values()))
    axes.minorticks_off()
    axes.grid(axis="y", color="0.92")
    axes.set_axisbelow(True)
    axes.set_xlim(-SECONDS_BEFORE, SECONDS_AFTER)
    axes.set_xlabel("Seconds after the kill at which a request was due")
    axes.set_ylabel("p99 latency of each second")
    axes.spines[["top", "right"]].set_visible(False)
    figure.savefig(file, dpi=110)
