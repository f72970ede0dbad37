# SPDX-License-Identifier: Apache-2.0
"""Oversized requests of both languages, and the data that they need, for `tools/checks/overload-test`.

They are sent as raw frames, so that no driver's checks, retries or decoding get in the way.
"""

import math
import os
import re
import socket
import struct
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from cql_frames import ERROR, HEADER, PREPARE, QUERY, frame, long_string, startup

MIB = 1 << 20
TIME_LIMIT_MS = 5000
Document = Mapping[str, object]


@dataclass
class Regex:
    pattern: str


def encode(document: Document) -> bytes:
    body = b"".join(element(name.encode() + b"\0", value) for name, value in document.items())
    return struct.pack("<i", len(body) + 5) + body + b"\0"


def element(name: bytes, value: object) -> bytes:
    if isinstance(value, int):
        return b"\x10" + name + struct.pack("<i", value) if abs(value) < 1 << 31 else b"\x12" + name + struct.pack("<q", value)
    if isinstance(value, float):
        return b"\x01" + name + struct.pack("<d", value)
    if isinstance(value, str):
        return b"\x02" + name + struct.pack("<i", len(value) + 1) + value.encode() + b"\0"
    if isinstance(value, Regex):
        return b"\x0b" + name + value.pattern.encode() + b"\0\0"
    if isinstance(value, Mapping):
        return b"\x03" + name + encode(value)
    assert isinstance(value, Iterable), value
    return b"\x04" + name + encode({str(index): each for index, each in enumerate(value)})


def command(document: Document) -> bytes:
    body = encode({**document, "$db": "load"})
    return struct.pack("<iiiiIB", 21 + len(body), 1, 0, 2013, 0, 0) + body


def statement(text: str, page_size: int = 0, opcode: int = QUERY) -> bytes:
    options = b"" if opcode == PREPARE else struct.pack(">HBi", 1, 4, page_size) if page_size else struct.pack(">HB", 1, 0)
    return frame(opcode, long_string(text) + options)


class Client:
    """One connection to either port."""

    def __init__(self, port: int, is_cql: bool) -> None:
        self.is_cql = is_cql
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.start = b""
        if is_cql:
            self.must(startup())

    def read(self, count: int) -> bytes:
        """Reads `count` bytes, and returns the first 4 KiB of them."""
        start = b""
        while count:
            data = self.socket.recv(min(count, 256 << 10))
            if not data:
                raise ConnectionError("the node closed a connection")
            start += data[: 4096 - len(start)]
            count -= len(data)
        return start

    def call(self, request: bytes) -> str:
        """Returns "ok" or the error's code. The reply begins with `start`."""
        self.socket.sendall(request)
        if self.is_cql:
            *_, opcode, size = HEADER.unpack(self.read(HEADER.size))
            self.start = self.read(size)
            return f"0x{self.start[2:4].hex()}" if opcode == ERROR else "ok"
        self.start = self.read(int.from_bytes(self.read(4), "little") - 4)
        code = re.search(b"\x10code\0(....)", self.start, re.DOTALL)
        return str(int.from_bytes(code[1], "little")) if code else "ok"

    def must(self, request: bytes) -> None:
        if self.call(request) != "ok":
            raise RuntimeError(self.start[:500].decode(errors="replace"))


def populate(documents: Client, cql: Client) -> None:
    def insert(name: str, batch: Iterable[Document]) -> None:
        documents.must(command({"insert": name, "documents": batch}))

    for name, key in [("numbers", {"v": 1}), ("arrays", {"a": 1}), ("postings", {"a": 1}), ("shapes", {"at": "2dsphere"})]:
        documents.must(command({"createIndexes": name, "indexes": [{"key": key, "name": "only"}]}))
    for start in range(0, 30_000, 1000):
        insert("numbers", ({"_id": i, "v": i, "k": i % 10, "n": 20_000} for i in range(start, start + 1000)))
    insert("cube", [{name: range(1000) for name in "abc"}])
    insert("arrays", [{"a": range(50_000, 0, -1), "b": range(20_000), "s": "a" * 200_000 + " b", "n": 2_000_000}])
    for _ in range(10):
        insert("pages", ({"s": os.urandom(50_000).hex()} for _ in range(20)))
    for i in range(20):
        insert("large", [{"_id": i, "s": "x" * (16 * MIB - 2000)}])
    cql.must(statement("CREATE TABLE load.texts (p int PRIMARY KEY, v text)"))
    cql.must(statement("CREATE TABLE load.wide (p int, c int, v text, PRIMARY KEY (p, c))"))
    for i in range(20):
        cql.must(statement(f"INSERT INTO load.texts (p, v) VALUES ({i}, '{'a' * 1_000_000}')"))
    text = os.urandom(50_000).hex()
    for i in range(2000):
        cql.must(statement(f"INSERT INTO load.wide (p, c, v) VALUES ({i % 50}, {i}, '{text}')"))


