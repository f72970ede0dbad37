# SPDX-License-Identifier: Apache-2.0
"""Two healthy nodes of three serve every request of an application, while the third hangs, is dead, or dies as a replacement."""

import os
import re
import signal
import threading
import time
from contextlib import contextmanager, suppress
from functools import partial

import pytest
from cassandra.cluster import Cluster
from cassandra.protocol import ConfigurationException
from nodes import Node, connect, wait_for
from pymongo.errors import DuplicateKeyError, OperationFailure, PyMongoError
from pymongo.read_concern import ReadConcern

# Gossip takes 20 s to mark a node down, and a busy machine must not be taken for such a wait.
PROMPT_SECONDS = 10
TIMEOUTS = ["read_request_timeout", "write_request_timeout", "cas_contention_timeout"]
SETTINGS = dict.fromkeys(TIMEOUTS, "20s") | {"num_shards": 1, "num_tokens": 4, "auto_repair": "disabled"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    members = [Node(tmp_path_factory.mktemp("down"), **SETTINGS) for _ in range(3)]
    try:
        for node in members:
            node.settings["seeds"] = f"127.0.0.1:{members[0].storage_port}"
            node.start()
        for node in members:
            wait_for(lambda node=node: node.admin("status").count("\nUN ") == 3, "three nodes that are up", 120)
        yield members
    finally:
        for node in members:
            node.kill()


@contextmanager
def coordinated_by(node):
    """Gives a function that runs CQL through this node."""
    options = {"connect_timeout": 30, "control_connection_timeout": 30, "max_schema_agreement_wait": 0}
    with Cluster(["127.0.0.1"], port=node.cql_port, schema_metadata_enabled=False, **options) as driver:
        session = driver.connect(wait_for_all_pools=True)
        [own] = (host for host in driver.metadata.all_hosts() if host.endpoint.port == node.cql_port)
        yield partial(session.execute, host=own, timeout=60)


def increment(collection, key):
    with collection.database.client.start_session() as session:
        session.with_transaction(lambda s: collection.update_one({"_id": key}, {"$inc": {"n": 1}}, session=s))


def fill(client, prefix):
    for name in ("indexed", "transaction", "stream", "snapshot"):
        client[prefix + name].c.insert_many({"_id": key, "a": key, "b": 0} for key in range(10))


def first_uses(client, prefix):
    """Requests that settle the writes of a collection."""
    indexed = client[prefix + "indexed"]
    snapshot = client[prefix + "snapshot"].get_collection("c", read_concern=ReadConcern("snapshot"))
    requests = {
        "unique index": lambda: indexed.c.create_index("a", unique=True),
        "unique index of an empty collection": lambda: indexed.create_collection("empty").create_index("a", unique=True),
        "transaction": lambda: increment(client[prefix + "transaction"].c, 0),
        "stream": lambda: client[prefix + "stream"].c.watch().close(),
        "snapshot": snapshot.find_one,
        "convertToCapped": lambda: client[prefix + "stream"].command("convertToCapped", "c", size=4096),
        "drop": indexed.empty.drop,
    }
    for name, request in requests.items():
        start = time.monotonic()
        request()
        assert time.monotonic() - start < PROMPT_SECONDS, name
    with pytest.raises(DuplicateKeyError):
        indexed.c.insert_one({"a": 3})
    with pytest.raises(OperationFailure, match="E11000"):
        indexed.c.create_index("b", unique=True)
    assert client[prefix + "transaction"].c.find_one({"_id": 0})["n"] == 1


def test_a_node_that_hangs_in_its_commits_stalls_nothing(nodes):
    stop = threading.Event()
    with connect(nodes[:2]) as healthy, nodes[2].connect(socketTimeoutMS=3000, retryWrites=False) as other:
        fill(healthy, "hung_")
        healthy.shop.c.insert_many({"_id": key} for key in range(5))
        increment(healthy.shop.c, 0)

        def repeat(key):
            while not stop.is_set():
                try:
                    with other.start_session() as session, session.start_transaction():
                        other.shop.c.update_one({"_id": key}, {"$inc": {"n": 1}}, session=session)
                except PyMongoError:
                    time.sleep(0.1)

        threads = [threading.Thread(target=repeat, args=[key]) for key in range(1, 5)]
        for thread in threads:
            thread.start()
        try:
            wait_for(lambda: healthy.shop.c.count_documents({"n": {"$gt": 1}}) == 4, "commits through the third node")
            nodes[2].freeze()
            stop.set()
            start = time.monotonic()
            for key in range(5):
                increment(healthy.shop.c, key)
            assert time.monotonic() - start < PROMPT_SECONDS
            first_uses(healthy, "hung_")
        finally:
            stop.set()
            nodes[2].started.send_signal(signal.SIGCONT)
            for thread in threads:
                thread.join()


@pytest.mark.parametrize(("table", "option"), [("followed", "cdc = true"), ("strict", "transactional_mode = 'full'")])
def test_no_node_misses_that_a_table_becomes_tracked(nodes, table, option):
    """It would acknowledge writes that have no events, and that no transaction notices."""
    with coordinated_by(nodes[0]) as run:
        run("CREATE KEYSPACE IF NOT EXISTS tracked WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
        run(f"CREATE TABLE tracked.{table} (id int PRIMARY KEY)")
        run(f"CREATE TABLE tracked.new_{table} (id int PRIMARY KEY) WITH {option}")
        alter = f"ALTER TABLE tracked.{table} WITH {option}"
        nodes[2].freeze()
        try:
            with pytest.raises(ConfigurationException, match=f"a node does not answer .127.0.0.1:{nodes[2].storage_port}"):
                run(alter)
            # Replicas refuse the outdated writes of a table that is tracked already.
            run(f"ALTER TABLE tracked.new_{table} WITH cdc = true AND transactional_mode = 'full'")
        finally:
            nodes[2].started.send_signal(signal.SIGCONT)

        def is_altered():
            with suppress(ConfigurationException):
                return run(alter) is not None

        wait_for(is_altered, "the node to answer")


def test_a_dead_node_and_its_dead_replacement_stop_nothing(nodes, new_node):
    with connect(nodes[:2]) as client:
        fill(client, "dead_")
        fill(client, "replaced_")
        client.files.c.insert_many({"b": os.urandom(100_000)} for _ in range(100))
        nodes[2].kill()
        first_uses(client, "dead_")

        wait_for(lambda: all("\nDN " in node.admin("status") for node in nodes[:2]), "the node to be marked down", 120)
        address = f"127.0.0.1:{nodes[2].storage_port}"
        seeds = nodes[0].settings["seeds"]
        replacement = new_node(seeds=seeds, replace_address_first_boot=address, stream_throughput=1, **SETTINGS).launch()
        wait_for(lambda: re.search(r"\nUJ .* 4 ", nodes[0].admin("status")), "the replacement to stream", 120)
        replacement.kill()
        first_uses(client, "replaced_")
        assert "J " in nodes[0].admin("status")


def test_a_restarted_node_warns_that_a_dead_one_may_not_track_a_table(nodes):
    """It cannot tell whether the table became tracked before the other died."""
    nodes[2].kill()
    with coordinated_by(nodes[0]) as run:
        run("CREATE KEYSPACE unsure WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
        run("CREATE TABLE unsure.t (id int PRIMARY KEY) WITH cdc = true")
    nodes[1].kill()
    nodes[1].start()
    with coordinated_by(nodes[1]) as run:
        assert "may bypass" in str(run("ALTER TABLE unsure.t WITH cdc = true").response_future.warnings)
