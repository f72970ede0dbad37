# SPDX-License-Identifier: Apache-2.0
"""Two nodes in a move with dual writes. A relay gives the source the habits of Cassandra."""

import contextlib
import re
import socket
import socketserver
import struct
import subprocess
import threading
import time

import pytest
from keyspace_move import TYPES, Move
from login_settings import KEYSPACE
from node import Node
from nodes import BINARY

REPAIR = ("--repair", "--ignore-write-times", "--save-keys", "keys")
LAST_RUN = (*REPAIR, "--keys", "keys", "--writes-stopped")


class Relay(socketserver.StreamRequestHandler):
    """Passes each request through the server's `ask`, and each reply through its `change`.

    It refuses version 5 of the protocol, whose frames have checksums.
    """

    disable_nagle_algorithm = True

    def handle(self):
        def frame(stream):
            header = stream.read(9)
            return header + stream.read(int.from_bytes(header[5:], "big"))

        with (
            contextlib.suppress(ConnectionError),
            socket.create_connection(self.server.node) as node,
            node.makefile("rb") as replies,
        ):
            while request := frame(self.rfile):
                if request[0] == 5:
                    self.wfile.write(error(request, 10, b"unsupported protocol version"))
                    return
                node.sendall(self.server.ask(request))
                # A client that knows the shard-aware port would connect to the node directly.
                self.wfile.write(self.server.change(request, frame(replies).replace(b"SCYLLA_", b"HIDDEN_")))


def error(request, code, text, details=b""):
    body = struct.pack(">IH", code, len(text)) + text + details
    return struct.pack(">BB2sBI", request[0] | 0x80, 0, request[2:4], 0, len(body)) + body


def read_failure(request):
    return error(request, 0x1300, b"READ_TOO_MANY_TOMBSTONES", struct.pack(">HiiiB", 6, 0, 1, 1, 0))


class DualWrites(Move):
    host = None

    def start(self, *options, path="k"):
        command = [BINARY, "import", "--host", self.host, "--from", f"cassandra://{self.address}/{path}", "--quiet", *options]
        command += [] if "--repair" in options else ["--verify"]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=self.folder)

    def run(self, *options, code=0):
        return "\n".join(self.verify(*options, code=code))

    def start_undo(self, file, *options):
        command = [BINARY, "import", "--host", self.host, "--undo", file, "--quiet", *options]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=self.folder)

    def undo(self, file, *options, code=0):
        with self.start_undo(file, *options) as process:
            output = process.communicate()[0]
        assert process.returncode == code, output
        return output

    def undo_files(self):
        return sorted(self.folder.glob("*.undo"))

    def keys(self):
        return sorted(re.findall(r"(?m)^0x.* # (.*)", (self.folder / "keys").read_text()))

    def rows(self, query):
        return [[tuple(row) for row in side.execute(query)] for side in (self.source, self.target)]

    def assert_equal(self, query):
        originals, copies = self.rows(query)
        assert originals and copies == originals

    @contextlib.contextmanager
    def relayed(self, change, side="address", ask=lambda request: request):
        direct = getattr(self, side)
        with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
            relay.node, relay.change, relay.ask = direct.split(":"), change, ask
            setattr(self, side, f"127.0.0.1:{relay.server_address[1]}")
            threading.Thread(target=relay.serve_forever, args=[0.05]).start()
            try:
                yield
            finally:
                relay.shutdown()
                setattr(self, side, direct)


@pytest.fixture(scope="module", name="sides")
def sides_fixture(node, tmp_path_factory):
    with Node(tmp_path_factory.mktemp("target")) as target, node.connect() as first, target.connect() as second:
        yield first.connect(), second.connect(), target.port


@pytest.fixture(name="move")
def move_fixture(node, sides, tmp_path):
    both = DualWrites(*sides[:2], node.port, tmp_path)
    both.host = f"127.0.0.1:{sides[2]}"
    both.both("DROP KEYSPACE IF EXISTS k", KEYSPACE.format("k"), "USE k", "CREATE TYPE point (x int, y int)")
    return both


COLUMNS = {f"v{index}": name for index, name in enumerate(TYPES)}
LIST, SET, MAP, POINT = list(COLUMNS)[-4:]


def random_write(generator):
    p, c, number = generator.randrange(12), generator.randrange(4), generator.randrange(4)
    row = f"WHERE p = {p} AND c = {c}"
    ttl = f"USING TTL {generator.choice([0, 0, 9000, 20000])}"
    values = {name: generator.choice([*TYPES[COLUMNS[name]], "null"]) for name in generator.sample(list(COLUMNS), 12)}
    insert = f"INSERT INTO t (p, c, {', '.join(values)}) VALUES ({p}, {c}, {', '.join(values.values())})"
    changes = [f"{LIST} = {LIST} + [{number}]", f"{LIST} = [{number}] + {LIST}", f"{LIST} = {LIST} - [{number}]"]
    changes += [f"{SET} = {SET} + {{'{number}'}}", f"{SET} = {SET} - {{'a'}}", f"{MAP}[{number}] = '{c}'", f"{POINT}.y = {number}"]
    scope = generator.choice([row, row, f"WHERE p = {p} AND c > {c}", f"WHERE p = {p}"])
    return generator.choice(
        [
            *[f"{insert} {ttl}", f"UPDATE t {ttl} SET {generator.choice(changes)} {row}"] * 3,
            *[f"UPDATE counts SET n = n + {number - 1} {row}", f"UPDATE counts SET s = s + 1 WHERE p = {p}"],
            f"{insert} IF NOT EXISTS {ttl}",
            f"UPDATE t SET v2 = {number}, {LIST} = [{number}] {row} IF v2 != 2",
            f"INSERT INTO t (p, c) VALUES ({p}, {c})",
            f"UPDATE t {ttl} SET s = s + [{number}] WHERE p = {p}",
            f"DELETE FROM {generator.choice(['t', 'counts'])} {scope}",
            f"DELETE FROM t {row} IF v2 = 2",
        ]
    )


def ago(seconds):
    return int((time.time() - seconds) * 1e6)


def fields(*values):
    """A tuple or a user type, as the protocol has it."""
    return b"".join(struct.pack(">i", len(value)) + value for value in values)


def collection(*values, width=1):
    return struct.pack(">i", len(values) // width) + fields(*values)