@dataclass
class Kind:
    """`request` gives the frame for a connection's number and round."""

    name: str
    request: Callable[[int, int], bytes]
    connections: int = 1
    is_cql: bool = False
    # The seconds between two requests of a connection.
    pause: float = 0.5


def fixed(name: str, document: Document, connections: int = 1, pause: float = 0.5) -> Kind:
    frame = command({**document, "maxTimeMS": TIME_LIMIT_MS})
    return Kind(name, lambda _, __: frame, connections, pause=pause)


def pipeline(collection: str, *stages: Document) -> Document:
    return {"aggregate": collection, "pipeline": stages, "cursor": {}}


def document_kinds() -> list[Kind]:
    cube = pipeline("cube", *({"$unwind": f"${name}"} for name in "abc"), {"$count": "n"})
    count = {"$count": "n"}
    slow = {"$size": {"$setUnion": [{"$range": [0, "$n"]}]}}
    join = {"$lookup": {"from": "numbers", "localField": "k", "foreignField": "k", "as": "j"}}
    window = {"a": {"$last": {"$range": [0, 100_000]}, "window": {"documents": [-1, 0]}}}
    picked = {"$map": {"input": {"$range": [0, 20_000]}, "in": {"$arrayElemAt": ["$b", "$$this"]}}}
    nested: object = 1
    for _ in range(12):
        nested = {"$let": {"vars": {"a": {"$range": [0, "$n"]}}, "in": nested}}
    corners = [(10 + i % 2 * 20, math.tau * i / 50_000) for i in [*range(50_000), 0]]
    star = {"type": "Polygon", "coordinates": [[[r * math.cos(a), r * math.sin(a)] for r, a in corners]]}

    def increment(number: int, _: int) -> bytes:
        return command({"update": "large", "updates": [{"q": {"_id": number}, "u": {"$inc": {"n": 1}}}]})

    return [
        fixed("three $unwind stages", cube),
        fixed("explain of them", {"explain": cube}),
        fixed("$lookup of many", pipeline("numbers", join, {"$unwind": "$j"}, count)),
        fixed("slow $project", pipeline("numbers", {"$project": {"r": slow}}, {"$group": {"_id": 0, "r": {"$sum": "$r"}}})),
        fixed("regular expression", {"count": "arrays", "query": {"s": Regex("[a-z]+b")}}),
        fixed("long $all", {"count": "arrays", "query": {"a": {"$all": range(1, 50_001)}}}),
        fixed("long $in on _id", {"count": "numbers", "query": {"_id": {"$in": range(500_000)}}}),
        fixed("long $in on an index", {"count": "numbers", "query": {"v": {"$in": range(500_000)}}}, connections=4),
        fixed("multikey range", {"count": "arrays", "query": {"a": {"$gte": 0}}}),
        fixed("$arrayElemAt in $map", pipeline("arrays", {"$project": {"n": {"$size": picked}}})),
        fixed("$unwind beside a field", pipeline("arrays", {"$unwind": "$b"}, count)),
        fixed("$substrBytes overflow", pipeline("cube", {"$project": {"r": {"$substrBytes": ["abc", 1, 2**63 - 1]}}})),
        fixed("nested $let", pipeline("arrays", {"$project": {"r": nested}})),
        fixed("window of arrays", pipeline("numbers", {"$setWindowFields": {"sortBy": {"_id": 1}, "output": window}}, count)),
        fixed("large polygon", {"insert": "shapes", "documents": [{"at": star}]}),
        fixed("long _id, many terms", {"insert": "postings", "documents": [{"_id": "x" * 20_000, "a": range(100_000)}]}),
        fixed("forgotten cursors", {"find": "pages"}, pause=0),
        Kind("updates of 16 MiB", increment, connections=20),
    ]


def cql_kinds() -> list[Kind]:
    like = statement(f"SELECT p FROM load.texts WHERE v LIKE '%{'a_' * 500}b%' ALLOW FILTERING USING TIMEOUT {TIME_LIMIT_MS}ms")
    values = ",".join(str(i % 10) for i in range(3000))

    def prepare(_: int, number: int) -> bytes:
        return statement(f"SELECT * FROM load.texts WHERE p IN ({number},{values})", opcode=9)

    return [
        Kind("LIKE", lambda _, __: like, is_cql=True),
        Kind("pages of wide rows", lambda _, __: statement("SELECT * FROM load.wide", 5000), connections=100, is_cql=True, pause=5),
        Kind("unpaged SELECT", lambda _, __: statement("SELECT * FROM load.wide"), is_cql=True),
        Kind("prepared literals", prepare, is_cql=True, pause=0),
    ]
