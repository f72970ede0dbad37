# SPDX-License-Identifier: Apache-2.0
"""Runs the scenarios."""

import json
import signal
import statistics
import subprocess
import sys
import threading
import time
from argparse import Namespace
from collections.abc import Callable, Sequence
from pathlib import Path

from .failover import SECONDS_AFTER, SECONDS_BEFORE, Failover, read_seconds
from .systems import Mongo, Server, Tholos, TholosCQL

NEIGHBOURS = ["aggregate", "index", "bulk", "update", "backup", "compact"]
# A transaction is last, since it starts Tholos's history and needs another form of MongoDB.
SCENARIOS = ["capacity", "cached", "steady", *NEIGHBOURS, "idle", "rewrite", "overwrites", "transaction", "cluster", "failover"]
PHASES = ["3, uniform keys", "3 nodes", "3, one killed", "3, it restarts", "3, first killed"]
STEADY_FACTOR = 7.5
SYSTEMS = ["mongodb", "documents", "cql"]
began = time.monotonic()


def say(text: str) -> None:
    print(f"[{time.monotonic() - began:4.0f} s] {text}", file=sys.stderr, flush=True)


def requests_file(server: Server, label: str) -> Path:
    return Path(server.options.keep or server.options.scratch) / f"{server.name}-{label.replace(' ', '-')}.requests"


