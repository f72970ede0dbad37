# SPDX-License-Identifier: Apache-2.0
"""Replicas count, skip, filter and aggregate by themselves, and give the answers of a lone node also where they differ."""

import contextlib
import random
import re
from collections import Counter
from functools import partial

from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.query import SimpleStatement
from nodes import output_of, wait_for
from pymongo import DeleteOne, InsertOne, UpdateOne

SIZE = 48
INDEX = [("part", 1), ("k", 1), ("n", 1)]
ORDER = [("k", 1), ("n", 1)]
# Replicas leave it to the coordinator.
COSTLY = {"$eq": [{"$size": {"$map": {"input": {"$range": [0, {"$add": ["$k", 600]}]}, "in": "$$this"}}}, 604]}
QUERIES = {
    "count": lambda c, part: c.count_documents({"part": part}),
    "count by keys": lambda c, part: c.count_documents({"part": part, "n": {"$gte": 500}}),
    "count by filter": lambda c, part: c.count_documents({"part": part, "tag": 1}),
    "skip": lambda c, part: list(c.find({"part": part}).sort(ORDER).skip(33).limit(5)),
    "filter": lambda c, part: list(c.find({"part": part, "tag": {"$ne": 1}}).sort(ORDER).limit(3)),
    "costly filter": lambda c, part: list(c.find({"part": part, "$expr": COSTLY}).sort(ORDER).limit(2)),
    "or": lambda c, part: list(c.find({"part": part, "$or": [{"k": 3}, {"n": {"$lt": 200}}]}).sort(ORDER).hint(INDEX)),
    "merge": lambda c, part: list(c.find({"part": part, "k": {"$in": [0, 1, 7]}}, batch_size=4).sort("n", -1).limit(30)),
    "merge with a skip": lambda c, part: list(c.find({"part": part, "k": {"$in": list(range(8))}}).sort("n").skip(33).limit(5)),
    "distinct": lambda c, part: c.distinct("k", {"part": part}),
    "distinct of another field": lambda c, part: c.distinct("tag", {"part": part, "n": {"$lt": 100}}),
    "first": lambda c, part: list(
        c.aggregate([{"$match": {"part": part}}, {"$sort": dict(ORDER)}, {"$group": {"_id": "$k", "first": {"$first": "$$ROOT"}}}])
    ),
    "ids": lambda c, part: list(c.find({"_id": {"$in": list(range(100 * part, 100 * part + 60))}})),
}


def fields(chance):
    return {"k": chance.randrange(6), "n": chance.random() * 1000, "tag": chance.randrange(3)}


def documents(chance, part):
    return [{"_id": 100 * part + number, "part": part, "text": "x" * 2000} | fields(chance) for number in range(SIZE)]


def changes(chance, stored):
    """As many inserts as deletes, so that the numbers of rows stay equal. The first documents of the index change most."""
    part, (first, second, third, *others) = stored[0]["part"], sorted(stored, key=lambda each: (each["k"], each["n"]))
    writes = [DeleteOne({"_id": first["_id"]}), InsertOne({"_id": 100 * part + SIZE, "part": part} | fields(chance) | {"k": 7})]
    writes.append(UpdateOne({"_id": second["_id"]}, {"$set": {"tag": int(second["tag"] != 1)}}))
    return writes + [UpdateOne({"_id": each["_id"]}, {"$set": fields(chance)}) for each in (third, chance.choice(others))]


def bytes_moved(nodes, action):
    """The bytes that the nodes send each other while `action` runs."""
    ports = " or ".join(f"{end} = :{node.storage_port}" for node in nodes for end in ("sport", "dport"))

    def total():
        return sum(map(int, re.findall(r"bytes_received:(\d+)", output_of("ss", "-tinH", ports))))

    before = total()
    action()
    return total() - before


def wait_until_up(nodes):
    wait_for(lambda: all(node.admin("status").count("\nUN ") == 3 for node in nodes), "three nodes that are up")


