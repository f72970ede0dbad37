# SPDX-License-Identifier: Apache-2.0
"""Starts MongoDB or Tholos with one node or several, and reads their CPU time."""

import contextlib
import json
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pymongo
from pymongo.errors import OperationFailure

sys.path.append(str(Path(__file__).resolve().parents[1] / "lib"))
import nodes
from ports import free_port
from processes import cpu_seconds

# A commit's last step follows its answer by 250 ms, and its open writes are erased up to 200 ms later.
DEFERRED_SECONDS = 0.6


def mongo_version(binary: str) -> str:
    return nodes.output_of(binary, "--version").split()[2]


class Server:
    """The processes of one server or cluster, with their data in `folder`."""

    def __init__(self, binary: str, folder: Path, count: int) -> None:
        self.binary, self.folder, self.count = binary, folder, count
        self.processes: list[subprocess.Popen[bytes]] = []
        # Members know each other by address, so a cluster's data needs the ports that it was made with.
        saved = folder / "ports.json"
        if count == 1 or not saved.exists():
            folder.mkdir(parents=True, exist_ok=True)
            saved.write_text(json.dumps([free_port() for _ in range(count)]))
        self.ports: list[int] = json.loads(saved.read_text())

    def start(self) -> list[int]:
        """Returns the ports for clients."""
        raise NotImplementedError

    @contextlib.contextmanager
    def running(self, stop: signal.Signals) -> Iterator[list[str]]:
        """Gives the addresses for clients, and ends the processes with the signal."""
        try:
            yield [f"127.0.0.1:{port}" for port in self.start()]
            for process in self.processes:
                process.send_signal(stop)
            for process in self.processes:
                process.wait(timeout=300)
        finally:
            for process in self.processes:
                process.kill()
                process.wait()

    def cpu_seconds(self) -> float:
        return sum(self.cpu_seconds_by_node())

    def cpu_seconds_by_node(self) -> list[float]:
        return [cpu_seconds(process.pid) for process in self.processes]

    def flush(self) -> None:
        raise NotImplementedError

    def wait_for_compactions(self) -> None:
        self.settle()

    def finish_writes(self) -> None:
        """Returns once all writes are in data files, and the compactions that this causes have ended."""
        if self.count > 1:
            # The slowest replica also catches up in this time.
            time.sleep(DEFERRED_SECONDS)
        self.flush()
        self.wait_for_compactions()

    def settle(self) -> float:
        """Waits up to two minutes for background work to end, and returns the share of a CPU that it then uses."""
        for _ in range(120):
            before = self.cpu_seconds()
            time.sleep(1)
            if (share := self.cpu_seconds() - before) < 0.03 * self.count:
                break
        else:
            print(f"{self.binary} still uses {share:.0%} of a CPU when idle", file=sys.stderr)
        return share


class Mongo(Server):
    """One node is a standalone server, unless `is_replica_set` asks for a set of one. The first member is the primary."""

    def __init__(self, binary: str, folder: Path, count: int, is_replica_set: bool = False, cache_mebibytes: int = 0) -> None:
        super().__init__(binary, folder, count)
        self.cache_mebibytes = cache_mebibytes
        self.is_replica_set = is_replica_set or count > 1

    def start(self) -> list[int]:
        for number, port in enumerate(self.ports):
            data, log = self.folder / f"data{number}", self.folder / f"log{number}.txt"
            data.mkdir(exist_ok=True)
            command = [self.binary, "--dbpath", str(data), "--bind_ip", "127.0.0.1", "--port", str(port), "--nounixsocket"]
            if self.is_replica_set:
                command += ["--replSet", "compared", "--setParameter", "shutdownTimeoutMillisForSignaledShutdown=0"]
            if self.cache_mebibytes:
                # Unlike --wiredTigerCacheSizeGB, this allows less than 256 MiB.
                command += ["--wiredTigerEngineConfigString", f"cache_size={self.cache_mebibytes}M"]
            with log.open("wb") as output:
                self.processes.append(subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT))
            self.wait_for_port(log)
        if self.is_replica_set:
            client: Any = pymongo.MongoClient("127.0.0.1", self.ports[0], directConnection=True)
            with client:
                if not (formed := self.folder / "formed").exists():
                    members = [
                        {"_id": n, "host": f"127.0.0.1:{port}", "priority": int(n == 0)} for n, port in enumerate(self.ports)
                    ]
                    client.admin.command("replSetInitiate", {"_id": "compared", "members": members})
                    formed.touch()
                nodes.wait_for(lambda: self.step_up(client), "a primary")
        return self.ports

    def flush(self) -> None:
        """Makes each member write a checkpoint."""
        for port in self.ports:
            with pymongo.MongoClient[Any]("127.0.0.1", port, directConnection=True) as client:
                client.admin.command("fsync")

    def wait_for_compactions(self) -> None:
        """WiredTiger's B-trees have none."""

    @staticmethod
    def step_up(client: Any) -> bool:
        """Calls an election, which would otherwise take ten seconds to begin, and returns whether the member is the primary."""
        hello = client.admin.command("hello")
        if hello["secondary"] and "primary" not in hello:
            with contextlib.suppress(OperationFailure):
                client.admin.command("replSetStepUp")
        return bool(hello["isWritablePrimary"])

    def wait_for_port(self, log: Path) -> None:
        process = self.processes[-1]
        nodes.wait_for(lambda: process.poll() is not None or "Waiting for connections" in log.read_text(), "mongod", seconds=120)
        if process.poll() is not None:
            sys.exit(f"mongod did not start:\n{log.read_text()[-2000:]}")
        if "DEBUG build" in log.read_text():
            print("WARNING: this mongod is a debug build, which is slower: don't quote these ratios.")


class Tholos(Server):
    members: list[nodes.Node]

    def __init__(self, binary: str, folder: Path, count: int, settings: dict[str, Any] | None = None) -> None:
        super().__init__(binary, folder, count)
        self.settings = settings or {}
        # A command that runs the binary.
        self.prefix: list[str] = []

    def start(self) -> list[int]:
        settings = {"seeds": f"127.0.0.1:{self.ports[0]}"} if self.count > 1 else {}
        settings |= self.settings
        self.members = [
            nodes.Node(self.folder / f"node{n}", self.binary, storage_port=port, **settings) for n, port in enumerate(self.ports)
        ]
        for member in self.members:
            # New members join one after the other. Old ones may wait for a majority.
            is_new = not member.data.exists()
            member.prefix = self.prefix
            member.launch()
            self.processes.append(member.started)
            if is_new:
                member.wait_until_ready()
        for member in self.members:
            member.wait_until_ready()
        nodes.wait_for(
            lambda: all(each.admin("status").count("\nUN ") == self.count for each in self.members), "all nodes to be up"
        )
        return [member.port for member in self.members]

    def cql_addresses(self) -> list[str]:
        return [f"127.0.0.1:{member.cql_port}" for member in self.members]

    def flush(self) -> None:
        for member in self.members:
            member.admin("flush")

    def wait_for_compactions(self) -> None:
        nodes.wait_for(lambda: not any(map(self.is_compacting, self.members)), "compactions to end", seconds=3600)

    @staticmethod
    def is_compacting(member: nodes.Node) -> bool:
        url = f"http://127.0.0.1:{member.admin_port}/v1/compactionstats"
        with urllib.request.urlopen(urllib.request.Request(url, b"{}", {"Content-Type": "application/json"})) as reply:
            answer = json.load(reply)
        return bool(answer["pending"] or answer["tasks"])