def measure(
    server: Server,
    label: str,
    seconds: float,
    work: Callable[[], object] | None = None,
    arguments: Sequence[object] = (),
    repeats: bool = True,
) -> None:
    """Runs the mix for some seconds, and until the neighbour's `work` has ended, but for at most twice as long."""
    options = server.options
    rate = 0 if label == "capacity" else options.rate // server.count
    arguments = [
        "-k",
        server.keys,
        "-r",
        rate,
        "-t",
        2 * seconds + 5,
        "-z",
        options.zipf,
        "-w",
        options.writes,
        "-s",
        sum(label.encode()),
        *([] if options.polite else ["-F"]),
        *arguments,
    ]
    if options.keep or label == "failover":
        arguments += ["-o", requests_file(server, label)]
    times: list[float] = []
    problems: list[str] = []
    is_over = threading.Event()

    def repeat() -> None:
        try:
            while work and time.monotonic() < start + seconds and (repeats or not times):
                before = time.monotonic()
                work()
                if not is_over.is_set():
                    times.append(time.monotonic() - before)
        except Exception as error:  # noqa: BLE001 - the report names it.
            if not is_over.is_set():
                problems.append(f"the neighbour failed: {error!r:.200}")

    def evict() -> None:
        while not is_over.wait(2):
            server.evict()

    is_evicted = label != "cached" and not options.cached
    if is_evicted:
        server.evict()
    generator = subprocess.Popen(server.generator(*arguments), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    assert generator.stderr
    neighbour = threading.Thread(target=repeat, daemon=True)
    try:
        while (line := generator.stderr.readline()) != "measuring\n":
            if not line:
                raise RuntimeError("; ".join(problems) or "the generator has ended")
            problems.append(line.strip())
        counters, usage, start = server.counters(), server.usage(), time.monotonic()
        if is_evicted:
            threading.Thread(target=evict, daemon=True).start()
        neighbour.start()
        time.sleep(seconds)
        neighbour.join(seconds)
        is_over.set()
        generator.send_signal(signal.SIGINT)
        end = time.monotonic()
        cpu, read, written = server.used_since(usage)
        result = json.loads(generator.communicate(timeout=30)[0])
        if neighbour.is_alive() and repeats:
            server.cancel()
    finally:
        is_over.set()
        generator.kill()
    neighbour.join(30)
    if neighbour.is_alive():
        problems.append("the neighbour still runs during the next scenario")
    if result["errors"] or result["unanswered"]:
        problems.append(f"{result['errors']} errors and {result['unanswered']} unanswered: {result['first_error']}")
    if result["own_delay"]["p99"] > 1:
        problems.append(f"the generator itself was late by {result['own_delay']['p99']:.1f} ms at p99")
    result |= {
        "system": server.name,
        "scenario": label,
        "start": start,
        "end": end,
        "cores": cpu / (end - start),
        "bytes_read": read,
        "bytes_written": written,
        "problems": problems,
        "neighbour": 0 if not (work and repeats) else statistics.mean(times) if times else end - start,
    }
    result |= {name: value - counters[name] for name, value in server.counters().items() if name in counters}
    if (path := server.folder / "turns.txt").exists():
        turns = [float(turn[3]) for turn in map(str.split, path.read_text().splitlines()) if start < float(turn[1]) < end]
        result["turns"] = {
            "longest": max(turns, default=0),
            **{f"over{limit}": sum(turn >= limit for turn in turns) for limit in (1, 5, 20)},
        }
    options.results.setdefault((label, server.name), []).append(result)
    if options.keep:
        with open(options.keep / "results.jsonl", "a") as file:
            print(json.dumps(result), file=file)
    say(f"{server.name}, {label}: p99 {result['read']['p99']:.1f} ms for reads, {result['write']['p99']:.1f} ms for writes")


def run_alone(server: Server, scenario: str, seconds: float) -> None:
    if scenario in [*NEIGHBOURS, "rewrite", "transaction"]:
        if server.is_cql and scenario in ("update", "transaction"):
            return
        if prepare := getattr(server, f"prepare_{scenario}", None):
            prepare()
            server.settle(seconds)
        measure(server, scenario, seconds, getattr(server, scenario))
    elif scenario == "overwrites":
        for minute in range(1, 11):
            measure(server, scenario, 60, arguments=["-w", 90, "-z", 0, "-s", minute])
            last, (files, memory) = server.options.results[scenario, server.name][-1], server.footprint()
            print(
                f"{server.name}, minute {minute}: worst second {last['worst_second']['p99']:.1f} ms, {files} files, {memory} MiB,"
                f" {last.get('compactions', 0):.0f} compactions"
            )
    else:
        measure(
            server,
            scenario,
            seconds * (STEADY_FACTOR if scenario == "steady" else 1),
            arguments=["-i", 5000] if scenario == "idle" else [],
        )


def run_cluster(server: Server, _: str, seconds: float) -> None:
    def after_a_second(action: Callable[[], object]) -> Callable[[], object]:
        def later() -> None:
            time.sleep(1)
            action()

        return later

    measure(server, PHASES[0], seconds, arguments=["-z", 0])
    measure(server, PHASES[1], seconds)
    measure(server, PHASES[2], seconds, after_a_second(lambda: server.kill(2)), repeats=False)
    measure(server, PHASES[3], seconds, after_a_second(lambda: server.start_node(2)()), repeats=False)
    server.settle(seconds / 2)
    # MongoDB's election begins after ten seconds. The requests that wait for it are measured to their end.
    measure(server, PHASES[4], max(seconds / 2, 2), after_a_second(lambda: server.kill(0)), repeats=False)


def run_failover(server: Server, label: str, _: float) -> None:
    kills: list[float] = []

    def kill_first() -> None:
        time.sleep(SECONDS_BEFORE)
        if isinstance(server, Mongo) and not server.is_first_primary():
            raise RuntimeError("the first member is no longer the primary")
        kills.append(time.monotonic())
        server.kill(0)

    measure(server, label, SECONDS_BEFORE + SECONDS_AFTER, kill_first, repeats=False)
    result = server.options.results[label, server.name][-1]
    if not kills:
        raise RuntimeError("no node was killed")
    seconds = read_seconds(requests_file(server, label), kills[0])
    server.options.failovers.append(Failover(server.name, seconds, result["errors"] + result["unanswered"], result["retries"]))


# Each of these leaves a node dead, so it needs a cluster of its own.
CLUSTER_SCENARIOS = {"cluster": run_cluster, "failover": run_failover}


def run_system(name: str, count: int, scenarios: list[str], options: Namespace) -> None:
    if not scenarios:
        return
    server = (Mongo if name == "mongodb" else TholosCQL if name == "cql" else Tholos)(name, options, count)
    try:
        server.start()
        server.load("records", server.keys)
        server.flush()
        server.settle(30)
        say(f"{name} has {server.keys:,} records on {count} node{'s' * (count > 1)}")
        for scenario in scenarios:
            try:
                CLUSTER_SCENARIOS.get(scenario, run_alone)(server, scenario, options.seconds)
            except Exception as error:  # noqa: BLE001 - the report names it.
                options.notes.append(f"{name}, {scenario}: {error!r:.300}")
            if scenario != scenarios[-1]:
                server.settle(options.seconds)
    except Exception as error:  # noqa: BLE001 - the report names it.
        options.notes.append(f"{name} on {count}: {error!r:.600}")
    finally:
        server.close()
