# SPDX-License-Identifier: Apache-2.0
"""Starts the servers, and measures the CPU time that work costs them."""

import contextlib
import functools
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pymongo
from servers import Mongo, Server, Tholos


def together(count: int, work: Callable[[int], Any]) -> list[Any]:
    """Runs work(0) to work(count - 1) on threads, and returns their values. Unlike a pool, it does not delay an interrupt."""
    values: list[Any] = [None] * count
    errors: list[Exception] = []

    def run(i: int) -> None:
        try:
            values[i] = work(i)
        except Exception as error:  # noqa: BLE001 - the caller's thread raises it.
            errors.append(error)

    threads = [threading.Thread(target=run, args=(i,), daemon=True) for i in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if errors:
        raise errors[0]
    return values


class Meter:
    """Measures all processes of a running server."""

    def __init__(self, server: Server, flush: Callable[[], object]) -> None:
        self.server, self.flush = server, flush
        # The share of a CPU that the server uses without requests.
        self.idle = 0.0

    def cpu_in_pause(self, seconds: float) -> float:
        before = self.server.cpu_seconds()
        time.sleep(seconds)
        return self.server.cpu_seconds() - before

    def rest(self) -> None:
        """Waits up to five seconds until the server is nearly idle, and notes what it then uses."""
        for _ in range(10):
            if self.cpu_in_pause(0.5) < 0.008 * self.server.count:
                break
        self.idle = min(self.cpu_in_pause(1) for _ in range(2))

    def cost(self, work: Callable[[], Any]) -> tuple[float, Any]:
        """Returns the CPU seconds and the value of `work`. Idle use is taken off, up to half of the whole."""
        before, start = self.server.cpu_seconds(), time.monotonic()
        value = work()
        cpu = self.server.cpu_seconds() - before
        return max(cpu - self.idle * (time.monotonic() - start), cpu / 2), value


def request_costs(sides: Sequence[tuple[Meter, Callable[[int], Any]]]) -> tuple[list[float], list[Any]]:
    """Returns each side's CPU seconds for one request, and its answer to request 0.

    The cheaper of two rounds counts, and all sides get the same requests. A request of 1.5 seconds or more is not repeated.
    """
    costs, answers = zip(*(meter.cost(functools.partial(ask, 0)) for meter, ask in sides))
    if max(costs) >= 1.5:
        return list(costs), list(answers)
    count = max(1, min(30, int(0.12 / max(costs))))

    def round_cost(meter: Meter, ask: Callable[[int], Any], turn: int) -> float:
        def work() -> None:
            for n in range(count):
                ask(1 + turn * count + n)

        return meter.cost(work)[0]

    return [min(round_cost(meter, ask, turn) for turn in range(2)) / count for meter, ask in sides], list(answers)


def tholos(binary: str, folder: Path, nodes: int, shards: int, memory: str) -> Tholos:
    """Repair keeps its default, as in production."""
    return Tholos(binary, folder, nodes, {"num_shards": shards, "memory": memory})


def mongo(binary: str, folder: Path, nodes: int) -> Mongo:
    return Mongo(binary, folder, nodes, is_replica_set=True, cache_mebibytes=512)


@contextlib.contextmanager
def metered(server: Server) -> Iterator[Meter]:
    """Runs the server, and kills it afterwards."""
    with server.running(signal.SIGKILL) as addresses, contextlib.ExitStack() as stack:
        if not isinstance(server, Mongo):
            yield Meter(server, server.flush)
            return
        # These connections stay open, so that a checkpoint's cost includes no handshake.
        members = [stack.enter_context(pymongo.MongoClient[Any](address, directConnection=True)) for address in addresses]
        for member in members:
            member.admin.command("setParameter", diagnosticDataCollectionEnabled=False)
            member.admin.command("setParameter", quiet=True)
        yield Meter(server, lambda: [member.admin.command("fsync") for member in members])