@contextlib.contextmanager
def without(node, cluster):
    """The node misses the writes in between, and gets no hints of them."""
    others = [each for each in cluster if each is not node]
    try:
        for each in others:
            each.admin("disablehandoff")
        node.kill()
        yield
    finally:
        node.start()
        for each in others:
            each.admin("enablehandoff")
        wait_until_up(cluster)


def test_index_scans_are_right_when_a_replica_is_stale_and_another_is_down(db, cluster):
    fresh, stale, down = cluster
    chance = random.Random(5)
    # A read repairs what it meets, so each query has documents of its own for each coordinator.
    parts = [documents(chance, part) for part in range(2 * len(QUERIES))]
    with fresh.connect() as client:
        both = [db.c, client[db.name].c]
        for collection in both:
            collection.create_index(INDEX)
            collection.insert_many([each for part in parts for each in part], ordered=False)
        with without(stale, cluster):
            writes = [write for part in parts for write in changes(chance, part)]
            for collection in both:
                collection.bulk_write(writes, ordered=False)
        with without(down, cluster), stale.connect() as second:
            for number, (name, query) in enumerate(QUERIES.items()):
                for part, coordinator in enumerate([client, second], 2 * number):
                    assert query(coordinator[db.name].c, part) == query(db.c, part), (name, part)
            assert list(second[db.name].c.find()) == list(db.c.find())
        client.drop_database(db.name)


def test_a_fold_notices_a_replica_that_has_the_same_keys_and_an_old_version(cluster):
    fresh, stale, _ = cluster
    with fresh.connect(w=3) as client:
        posts = client.stale_folds.posts
        posts.create_index("topic")
        posts.insert_many({"_id": n, "topic": n if n < 3 else int(n >= 100), "tag": "old"} for n in range(600))
        with without(stale, cluster), fresh.connect() as writer:
            writer.stale_folds.posts.update_many({"_id": {"$lt": 3}}, {"$set": {"tag": "new"}})
        with stale.connect() as second:
            shop = second.stale_folds
            assert shop.posts.distinct("tag", {"topic": 0}) == ["new", "old"]
            assert shop.posts.count_documents({"topic": 1, "tag": "old"}) == 500
            assert shop.posts.distinct("tag", {"$expr": {"$gt": ["$topic", {"$strLenBytes": "x"}]}}) == ["new"]
            # Those reads have repaired the replica.
            pipeline = [{"$match": {"topic": 1}}, {"$group": {"_id": None, "tag": {"$min": "$tag"}}}]
            wait_for(
                lambda: shop.command("aggregate", "posts", pipeline=pipeline, explain=True)["stages"][1].get("onShards"),
                "a group that runs on the replicas",
            )
            assert list(shop.posts.aggregate(pipeline)) == [{"_id": None, "tag": "new"}]
            assert shop.posts.count_documents({"topic": 1, "tag": "old"}) == 500
        client.drop_database("stale_folds")


def test_scans_of_many_pages_notice_the_few_documents_that_a_replica_has_missed(cluster):
    fresh, stale, _ = cluster
    ranks = {n: n * 37 % 50 for n in range(400)}
    with fresh.connect(w=3) as client:
        # A scan repairs what it meets, so each has its own collection.
        for name in ["sorted", "grouped"]:
            client.long_scans[name].insert_many({"_id": n, "rank": rank, "text": "x" * 12_000} for n, rank in ranks.items())
        ranks |= (missed := {0: 99, 50: 98, 7: -1})
        with without(stale, cluster), fresh.connect() as writer:
            for name in ["sorted", "grouped"]:
                writer.long_scans[name].bulk_write([UpdateOne({"_id": n}, {"$set": {"rank": rank}}) for n, rank in missed.items()])
        with stale.connect() as second:
            for _ in range(2):
                found = second.long_scans.sorted.find().sort("rank").limit(5)
                assert [each["_id"] for each in found] == sorted(ranks, key=ranks.get)[:5]
                groups = second.long_scans.grouped.aggregate([{"$group": {"_id": "$rank", "n": {"$sum": 1}}}])
                assert {each["_id"]: each["n"] for each in groups} == Counter(ranks.values())
        client.drop_database("long_scans")


