# SPDX-License-Identifier: Apache-2.0
"""Nodes with interleaved shards answer as a lone node does, beside nodes with other rules, and across changes of their own."""

import random
import re

import pytest
from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.query import SimpleStatement
from cql_frames import OPTIONS, Connection, frame
from nodes import PATIENT, wait_for

SELECTS = [
    "SELECT * FROM k.t",
    "SELECT * FROM k.t LIMIT 7",
    "SELECT * FROM k.t PER PARTITION LIMIT 2",
    "SELECT DISTINCT p FROM k.t",
    "SELECT p, c, count(*), sum(v), min(v) FROM k.t",
    "SELECT p, count(*), max(v) FROM k.t GROUP BY p",
    "SELECT count(*) FROM k.t WHERE token(p) > -4000000000000000000 AND token(p) <= 5000000000000000000",
    "SELECT * FROM k.t WHERE v = 3",
    "SELECT * FROM k.t WHERE v = 77",
    "SELECT * FROM k.t WHERE c > 100 ALLOW FILTERING",
    "SELECT * FROM k.s",
    "SELECT * FROM k.by_c",
]
PIPELINES = [
    [{"$sort": {"_id": 1}}],
    [{"$match": {"v": 3}}, {"$sort": {"_id": 1}}],
    [{"$match": {"w": 3}}, {"$sort": {"_id": 1}}],
    [{"$group": {"_id": "$v", "n": {"$sum": 1}, "last": {"$max": "$_id"}}}, {"$sort": {"_id": 1}}],
]


def announced_bits(node):
    supported = Connection(node.cql_port).call(frame(OPTIONS))
    return int(re.search(rb"SCYLLA_SHARDING_IGNORE_MSB\0\x01\0.(\d+)", supported, re.DOTALL)[1])


def connect(node):
    return Cluster(["127.0.0.1"], port=node.cql_port, schema_metadata_enabled=False, protocol_version=4)


def load(node):
    chance = random.Random(1)
    with connect(node) as cluster:
        session = cluster.connect()
        session.default_timeout = 60
        session.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
        session.execute("CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c))")
        session.execute("CREATE TABLE k.s (p int, c int, s int STATIC, PRIMARY KEY (p, c))")
        session.execute("CREATE INDEX ON k.t (v)")
        rows = [(p, c, chance.randrange(10)) for p in range(200) for c in range(120 if p % 70 == 0 else 1)]
        execute_concurrent_with_args(session, session.prepare("INSERT INTO k.t (p, c, v) VALUES (?, ?, ?)"), rows, concurrency=32)
        execute_concurrent_with_args(
            session, session.prepare("INSERT INTO k.s (p, c, s) VALUES (?, ?, ?)"), rows[100:200], concurrency=1
        )
        node.admin("flush")
        for deletion in "p IN (1, 2, 3)", "p = 70 AND c > 9 AND c < 30", "p = 140 AND c = 5":
            session.execute(f"DELETE FROM k.t WHERE {deletion}")
        session.execute(
            "CREATE MATERIALIZED VIEW k.by_c AS SELECT * FROM k.t WHERE p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, p)"
        )
        wait_for(
            lambda: session.execute("SELECT count(*) FROM k.by_c").one() == session.execute("SELECT count(*) FROM k.t").one(),
            "the view",
        )
    with node.connect() as client:
        client.d.c.create_index("w")
        client.d.c.insert_many(
            {"_id": n, "v": n % 7, "w": n % 50, "text": "x" * (40_000 if n % 60 == 0 else 10)} for n in range(300)
        )


def answers(node):
    with connect(node) as cluster, node.connect() as client:
        session = cluster.connect(wait_for_all_pools=True)
        session.default_timeout = 60
        host = next(each for each in cluster.metadata.all_hosts() if each.endpoint.port == node.cql_port)
        level = ConsistencyLevel.ALL if len(cluster.metadata.all_hosts()) > 1 else ConsistencyLevel.ONE
        statements = [SimpleStatement(text, fetch_size=size, consistency_level=level) for text in SELECTS for size in (50, 5000)]
        found = [(each.query_string, list(session.execute(each, host=host))) for each in statements]
        return [
            *found,
            *((str(each), list(client.d.c.aggregate(each))) for each in PIPELINES),
            client.d.c.estimated_document_count(),
        ]


