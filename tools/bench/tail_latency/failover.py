# SPDX-License-Identifier: Apache-2.0
"""The latencies before and after a node is killed."""

import math
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

SECONDS_BEFORE, SECONDS_AFTER = 10, 25


def p99(latencies: Iterable[float]) -> float:
    ordered = sorted(latencies)
    return ordered[int(len(ordered) * 0.99)]


@dataclass
class Failover:
    """`seconds` has the latencies in ms of the requests that were due in each second. Second 0 begins with the kill."""

    system: str
    seconds: dict[int, list[float]]
    failed: int
    retries: int

    def summary(self) -> str:
        before = p99(ms for second, latencies in self.seconds.items() if second < 0 for ms in latencies)
        after = [latencies for second, latencies in self.seconds.items() if second >= 0]
        rate = sum(map(len, self.seconds.values())) / len(self.seconds)
        return (
            f"{self.system}, failover at {rate:,.0f} requests a second: p99 {before:,.1f} ms before the kill,"
            f" {max(map(p99, after)):,.1f} ms in the worst second after it; slowest {max(map(max, after)):,.1f} ms;"
            f" {self.failed:,} failed, {self.retries:,} retries"
        )


def read_seconds(requests: Path, killed_at: float) -> dict[int, list[float]]:
    """Reads the generator's file of all requests, whose clock is that of `time.monotonic`."""
    seconds: dict[int, list[float]] = {}
    for due, ms, _ in map(str.split, requests.read_text().splitlines()):
        since = float(due) - killed_at
        # A request that is under way at the kill belongs to the time after it.
        second = 0 if since < 0 < since + float(ms) / 1000 else math.floor(since)
        if -SECONDS_BEFORE <= second < SECONDS_AFTER:
            seconds.setdefault(second, []).append(float(ms))
    return dict(sorted(seconds.items()))