def test_a_unique_value_is_found_through_a_replica_whose_claims_are_stale(cluster):
    fresh, stale, _ = cluster
    with fresh.connect(w=3) as client:
        users = client.stale_claims.users
        users.create_index("name", unique=True)
        users.insert_many({"_id": n, "name": name} for n, name in enumerate(["changed", "passed on", "deleted"]))
        with without(stale, cluster), fresh.connect() as writer:
            changes = [UpdateOne({"_id": 0}, {"$set": {"n": 1}}), UpdateOne({"_id": 1}, {"$set": {"name": "new"}})]
            writer.stale_claims.users.bulk_write([*changes, DeleteOne({"_id": 2}), InsertOne({"_id": 3, "name": "passed on"})])
        with stale.connect() as second:
            expected = {"changed": [{"_id": 0, "n": 1}], "passed on": [{"_id": 3}], "new": [{"_id": 1}], "deleted": []}
            assert {name: list(second.stale_claims.users.find({"name": name}, {"name": 0})) for name in expected} == expected
        client.drop_database("stale_claims")


def test_a_snapshot_finds_a_document_that_both_of_its_replicas_leave_out(cluster):
    """The stale coordinator never had the document, and the other replica has it with a later key."""
    fresh, stale, down = cluster
    with fresh.connect() as client:
        shop = client.stale_snapshot
        shop.c.create_index("k")
        shop.c.insert_one({"_id": 1, "k": 1})
        with without(stale, cluster):
            shop.c.insert_one({"_id": 2, "k": 1})
            time = shop.command("find", "c", readConcern={"level": "snapshot"})["cursor"]["atClusterTime"]
            shop.c.update_one({"_id": 2}, {"$set": {"k": 9}})
        with without(down, cluster), stale.connect() as second:
            reply = second[shop.name].command(
                "find", "c", filter={"k": 1}, readConcern={"level": "snapshot", "atClusterTime": time}
            )
            assert reply["cursor"]["firstBatch"] == [{"_id": 1, "k": 1}, {"_id": 2, "k": 1}]
        client.drop_database(shop.name)


def test_replicas_read_no_more_documents_than_a_lone_node(db, cluster):
    with cluster[0].connect(w=3) as client:
        both = [db.c, client[db.name].c]
        for collection in both:
            collection.create_index(INDEX)
            collection.insert_many([each | {"part": 0} for part in range(4) for each in documents(random.Random(part), part)])

        def examined(collection, command):
            explained = collection.database.command("explain", command, verbosity="executionStats")
            return explained["executionStats"]["totalDocsExamined"]

        def is_as_cheap(command):
            if examined(both[1], command) <= examined(both[0], command) + 10 < 60:
                return True
            # A slow replica may get a write twice, and reads such a document until its copies are merged.
            for node in cluster:
                node.admin("flush", db.name)
                node.admin("compact", db.name)
            return False

        for command in [
            {"count": "c", "query": {"part": 0}},
            {"count": "c", "query": {"part": 0, "n": {"$gte": 500}}},
            {"distinct": "c", "key": "k", "query": {"part": 0}},
            {"find": "c", "filter": {"part": 0}, "sort": dict(ORDER), "skip": 150, "limit": 5},
            {"find": "c", "filter": {"part": 0, "tag": 1}, "sort": dict(ORDER), "limit": 2},
        ]:
            wait_for(partial(is_as_cheap, command), f"replicas that read few documents for {command}")
        client.drop_database(db.name)


TABLE = "CREATE TABLE t (p int, c int, d int, n int, big bigint, x double, m decimal, note text, PRIMARY KEY (p, c, d))"
AGGREGATES = "count(*), count(n), sum(n), avg(n), sum(big), avg(big), sum(x), avg(m), min(note), max(m), max(c)"
CLAUSES = ["", "GROUP BY p", "GROUP BY p, c LIMIT 17", "WHERE p = 0", "WHERE p IN (0, 1) AND c > 0 GROUP BY p, c", "WHERE p = 99"]
SELECTS = [f"SELECT p, c, {AGGREGATES} FROM t {clause}" for clause in CLAUSES]