@pytest.fixture(scope="module")
def expected(node):
    load(node)
    return answers(node)


def test_a_growing_ring_of_mixed_rules_answers_as_a_lone_node(new_node, expected):
    settings = {"num_tokens": 4, "auto_repair": "disabled", "range_request_timeout": "60s"} | PATIENT
    nodes = [
        new_node(num_shards=4, **settings),
        new_node(num_shards=3, **settings),
        new_node(num_shards=8, ignored_token_bits=1, **settings),
    ]
    for each in nodes:
        each.settings["seeds"] = f"127.0.0.1:{nodes[0].storage_port}"
    load(nodes[0].start())
    assert answers(nodes[0]) == expected
    for count, each in enumerate(nodes[1:], 2):
        each.start()
        wait_for(lambda count=count: all(up.admin("status").count("\nUN ") == count for up in nodes[:count]), "the join", 180)
    assert [announced_bits(each) for each in nodes] == [10, 10, 1]
    assert answers(nodes[0]) == expected
    assert answers(nodes[2]) == expected
    assert "nothing differed" in nodes[1].admin("repair", "--full", "k")


def test_a_member_keeps_its_rule_and_adopts_another_with_a_restart(new_node, expected):
    node = new_node(num_shards=4, ignored_token_bits=1, **PATIENT)
    node.settings["seeds"] = f"127.0.0.1:{node.storage_port}"
    load(node.start())
    for setting, shards, bits in (None, 4, 1), (10, 4, 10), (None, 3, 10):
        assert node.terminate() == 0
        node.settings |= {"ignored_token_bits": setting, "num_shards": shards}
        assert announced_bits(node.start()) == bits
        if bits > 1:
            assert answers(node) == expected
            old = set(node.data.glob("data/k/*/*.sst"))
            node.admin("compact", "k")
            assert old and not old & set(node.data.glob("data/k/*/*.sst"))


def test_the_files_of_interleaved_shards_are_restored_whole_on_other_shards(new_node, expected, tmp_path):
    source, target = new_node(num_shards=4, **PATIENT), new_node(num_shards=3, **PATIENT)
    for each in source, target:
        each.settings["seeds"] = f"127.0.0.1:{each.storage_port}"
    load(source.start())
    source.admin("compact", "k")
    source.admin("backup", "--files", str(tmp_path / "saved"), "k", "d")
    target.start().admin("restore", str(tmp_path / "saved"))
    saved = {file.read_bytes() for file in (tmp_path / "saved").glob("*.sst")}
    assert len(saved & {file.read_bytes() for file in target.data.glob("data/k/s-*/*.sst")}) == 4
    assert answers(target) == expected


def test_doctor_says_when_interleaving_pays(new_node):
    nodes = [new_node(num_shards=8, ignored_token_bits=1, initial_token=0), new_node(num_shards=8, initial_token=2**61)]
    for each in nodes:
        each.settings |= {"seeds": f"127.0.0.1:{nodes[0].storage_port}", "num_tokens": 1, "auto_repair": "disabled"} | PATIENT
        each.start()
    wait_for(lambda: nodes[0].admin("status").count("\nUN ") == 2, "the join")
    cql = Connection(nodes[0].cql_port)
    cql.query("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    cql.query("CREATE TABLE k.t (p int PRIMARY KEY)")
    assert "busiest shard" not in nodes[1].admin("doctor")
    assert nodes[1].terminate() == 0
    nodes[1].settings["ignored_token_bits"] = 1
    nodes[1].start()
    wait_for(lambda: nodes[1].admin("status").count("\nUN ") == 2, "the restart")
    assert "The busiest shard owns 4.0 times the mean, and would own 1.0" in nodes[1].admin("doctor")


def test_a_lone_node_refuses_the_setting(new_node):
    node = new_node(ignored_token_bits=10).launch()
    assert node.started.wait(60) != 0
    assert "ignored_token_bits (10) is only for a node with seeds" in node.read_log()
