# SPDX-License-Identifier: Apache-2.0
"""Requests neither fail nor wait for a timeout when a node joins, leaves, stops, dies or hangs; time limits end the other waits."""

import contextlib
import itertools
import random
import signal
import socket
import struct
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import bson
import pytest
from cassandra.cluster import Cluster
from nodes import Node, connect, wait_for
from pymongo import WriteConcern
from pymongo.errors import ExecutionTimeout, NotPrimaryError, WTimeoutError

# So long that a busy machine is not taken for a wait for a timeout.
TIMEOUTS = ["read_request_timeout", "range_request_timeout", "write_request_timeout", "cas_contention_timeout"]
SETTINGS = dict.fromkeys(TIMEOUTS, "60s") | {"shutdown_quiesce_timeout": "2m", "num_tokens": 4, "auto_repair": "disabled"}
PROMPT_SECONDS = 15
MORE_TO_COME, EXHAUST_ALLOWED = 2, 1 << 16


def wait_for_up(nodes):
    for node in nodes:
        wait_for(lambda node=node: node.admin("status").count("\nUN ") == len(nodes), "all nodes to be up", 120)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """Three nodes, with 30 documents in `shop.items`."""
    members = [Node(tmp_path_factory.mktemp("stalls"), num_shards=1, **SETTINGS) for _ in range(3)]
    try:
        for node in members:
            node.settings["seeds"] = f"127.0.0.1:{members[0].storage_port}"
        members[0].start()
        for node in members[1:]:
            node.launch()
        for node in members[1:]:
            node.wait_until_ready()
        wait_for_up(members)
        with members[0].connect() as client:
            client.shop.items.create_index("k")
            client.shop.items.insert_many({"_id": key, "k": key} for key in range(30))
        yield members
    finally:
        for node in members:
            node.kill()


@contextlib.contextmanager
def prompt():
    start = time.monotonic()
    yield
    assert time.monotonic() - start < PROMPT_SECONDS


@contextlib.contextmanager
def frozen(*nodes):
    for node in nodes:
        node.freeze()
    try:
        yield
    finally:
        for node in nodes:
            node.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def repeating(*requests):
    """Repeats each request in a thread of its own. All must succeed promptly, before, during and after the block."""
    stop, counts = threading.Event(), [0] * len(requests)

    def repeat(index):
        while not stop.wait(0.005):
            with prompt():
                requests[index]()
            counts[index] += 1

    def wait_for_more():
        wanted = [count + 2 for count in counts]
        wait_for(lambda: any(thread.done() for thread in threads) or all(map(int.__ge__, counts, wanted)), "requests")

    with ThreadPoolExecutor(len(requests)) as pool:
        threads = [pool.submit(repeat, index) for index in range(len(requests))]
        try:
            wait_for_more()
            yield
            wait_for_more()
        finally:
            stop.set()
    for thread in threads:
        thread.result()


def readiness(node):
    try:
        return urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/ready", timeout=60).status
    except urllib.error.HTTPError as error:
        return error.code


def count_slow_queries(items):
    """Of 20 index reads and 20 aggregates. A wait for a replica that others could replace ends after a second."""
    queries = [lambda: items.find_one({"k": 7})["_id"] == 7, lambda: items.count_documents({"x": None}) == 30]
    slow = 0
    for query in queries * 20:
        start = time.monotonic()
        assert query()
        slow += time.monotonic() - start >= 1
    return slow


def test_wtimeout_ends_the_wait_for_the_write_concern_once(nodes):
    with nodes[0].connect(retryWrites=False) as client:
        client.shop.concerns.insert_many({"_id": key} for key in range(3))
        patient = client.shop.concerns.with_options(write_concern=WriteConcern(w=3))
        limited = client.shop.concerns.with_options(write_concern=WriteConcern(w=3, wtimeout=1000))
        with frozen(nodes[2]):
            with prompt(), pytest.raises(WTimeoutError) as raised:
                limited.update_many({}, {"$set": {"n": 1}})
            assert (raised.value.code, raised.value.details["errInfo"]) == (64, {"wtimeout": True})
            command = {"insert": "concerns", "documents": [{"n": 1}], "writeConcern": {"w": 3}, "maxTimeMS": 3000}
            with prompt():
                assert client.shop.command(command)["writeConcernError"]["code"] == 50
            assert client.shop.concerns.count_documents({"n": 1}) == 4
        wait_for_up(nodes)
        assert patient.insert_one({}).acknowledged


