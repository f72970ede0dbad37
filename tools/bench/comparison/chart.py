# SPDX-License-Identifier: Apache-2.0
"""Draws the README's chart."""

from pathlib import Path

from matplotlib.figure import Figure


def draw(ratios: dict[int, dict[str, float]], version: str, file: Path) -> None:
    """`ratios` has, for each number of nodes, each workload's operations per CPU second over MongoDB's."""
    figure = Figure(figsize=(7, 3.2), layout="constrained")
    axes = figure.subplots()
    height = 0.8 / len(ratios)
    for offset, (count, row) in enumerate(ratios.items()):
        positions = [number - 0.4 + (offset + 0.5) * height for number in range(len(row))]
        bars = axes.barh(positions, list(row.values()), height, label="1 node" if count == 1 else f"{count} nodes")
        axes.bar_label(bars, fmt="%#.2g", padding=3, bbox={"color": "white", "pad": 0})
        axes.set_yticks(range(len(row)), list(row))
    axes.axvline(1, color="gray", linestyle="--", linewidth=1, zorder=0, label=f"MongoDB {version}")
    axes.invert_yaxis()
    axes.set_xlabel("Operations per CPU second, relative to MongoDB (more is better)")
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(frameon=False)
    figure.savefig(file, dpi=110)
