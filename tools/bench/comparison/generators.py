# SPDX-License-Identifier: Apache-2.0
"""The workloads of docload's collection, and py-tpcc."""

import ast
import contextlib
import itertools
import json
import math
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from applications import WrongResult, expect

from comparison.clients import connect
from comparison.turns import Figures, Run, Running

KEYS = 100_000
WRITES = ("update", "unique", "batch")


def output_of(*command: object, folder: Path | None = None) -> str:
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True, cwd=folder, check=False)
    if done.returncode:
        raise WrongResult(f"{command[0]} failed: {(done.stdout + done.stderr)[-1000:]}")
    return done.stdout


def docload(running: Running, *arguments: object, keys: int = KEYS) -> str:
    program = running.server.folder.parent / "docload"
    if not program.exists():
        output_of("cc", "-O2", "-o", program, Path(__file__).parents[1] / "docload.c")
    command = [program, "-h", "127.0.0.1", "-p", running.addresses[0].split(":")[1], "-k", keys]
    pids = ",".join(str(process.pid) for process in running.server.processes)
    return output_of(*command, "-P", pids, "-L", "1,j" if running.server.count == 1 else "majority", *arguments)


@contextlib.contextmanager
def document_runs(name: str, running: Running, *arguments: object, keys: int = KEYS) -> Iterator[Run]:
    """The collection must have been filled by docload's -C."""
    # The time ends a run, long before this number of requests.
    limits = ["-c", 2 if name in ("group", "scan", "batch") else 16, "-n", 10_000_000]
    # A compaction that went on during docload's audit would not be counted.
    limits += ["-S", 30 if name in WRITES else 0]
    seeds = itertools.count()

    def run(seconds: float) -> Figures:
        row = json.loads(docload(running, "-w", name, "-T", seconds, "-s", next(seeds), *limits, *arguments, keys=keys))
        return Figures(row["ops_per_cpu_s"], row["ops_per_s"], row["p99_us"] / 1000, writes=row["ops"] if name in WRITES else 0)

    yield run


def count_documents(batch: bytes) -> int:
    count = offset = 0
    while offset < len(batch):
        offset += int.from_bytes(batch[offset : offset + 4], "little")
        count += 1
    return count


@contextlib.contextmanager
def cursor_runs(running: Running) -> Iterator[Run]:
    """Reads docload's whole collection. The rates count documents, and the p99 is the time of the slowest cursor."""

    def run(seconds: float) -> Figures:
        before = running.server.cpu_seconds()
        times: list[float] = []
        while sum(times) < seconds:
            start = time.monotonic()
            expect("documents", sum(map(count_documents, client.docload.people.find_raw_batches())), KEYS)
            times.append(time.monotonic() - start)
        count = KEYS * len(times)
        return Figures(count / (running.server.cpu_seconds() - before), count / sum(times), 1000 * max(times))

    with connect(running.addresses) as client:
        yield run


@contextlib.contextmanager
def tpcc_runs(checkout: Path, running: Running) -> Iterator[Run]:
    """The p99 is that of a new order."""
    settings = running.server.folder / "tpcc.config"
    settings.write_text(f"[mongodb]\nuri=mongodb://{','.join(running.addresses)}\nwrite_concern=majority\nsecondary_reads=False\n")

    def tpcc(*arguments: object) -> str:
        sizes = ["--warehouses", 4, "--scalefactor", 10, "--clients", 4]
        return output_of(sys.executable, "tpcc.py", "--config", settings, *sizes, *arguments, "mongodb", folder=checkout / "pytpcc")

    def run(seconds: float) -> Figures:
        before = running.server.cpu_seconds()
        output = tpcc("--no-load", "--duration", math.ceil(seconds))
        used = running.server.cpu_seconds() - before
        result = ast.literal_eval(next(line for line in output.splitlines() if line.startswith("{") and "'tpmc'" in line))
        count = result["total"]
        return Figures(count / used, count / result["duration"], result["NEW_ORDER"]["latency"]["p99"], writes=count)

    tpcc("--no-execute")
    yield run
