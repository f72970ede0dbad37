# SPDX-License-Identifier: Apache-2.0
"""A cluster with little memory and one large table, r.t, for the tests and the benchmark of what moves data."""

import base64
import contextlib
import random
import re
import time
import urllib.request
from pathlib import Path

from cql_frames import ONE, Connection
from link import Link
from nodes import BINARY, PATIENT, Node, output_of, wait_for

MEMORY_MIB = 128
SETTINGS = {"memory": f"{MEMORY_MIB}MiB", "auto_repair": "disabled", "auto_snapshot": "false", "data_center": "east"} | PATIENT


class SizedCluster(contextlib.ExitStack):
    """Leaving a `with` block kills its nodes."""

    def __init__(self, folder: Path, binary: str = BINARY, shards: int = 1) -> None:
        super().__init__()
        self.folder = folder
        self.binary = binary
        self.shards = shards
        self.nodes: list[Node] = []
        self.row_count = 0

    def node(self, **settings: object) -> Node:
        """A further member, which is not started yet."""
        node = self.enter_context(Node(self.folder / f"node{len(self.nodes)}", self.binary, num_shards=self.shards))
        self.nodes.append(node)
        node.settings |= {**SETTINGS, "seeds": f"127.0.0.1:{self.nodes[0].storage_port}", **settings}
        return node

    def linked_node(self, **settings: object) -> tuple[Node, Link]:
        """A further member that the others reach through a link."""
        node = self.node(**settings)
        link = self.enter_context(contextlib.closing(Link(node.storage_port)))
        node.settings["broadcast_address"] = f"127.0.0.1:{link.port}"
        return node, link

    @property
    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.process and node.process.poll() is None]

    def cql(self, statement: str) -> None:
        Connection(self.nodes[0].cql_port).query(statement)

    def replicate(self, verb: str, **factors: int) -> None:
        self.cql(f"{verb} KEYSPACE r WITH replication = { {'class': 'NetworkTopologyStrategy', **factors} }")

    def create_table(self) -> None:
        self.cql("CREATE TABLE IF NOT EXISTS r.t (k bigint PRIMARY KEY, v text)")

    def write_rows(self, rows: int, length: int) -> Path:
        """A CSV file with the next rows of random text."""
        generator = random.Random(self.row_count)
        path = self.folder / "rows.csv"
        with path.open("wb") as file:
            file.write(b"k,v\n")
            for key in range(self.row_count, self.row_count + rows):
                file.write(b"%d,%s\n" % (key, base64.b64encode(generator.randbytes(length * 3 // 4))))
        return path

    def load(self, rows: int, length: int, level: str = "LOCAL_ONE") -> None:
        """Imports further rows through the first node."""
        self.create_table()
        path = self.write_rows(rows, length)
        host = f"127.0.0.1:{self.nodes[0].cql_port}"
        output_of(self.binary, "import", "--host", host, "--fresh", "--consistency", level, "r.t", path)
        path.unlink()
        self.row_count += rows

    def wait_until_up(self) -> None:
        wait_for(lambda: all(node.admin("status").count("\nUN ") == len(self.running) for node in self.running), "all nodes")

    def settle(self) -> None:
        """Flushes, and waits for the compactions, for which the next operation would pay otherwise."""
        for node in self.running:
            node.admin("flush")
        for _ in range(2):
            time.sleep(0.3)
            wait_for(lambda: not any(metric(node, "compactions_(?:active|pending)") for node in self.running), "compactions", 3600)

    def bytes_read(self) -> int:
        return sum(file_calls(node, "rchar") for node in self.running)


def metric(node: Node, pattern: str) -> float:
    """The sum of the series whose names match."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics", timeout=60) as response:
        return sum(map(float, re.findall(rf"^tholos_{pattern}(?:{{.*}})? (\S+)", response.read().decode(), re.MULTILINE)))


def stored_bytes(node: Node) -> int:
    """The size of a node's SSTables of r.t, finished or not."""
    total = 0
    for path in node.data.glob("data/r/t-*/*.sst*"):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def file_calls(node: Node, field: str) -> int:
    """The bytes that the process has read (`rchar`) or written (`wchar`), cached or not."""
    return int(Path(f"/proc/{node.started.pid}/io").read_text().partition(f"{field}:")[2].split()[0])


def row_count(node: Node, level: int = ONE) -> int:
    return len(Connection(node.cql_port).numbers("SELECT k FROM r.t", level))