def test_max_time_ends_every_wait_for_replicas(nodes):
    requests = [
        {"find": "items", "filter": {"_id": 1}},
        {"find": "items", "filter": {"_id": 1}, "readConcern": {"level": "linearizable"}},
        {"find": "items", "filter": {"k": 1}},
        {"find": "items"},
        {"count": "items", "query": {"x": None}},
        {"findAndModify": "items", "query": {"_id": 1}, "update": {"$inc": {"n": 1}}},
        {"update": "items", "updates": [{"q": {"_id": 1}, "u": {"$inc": {"n": 1}}}]},
    ]
    with nodes[0].connect() as client, frozen(*nodes[1:]):
        for request in requests:
            with prompt(), pytest.raises(ExecutionTimeout):
                client.shop.command(request | {"maxTimeMS": 200})
    wait_for_up(nodes)


def test_max_time_in_an_ordered_batch_is_not_reported_as_a_lock(nodes):
    update = {"q": {}, "u": {"$inc": {"n": 1}}, "multi": True}
    with nodes[0].connect() as client:
        client.watched.items.insert_many([{"_id": n} for n in range(40)])
        client.watched.items.watch().close()
        for limit in range(5, 150, 5):
            with contextlib.suppress(ExecutionTimeout):
                client.watched.command("update", "items", updates=[update], maxTimeMS=limit)
        client.drop_database("watched")


def test_queries_avoid_a_frozen_or_killed_replica(nodes):
    with nodes[0].connect() as client:
        with frozen(nodes[1]):
            assert count_slow_queries(client.shop.items) <= 3
        nodes[2].kill()
        try:
            assert count_slow_queries(client.shop.items) <= 3
            with prompt(), pytest.raises(WTimeoutError):
                client.shop.items.with_options(write_concern=WriteConcern(w=3)).update_one({"_id": 2}, {"$inc": {"n": 1}})
        finally:
            nodes[2].start()
    wait_for_up(nodes)


def test_a_slow_index_build_and_its_queries_do_not_wait_for_a_frozen_replica(nodes):
    noise = random.Random(1)
    with nodes[0].connect() as client:
        photos = client.shop.get_collection("photos", write_concern=WriteConcern(w=3))
        photos.insert_many({"k": key, "data": noise.randbytes(100_000)} for key in range(50))
        nodes[1].admin("flush")
        nodes[1].admin("setcompactionthroughput", "1")
        with frozen(nodes[2]), ThreadPoolExecutor(1) as pool:
            build = pool.submit(client.shop.photos.create_index, "k", maxTimeMS=PROMPT_SECONDS * 2000)
            while not build.done():
                assert client.shop.photos.find_one({"k": 7}, max_time_ms=PROMPT_SECONDS * 1000)["k"] == 7
            build.result()
            assert client.shop.photos.count_documents({"k": 7}, hint="k_1") == 1
        nodes[1].admin("setcompactionthroughput", "0")
        wait_for_up(nodes)
        photos.drop()


def test_hello_streams_replies_if_the_client_allows_it(nodes):
    with nodes[0].connect() as client:
        version = client.admin.command("hello")["topologyVersion"]
    body = bson.encode({"hello": 1, "topologyVersion": version, "maxAwaitTimeMS": 100, "$db": "admin"})
    with socket.create_connection(("127.0.0.1", nodes[0].port), timeout=60) as connection, connection.makefile("rb") as replies:
        start, previous = time.monotonic(), 77
        connection.sendall(struct.pack("<iiiiIB", 21 + len(body), previous, 0, 2013, EXHAUST_ALLOWED, 0) + body)
        for _ in range(3):
            length, number, response_to, _, flags, _ = struct.unpack("<iiiiIB", replies.read(21))
            assert (response_to, flags) == (previous, MORE_TO_COME)
            assert bson.decode(replies.read(length - 21))["topologyVersion"] == version
            previous = number
        assert time.monotonic() - start >= 0.3


