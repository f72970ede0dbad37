# SPDX-License-Identifier: Apache-2.0
"""A node of an earlier release is kept out. A test server plays it, with the greeting of 0.7.0."""

import ctypes
import socket
import struct
import tarfile
from contextlib import ExitStack, suppress

import pytest
from nodes import ROOT, Node, wait_for

# The stored cluster is at level 8, and has this name and these addresses.
ARCHIVE = ROOT / "Tests/Releases/11b98ac1/held.tar.xz"
CLUSTER, PORT = b"Release", 17442
HELLO, WELCOME, REFUSAL = 2, 3, 4
LEVEL = 10

xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits_withSeed
xxh3.argtypes, xxh3.restype = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64], ctypes.c_uint64


def send(connection, kind, payload):
    connection.sendall(struct.pack(">IBQ", len(payload), kind, xxh3(payload, len(payload), kind)) + payload)


def receive(connection):
    """The kind and the payload of the next frame; None if the node has closed the connection."""
    connection.settimeout(60)
    if not (header := connection.recv(13)):
        return None
    length, kind, _ = struct.unpack(">IBQ", header)
    return kind, connection.recv(length)


def hello(host):
    """Of the first of one shard."""
    return b"THOLOS\1" + bytes([len(CLUSTER)]) + CLUSTER + b"\4" + socket.inet_aton(host) + struct.pack(">HII", PORT, 0, 1)


def greet():
    """The node's answer to the old node's hello."""
    with socket.create_connection(("127.0.0.1", PORT)) as connection:
        send(connection, HELLO, hello("127.0.0.2"))
        return receive(connection)


def welcome(server):
    """Lets the next connection in as the old node would. Returns the node's hello, and its next frame."""
    server.settimeout(60)
    with server.accept()[0] as connection:
        greeting = receive(connection)
        send(connection, WELCOME, struct.pack(">I", 256 << 20))
        return greeting, receive(connection)


def contents(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def binds(holder, address):
    with suppress(OSError):
        holder.bind(address)
        return True
    return False


@pytest.fixture
def old_node():
    """The socket of the second member, which does not listen yet. The third member stays down."""
    with ExitStack() as stack:
        turn, second, third = (stack.enter_context(socket.socket()) for _ in range(3))
        # The release checks take turns at the port in the same way.
        wait_for(lambda: binds(turn, ("127.0.0.1", PORT + 1)), "a turn at the port", seconds=600)
        for holder, host in [(second, "127.0.0.2"), (third, "127.0.0.3")]:
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind((host, PORT))
        yield second


@pytest.fixture
def node(tmp_path, old_node):
    """A seed with an empty folder, at the first member's address."""
    with Node(tmp_path / "held/node1", num_shards=1, cluster_name=CLUSTER.decode(), seeds="127.0.0.1", storage_port=PORT) as node:
        yield node


@pytest.fixture
def member(tmp_path, node):
    """The first member of the stored cluster."""
    with tarfile.open(ARCHIVE) as archive:
        entries = [entry for entry in archive if entry.name.startswith("held/node1/data")]
        archive.extractall(tmp_path, entries, **({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))
    return node


@pytest.mark.parametrize("hold", [None, 8])
def test_a_member_beside_a_running_old_node_exits_and_changes_nothing(member, old_node, hold):
    before = contents(member.data)
    old_node.listen()
    member.settings["feature_level"] = hold
    member.launch()
    assert welcome(old_node) == ((HELLO, hello("127.0.0.1") + bytes([LEVEL])), None)
    assert member.started.wait(timeout=60) == 1
    assert f"an earlier release runs at 127.0.0.2:{PORT}," in member.read_log()
    assert "stop all nodes" in member.read_log()
    assert contents(member.data) == before


def test_a_held_member_exits_and_changes_nothing(member):
    before = contents(member.data)
    member.settings["feature_level"] = 8
    assert member.launch().started.wait(timeout=60) == 1
    assert "no way back" in member.read_log()
    assert contents(member.data) == before


def test_an_old_node_that_the_probe_has_missed_gets_no_message(member, old_node):
    member.start()
    kind, reason = greet()
    assert (kind, b"too old for this cluster" in reason) == (REFUSAL, True)
    old_node.listen()
    assert welcome(old_node)[1] is None
    member.wait_for_output(f"Cannot connect to the node at 127.0.0.2:{PORT}: it runs Tholos 0.8.0 or older")


def test_a_greeting_without_a_level_is_taken_only_at_level_9(node):
    node.settings["feature_level"] = 9
    node.start()
    assert greet() == (WELCOME, struct.pack(">IB", 256 << 20, LEVEL))
    node.admin("raisefeaturelevel")
    assert greet()[0] == REFUSAL


def test_a_node_without_a_cluster_talks_to_an_old_one(node, old_node):
    old_node.listen()
    node.settings["seeds"] = "127.0.0.2"
    node.launch()
    assert welcome(old_node)[1] is not None
    assert greet()[0] == WELCOME
