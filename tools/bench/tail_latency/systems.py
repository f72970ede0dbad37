# SPDX-License-Identifier: Apache-2.0
"""The servers whose tails are measured, and their neighbours' work."""

import contextlib
import glob
import http.client
import json
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import time
from abc import ABC, abstractmethod
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pymongo
from ports import free_port
from pymongo.errors import PyMongoError


def wait_for(test: Callable[[], object], what: str, seconds: float = 90) -> None:
    end = time.monotonic() + seconds
    while True:
        with contextlib.suppress(PyMongoError, OSError, Refused):
            if test():
                return
        if time.monotonic() > end:
            raise RuntimeError(f"waited {seconds} s in vain for {what}")
        time.sleep(0.1)


class Refused(Exception):
    """An error of the CQL port."""


class Server(ABC):
    """One node or three, each a process."""

    is_cql: bool = False
    data_files: str

    def __init__(self, name: str, options: Namespace, count: int) -> None:
        self.name, self.options, self.count = name, options, count
        self.folder = options.scratch / f"{name}-{count}"
        self.keys = options.records if count == 1 else options.records // 5
        self.processes: list[Any] = [None] * count
        self.helpers: list[subprocess.Popen[str]] = []
        self.client: Any = None
        self.ports: dict[tuple[int, str], int] = {}
        for node in range(count):
            (self.folder / str(node)).mkdir(parents=True)

    @abstractmethod
    def start_node(self, node: int) -> Callable[[], None]:
        """Returns a function that waits until it is ready."""

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def flush(self) -> None: ...

    def port(self, node: int, use: str = "documents") -> int:
        if (node, use) not in self.ports:
            self.ports[node, use] = free_port()
        return self.ports[node, use]

    def addresses(self) -> list[str]:
        return [f"127.0.0.1:{self.port(node, 'cql' if self.is_cql else 'documents')}" for node in range(self.count)]

    def log(self, node: int) -> str:
        path = self.folder / f"log{node}.txt"
        return path.read_text(errors="replace") if path.exists() else ""

    def launch(self, node: int, command: list[str], environment: dict[str, str] | None = None) -> None:
        with open(self.folder / f"log{node}.txt", "a") as log:
            self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log, env=environment)

    def await_line(self, node: int, line: str, earlier: int) -> None:
        wait_for(lambda: self.log(node).count(line) > earlier or self.processes[node].poll() is not None, f"{self.name} to start")
        if self.processes[node].poll() is not None:
            raise RuntimeError(f"{self.name} did not start: {self.log(node)[-600:]}")

    def kill(self, node: int, how: int = signal.SIGKILL) -> None:
        if process := self.processes[node]:
            process.send_signal(how)
            process.wait(120)

    def close(self) -> None:
        self.end_helpers()
        for node in range(self.count):
            self.kill(node)
        if self.options.keep:
            for path in self.folder.glob("*.txt"):
                shutil.copy(path, self.options.keep / f"{self.folder.name}-{path.name}")
        shutil.rmtree(self.folder, ignore_errors=True)

    def end_helpers(self) -> None:
        for process in self.helpers:
            process.kill()

    def run(self, *command: str) -> str:
        """Runs a program that `end_helpers` can end."""
        self.helpers.append(
            process := subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
            )
        )
        output = process.communicate()[0]
        if process.returncode:
            raise RuntimeError(f"{command[1]}: {output[-300:]}")
        return output

    def generator(self, *arguments: object) -> list[str]:
        flags = ["-q"] if self.is_cql else ["-m"] if self.count > 1 else []
        return [str(self.options.scratch / "tailload"), *flags, "-a", ",".join(self.addresses()), *map(str, arguments)]

    def load(self, name: str, keys: int) -> None:
        result = json.loads(self.run(*self.generator("-l", "-n", name, "-k", keys)).splitlines()[-1])
        if result["errors"]:
            raise RuntimeError(f"the load failed: {result['first_error']}")

    def usage(self) -> dict[int, list[float]]:
        """CPU seconds, and the bytes read from and written to the disk, of each process."""
        used: dict[int, list[float]] = {}
        for process in self.processes:
            with contextlib.suppress(OSError):
                disk = re.findall(r"^(?:read|write)_bytes: (\d+)", Path(f"/proc/{process.pid}/io").read_text(), re.MULTILINE)
                used[process.pid] = [time.clock_gettime((~process.pid << 3) | 2), *map(int, disk)]
        return used

    def used_since(self, before: dict[int, list[float]]) -> list[float]:
        return [sum(now[kind] - before.get(pid, [0] * 3)[kind] for pid, now in self.usage().items()) for kind in range(3)]

    def settle(self, seconds: float) -> None:
        """Waits until the servers are nearly idle, so that no scenario pays for the one before."""
        for _ in range(int(seconds / 0.4)):
            before = self.usage()
            time.sleep(0.4)
            if self.used_since(before)[0] < 0.04 * self.count:
                return

    def footprint(self) -> tuple[int, int]:
        """The number of data files, and the MiB of memory of the first process, without its mapped files."""
        status = Path(f"/proc/{self.processes[0].pid}/status").read_text()
        return len(glob.glob(f"{self.folder}/*/{self.data_files}")), int(status.split("RssAnon:")[1].split()[0]) >> 10

    def evict(self) -> None:
        for path in glob.glob(f"{self.folder}/*/{self.data_files}"):
            with contextlib.suppress(OSError), open(path, "rb", buffering=0) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def counters(self) -> dict[str, float]:
        return {}

    def connect(self, node: int = 0) -> Any:
        return pymongo.MongoClient(
            "127.0.0.1", self.port(node), directConnection=True, journal=True, serverSelectionTimeoutMS=20000, appname="neighbour"
        )

    @property
    def database(self) -> Any:
        self.client = self.client or self.connect()
        return self.client.ycsb

    def cancel(self) -> None:
        """Ends the work of a neighbour that takes too long."""
        self.end_helpers()
        with contextlib.suppress(PyMongoError):
            for operation in self.database.client.admin.command("currentOp")["inprog"]:
                if str(operation.get("ns")).startswith("ycsb.") and "opid" in operation:
                    self.database.client.admin.command("killOp", op=operation["opid"])

    # The neighbours.

    def aggregate(self) -> None:
        groups = list(self.database.records.aggregate([{"$group": {"_id": "$g", "count": {"$sum": 1}, "last": {"$max": "$f0"}}}]))
        assert sum(group["count"] for group in groups) == self.keys

    def index(self) -> None:
        try:
            self.database.records.create_index("f0")
        finally:
            self.database.records.drop_indexes()

    def bulk(self) -> None:
        try:
            self.load("other", self.keys // 2)
        finally:
            self.database.other.drop()

    def update(self) -> None:
        assert self.database.records.update_many({"g": {"$lt": 50}}, {"$inc": {"n": 1}}).modified_count

    def prepare_rewrite(self) -> None:
        self.load("rewritten", self.keys // 2)
        self.flush()

    def rewrite(self) -> None:
        self.database.rewritten.update_many({}, {"$inc": {"n": 1}})

    def prepare_transaction(self) -> None:
        self.database.create_collection("committed")
        self.transaction(1)

    def transaction(self, count: int | None = None) -> None:
        with self.database.client.start_session() as session:
            documents = [{"text": "x" * 100} for _ in range(count or self.options.transaction)]
            session.with_transaction(lambda _: self.database.committed.insert_many(documents, session=session))


class Mongo(Server):
    data_files = "*.wt"
    is_set = False

    def start_node(self, node: int) -> Callable[[], None]:
        earlier = self.log(node).count("Waiting for connections")
        self.launch(
            node,
            [
                self.options.mongod,
                "--dbpath",
                str(self.folder / str(node)),
                "--bind_ip",
                "127.0.0.1",
                "--port",
                str(self.port(node)),
                "--nounixsocket",
                "--quiet",
                "--wiredTigerEngineConfigString",
                f"cache_size={self.options.memory // 2}M",
                *(["--replSet", "tails", "--oplogSize", "990"] if self.is_set else []),
            ],
        )
        return lambda: self.await_line(node, "Waiting for connections", earlier)

    def start(self) -> None:
        self.is_set |= self.count > 1
        for wait in [self.start_node(node) for node in range(self.count)]:
            wait()
        if self.is_set:
            members = [
                {"_id": node, "host": address, "priority": 1 if node else 2} for node, address in enumerate(self.addresses())
            ]
            with self.connect() as client:
                client.admin.command("replSetInitiate", {"_id": "tails", "members": members})
                wait_for(
                    lambda: client.admin.command("hello")["isWritablePrimary"] or not client.admin.command("replSetStepUp"),
                    "a primary",
                )

    def is_first_primary(self) -> bool:
        with self.connect() as client:
            return bool(client.admin.command("hello")["isWritablePrimary"])

    def flush(self) -> None:
        self.database.client.admin.command("fsync")

    def backup(self) -> None:
        with open(self.folder / "dump", "wb") as file:
            file.writelines(self.database.records.find_raw_batches())
            file.flush()
            os.fsync(file.fileno())
        os.remove(self.folder / "dump")

    def compact(self) -> None:
        self.flush()
        time.sleep(1)

    def prepare_transaction(self) -> None:
        self.database.client.close()
        self.client, self.is_set = None, True
        self.kill(0, signal.SIGTERM)
        self.start()
        super().prepare_transaction()


class Tholos(Server):
    data_files = "data/*/*/*.sst"

    def start_node(self, node: int) -> Callable[[], None]:
        memory = self.options.memory
        settings = {
            "data_directory": self.folder / str(node),
            "memory": f"{memory}MiB",
            "block_cache_size": f"{memory * 3 // 8}MiB",
            "memtable_space": f"{memory // 8}MiB",
            "num_shards": self.options.shards,
            "auto_snapshot": "false",
            "document_port": self.port(node),
            "native_transport_port": self.port(node, "cql"),
            "native_transport_port_shard_aware": 0,
            "admin_port": self.port(node, "admin"),
            "storage_port": self.port(node, "storage"),
        }
        if self.count > 1:
            settings |= {"seeds": f"127.0.0.1:{self.port(0, 'storage')}", "auto_repair": "disabled"}
        settings |= dict(setting.split("=", 1) for setting in self.options.set)
        (self.folder / f"{node}.yaml").write_text("".join(f"{name}: {value}\n" for name, value in settings.items()))
        shim = (
            {"LD_PRELOAD": str(self.options.scratch / "turns.so"), "TURNS_FILE": str(self.folder / "turns.txt")}
            if self.options.turns
            else {}
        )
        earlier = self.log(node).count("Ready in")
        self.launch(node, [self.options.tholos, "serve", "--config", str(self.folder / f"{node}.yaml")], os.environ | shim)
        return lambda: self.await_line(node, "Ready in", earlier)

    def start(self) -> None:
        for node in range(self.count):
            self.start_node(node)()
        if self.count > 1:
            wait_for(
                lambda: all(self.admin("status", node=node).count("\nUN ") == self.count for node in range(self.count)), "all nodes"
            )

    def admin(self, *arguments: str, node: int = 0) -> str:
        return self.run(self.options.tholos, "admin", "--port", str(self.port(node, "admin")), *arguments)

    def flush(self) -> None:
        for node in range(self.count):
            self.admin("flush", node=node)

    def metrics(self) -> str:
        connection = http.client.HTTPConnection("127.0.0.1", self.port(0, "admin"), timeout=30)
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()

    def counters(self) -> dict[str, float]:
        with contextlib.suppress(OSError):
            text = self.metrics()
            return {
                name: sum(map(float, re.findall(rf"^tholos_{name}_total(?:{{.*}})? (\S+)", text, re.MULTILINE)))
                for name in ["flushes", "compactions", "writes_delayed", "block_cache_misses"]
            }
        return {}

    def backup(self) -> None:
        try:
            self.admin("backup", str(self.folder / "backup"))
        finally:
            shutil.rmtree(self.folder / "backup", ignore_errors=True)

    def compact(self) -> None:
        self.admin("flush", "ycsb")
        self.admin("compact", "ycsb")


class TholosCQL(Tholos):
    is_cql = True
    asking: Any = None

    def ask(self, text: str) -> bytes:
        with socket.create_connection(("127.0.0.1", self.port(0, "cql")), 120) as self.asking, self.asking.makefile("rb") as file:
            for opcode, body in [
                (1, b"\0\1\0\x0bCQL_VERSION\0\x053.0.0"),
                (7, struct.pack(">i", len(text)) + text.encode() + b"\0\4\0"),
            ]:
                self.asking.sendall(struct.pack(">BBhBi", 4, 0, 0, opcode, len(body)) + body)
                if len(head := file.read(9)) < 9:
                    raise ConnectionError("closed")
                answer = file.read(int.from_bytes(head[5:], "big"))
                if head[4] == 0:
                    raise Refused(answer[6:].decode(errors="replace"))
            return bytes(answer)

    def cancel(self) -> None:
        self.end_helpers()
        with contextlib.suppress(OSError):
            self.asking.shutdown(socket.SHUT_RDWR)

    def load(self, name: str, keys: int) -> None:
        self.ask(
            f"CREATE KEYSPACE IF NOT EXISTS ycsb WITH replication ="
            f" {{'class': 'NetworkTopologyStrategy', 'replication_factor': {self.count}}}"
        )
        self.ask(f"CREATE TABLE ycsb.{name} (id text PRIMARY KEY, g int, n int, {', '.join(f'f{n} text' for n in range(10))})")
        super().load(name, keys)

    def aggregate(self) -> None:
        assert self.ask("SELECT max(f0), count(*) FROM ycsb.records").endswith(struct.pack(">q", self.keys))

    def index(self) -> None:
        try:
            self.ask("CREATE INDEX first ON ycsb.records (f0) USING 'sai'")
            wait_for(lambda: b"first" in self.ask('SELECT index_name FROM system."IndexInfo"'), "the index", 60)
        finally:
            self.ask("DROP INDEX IF EXISTS ycsb.first")

    def bulk(self) -> None:
        try:
            self.load("other", self.keys // 2)
        finally:
            self.ask("DROP TABLE IF EXISTS ycsb.other")

    def rewrite(self) -> None:
        super().load("rewritten", self.keys // 2)