def test_a_stopping_node_waits_for_cursors_and_then_for_drivers(nodes):
    node = nodes[1]
    # A polling driver does not hear of the stop before its next heartbeat.
    with node.connect(serverMonitoringMode="poll", heartbeatFrequencyMS=600_000, serverSelectionTimeoutMS=2000) as client:
        cursor = client.shop.items.find(batch_size=2)
        next(cursor)
        # Half a second after its first heartbeat the driver may send a second one, and nothing tells whether it will.
        time.sleep(1.5)
        node.process.terminate()
        wait_for(lambda: readiness(node) == 503, "/ready to fail")
        assert client.admin.command("hello")["ok"] == 1
        assert len(list(cursor)) == 29
        assert client.shop.items.update_many({}, {"$set": {"seen": True}}).matched_count == 30
        with pytest.raises(NotPrimaryError) as raised:
            wait_for(lambda: not client.admin.command("hello"), "hello to fail")
        assert raised.value.details["code"] == 91
        with prompt():
            assert node.process.wait(60) == 0
    node.start()
    wait_for_up(nodes)


def test_a_stopping_node_lets_an_open_transaction_commit(nodes):
    node = nodes[1]
    with node.connect(serverSelectionTimeoutMS=2000) as client, client.start_session() as session:
        client.bank.accounts.insert_many([{"_id": "a"}, {"_id": "b"}])
        with session.start_transaction():
            client.bank.accounts.update_one({"_id": "a"}, {"$set": {"paid": True}}, session=session)
            node.process.terminate()
            wait_for(lambda: readiness(node) == 503, "/ready to fail")
            # Without the transaction, the node would have sent its driver away by now.
            time.sleep(1.5)
            client.bank.accounts.update_one({"_id": "b"}, {"$set": {"paid": True}}, session=session)
        with prompt():
            assert node.process.wait(60) == 0
    node.start()
    wait_for_up(nodes)
    with node.connect() as client:
        assert client.bank.accounts.count_documents({"paid": True}) == 2


def test_transactions_and_streams_leave_a_stopping_node_without_a_stall(nodes):
    with connect(nodes[:2], localThresholdMS=10_000) as client:
        accounts = client.bank.transfers
        accounts.insert_many({"_id": key} for key in range(4))

        def transfer(keys):
            with client.start_session() as session:
                session.with_transaction(
                    lambda _: [accounts.update_one({"_id": k}, {"$inc": {"n": 1}}, session=session) for k in keys]
                )

        streams = [accounts.watch(max_await_time_ms=10) for _ in range(4)]
        with repeating(lambda: transfer([0, 1]), lambda: transfer([2, 3]), *(stream.try_next for stream in streams)), prompt():
            assert nodes[1].terminate() == 0
    nodes[1].start()
    wait_for_up(nodes)


def test_the_wait_for_clients_has_a_limit(nodes):
    node = nodes[2]
    node.settings["shutdown_quiesce_timeout"] = "1s"
    with prompt():
        assert node.terminate() == 0
    node.start()
    with node.connect(serverMonitoringMode="poll", heartbeatFrequencyMS=600_000, serverSelectionTimeoutMS=2000) as client:
        cursor = client.shop.items.find(batch_size=2)
        next(cursor)
        with prompt():
            assert node.terminate() == 0
        node.settings["shutdown_quiesce_timeout"] = "2m"
        node.start()
    wait_for_up(nodes)


def test_no_request_fails_or_stalls_while_nodes_stop_join_and_leave(nodes, new_node):
    fourth = new_node(num_shards=1, seeds=nodes[0].settings["seeds"], **SETTINGS)
    keys = itertools.count()
    with (
        connect([*nodes, fourth], localThresholdMS=10_000, heartbeatFrequencyMS=1000) as client,
        Cluster([("127.0.0.1", node.cql_port) for node in nodes]) as driver,
    ):
        session, items = driver.connect(), client.shop.items
        session.default_timeout = 60
        session.execute("CREATE TABLE shop.keys (id int PRIMARY KEY)")

        def read_cursor():
            assert len(list(items.find(batch_size=10))) == 30

        def insert_if_absent():
            assert session.execute("INSERT INTO shop.keys (id) VALUES (%s) IF NOT EXISTS", [next(keys)]).was_applied

        updates = [lambda key=key: items.update_one({"_id": key}, {"$inc": {"n": 1}}) for key in range(3)]
        with repeating(*updates, read_cursor, insert_if_absent, lambda: items.update_many({"k": {"$gt": 27}}, {"$inc": {"n": 1}})):
            with prompt():
                assert nodes[1].terminate() == 0
            nodes[1].start()
            fourth.start()
            wait_for(lambda: ("127.0.0.1", fourth.port) in client.nodes, "the driver to use the new node")
            fourth.admin("decommission")