@contextlib.contextmanager
def keyspace(node, name, replicas):
    with Cluster(["127.0.0.1"], port=node.cql_port, schema_metadata_enabled=False) as driver, driver.connect() as session:
        session.default_timeout = 60
        replication = {"class": "SimpleStrategy", "replication_factor": replicas}
        session.execute(f"CREATE KEYSPACE {name} WITH replication = {replication}")
        session.set_keyspace(name)
        session.execute(TABLE)
        yield session
        session.execute(f"DROP KEYSPACE {name}")


def run(session, text, level=ConsistencyLevel.ALL):
    return list(session.execute(SimpleStatement(text, consistency_level=level, fetch_size=7)))


def fill(sessions):
    chance = random.Random(3)
    for p in range(8):
        values = [
            f"{p}, {row % 4}, {row}, {chance.choice(['null', 2**31 - 1, -5, row])}, {chance.randrange(2**63)}, "
            f"{chance.random() * 10 ** chance.randrange(15)}, {row}.{p}5, '{chance.randbytes(150).hex()}'"
            for row in range(400 if p == 0 else 40)
        ]
        for start in range(0, len(values), 40):
            inserts = [f"INSERT INTO t (p, c, d, n, big, x, m, note) VALUES ({row});" for row in values[start : start + 40]]
            for session in sessions:
                run(session, f"BEGIN UNLOGGED BATCH {' '.join(inserts)} APPLY BATCH")


def bytes_through_each(nodes, text):
    """The tokens are random, so any one node may be a replica of all partitions, and need no rows from the others."""
    total = 0
    for node in nodes:
        with Cluster(["127.0.0.1"], port=node.cql_port, schema_metadata_enabled=False) as driver, driver.connect() as session:
            session.default_timeout = 60
            total += bytes_moved(nodes, lambda session=session: run(session, text))
    return total


def test_cql_aggregates_stay_on_replicas(node, cluster):
    with keyspace(node, "folds", 1) as alone, keyspace(cluster[0], "folds", 2) as replicated:
        fill([alone, replicated])
        for text in SELECTS:
            assert run(replicated, text) == run(alone, text), text
        # Replicas do not compute functions, so the rows travel for this one.
        rows = bytes_through_each(cluster, "SELECT max(writetime(note)) FROM folds.t")
        folded = bytes_through_each(cluster, "SELECT count(note), sum(n) FROM folds.t")
        assert folded < rows / 3
        with without(cluster[2], cluster):
            for p in range(8):
                for text in [f"DELETE FROM t WHERE p = {p} AND c = 2", f"UPDATE t SET n = 77 WHERE p = {p} AND c = 3 AND d = 39"]:
                    run(alone, text)
                    run(replicated, text, ConsistencyLevel.ONE)
        for text in [SELECTS[3], SELECTS[1], SELECTS[0]]:
            assert run(replicated, text) == run(alone, text), text


def test_the_first_rows_of_named_partitions_cost_little_more_than_naming_them(cluster):
    with keyspace(cluster[0], "latest", 2) as session:
        noise, partitions = random.Random(1), tuple(range(20))
        for p in partitions:
            rows = [f"INSERT INTO t (p, c, d, note) VALUES ({p}, 0, {d}, '{noise.randbytes(2000).hex()}');" for d in range(20)]
            run(session, f"BEGIN UNLOGGED BATCH {' '.join(rows)} APPLY BATCH")
        limited, named = (
            f"SELECT * FROM latest.t WHERE p IN {partitions} {end}" for end in ("PER PARTITION LIMIT 1", "AND c = 0 AND d = 0")
        )
        assert run(session, limited) == run(session, named)
        assert bytes_through_each(cluster, limited) < 4 * bytes_through_each(cluster, named)
