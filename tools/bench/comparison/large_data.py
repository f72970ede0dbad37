# SPDX-License-Identifier: Apache-2.0
"""docload's workloads on a collection that is ten times as large as the server's memory."""

import contextlib
import itertools
import json
import os
import time
from collections.abc import Iterator
from pathlib import Path

from servers import Server, Tholos

from comparison.clients import connect
from comparison.generators import docload, document_runs
from comparison.turns import Figures, Run, Running

DOCUMENT_BYTES = 500


def document_count(memory_mebibytes: int) -> int:
    return round(10 * (memory_mebibytes << 20) // DOCUMENT_BYTES, -3)


def load(running: Running, keys: int) -> float:
    """Returns the server's CPU seconds. The indexes come last, since random inserts into an uncached B-tree are slow."""
    before = running.server.cpu_seconds()
    docload(running, "-C", "-N", "-n", 0, "-c", 1, keys=keys)
    with connect(running.addresses) as client:
        indexes = [{"key": {field: 1}, "name": field} for field in ("account", "score")]
        client.docload.command("createIndexes", "people", indexes=indexes)
    running.server.finish_writes()
    return running.server.cpu_seconds() - before


@contextlib.contextmanager
def load_runs(keys: int, running: Running) -> Iterator[Run]:
    """Each run is a whole load, however long that takes. The rates count documents."""

    def run(_: float) -> Figures:
        start = time.monotonic()
        return Figures(keys / load(running, keys), keys / (time.monotonic() - start), 0)

    yield run


def merges(server: Server) -> dict[str, int]:
    """The bytes that each compaction of the collection has written, by its id."""
    members = server.members if isinstance(server, Tholos) else []
    history = [each for member in members for each in json.loads(member.admin("compactionhistory", "--json"))["compactions"]]
    return {each["id"]: each["bytes_out"] for each in history if each["table"] == "people"}


def report_reads_after_load(servers: dict[str, Running], keys: int, seconds: float) -> None:
    """A load may leave merges to the reads that need them. This prints those, and the reads' speed before and after them."""
    for name, (side, running) in itertools.product(("index", "range"), servers.items()):
        server = running.server
        with document_runs(name, running, "-A", keys=keys) as run:
            earlier, start = merges(server), server.cpu_seconds()
            first = run(seconds)
            server.wait_for_compactions()
            used = server.cpu_seconds() - start
            caused = [size for number, size in merges(server).items() if number not in earlier]
            later = run(seconds)
        print(
            f"{name} reads of {side} after the load: {first.per_second:.0f} per second, which caused {len(caused)} merges of "
            f"{sum(caused) / 1e6:.0f} MB, for {used:.1f} CPU s with the reads; then {later.per_second:.0f} per second, "
            f"and {later.per_cpu_second:.0f} per CPU second",
            flush=True,
        )


def evict(folder: Path) -> None:
    """Drops the folder's files from the kernel's page cache, which would otherwise hold all data. This needs no root."""
    for path in filter(Path.is_file, folder.rglob("*")):
        # The server may have deleted a file since it was listed.
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def cold_runs(name: str, keys: int, running: Running) -> Iterator[Run]:
    # The audit of updates would read all data back into the page cache.
    with document_runs(name, running, "-A", keys=keys) as run:

        def cold_run(seconds: float) -> Figures:
            evict(running.server.folder)
            return run(seconds)

        yield cold_run
