# SPDX-License-Identifier: Apache-2.0
"""Indexes change how a query runs, never what it returns.

THOLOS_THOROUGH=1 runs more seeds on more documents. THOLOS_FIRST_SEED=100 chooses others.
"""

import itertools
import os
import random
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

import pytest
from bson import Decimal128, Int64, ObjectId, encode
from cql_frames import Connection
from nodes import wait_for, without_times
from random_queries import NATURAL, Checker, Generator, Query
from seeds import seeds

IS_THOROUGH = "THOLOS_THOROUGH" in os.environ
SEEDS = seeds(1, thorough=30)
# Documents for each turn. Some choices of the planner need thousands.
THOROUGH_SIZES = [40, 40, 300, 40, 100, 1500]
PLANS = {"IXSCAN", "OR", "SORT_MERGE", "COUNT_SCAN", "DISTINCT_SCAN"}


def stages(plan):
    inputs = [plan["inputStage"]] if "inputStage" in plan else plan.get("inputStages", [])
    return [plan["stage"], *(name for each in inputs for name in stages(each))]


def ids(cursor):
    return [document["_id"] for document in cursor]


def write(collections, writes):
    results = [collection.bulk_write(writes) for collection in collections]
    assert len({(each.matched_count, each.modified_count, each.deleted_count) for each in results}) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_queries_return_the_same_with_and_without_indexes(db, node, seed):
    make = Generator(seed)
    models = make.index_models()
    # Queries hint only indexes without options, so others can be built late.
    late = [model for model in models if set(model.document) != {"key", "name"}][:2]
    db.indexed.create_indexes([model for model in models if model not in late])
    seen = set()
    for turn in range(5):
        # The first arrays arrive after plans have relied on their absence.
        make.has_arrays = turn >= 3
        write([db.plain, db.indexed], make.writes(THOROUGH_SIZES[seed % 6] if IS_THOROUGH else 40))
        if turn == 1 and late:
            db.indexed.create_indexes(late)
        if make.chance(0.6):
            node.admin("flush")
        if turn >= 2 and make.chance(0.25):
            node.admin("compact", db.name)
        checker = Checker(db.plain, db.indexed)
        assert {document["_id"]: encode(document) for document in db.indexed.find(hint=NATURAL)} == checker.stored
        for _ in range(60 if IS_THOROUGH else 24):
            query = make.query()
            checker.check(query)
            if not seen >= PLANS:
                seen.update(stages(checker.plan(query)))
    # Another seed may draw no index for some plan.
    assert seen >= (PLANS if seed < 2 else {"IXSCAN"})


@pytest.mark.parametrize("seed", SEEDS[::5])
def test_queries_return_the_same_on_many_shards_that_sleep_or_write(new_node, seed):
    make = Generator(seed)
    node = new_node(num_shards=8, block_cache_size="1MiB").start()
    with node.connect() as client, ThreadPoolExecutor(1) as pool:
        db = client.app
        db.indexed.create_indexes(make.index_models())
        write([db.plain, db.indexed], make.writes(80))
        node.admin("flush")
        write([db.plain, db.indexed], make.writes(40))
        checker = Checker(db.plain, db.indexed)
        queries = pool.submit(lambda: [checker.check(make.query()) for _ in range(200 if IS_THOROUGH else 30)])
        db.other.create_index("n")
        for n in itertools.takewhile(lambda _: not queries.done(), itertools.count()):
            db.other.insert_one({"n": n})
            assert [each["n"] for each in db.other.find().sort("n", -1).limit(3)] == list(range(n, -1, -1)[:3])
        queries.result()


@pytest.mark.parametrize("seed", SEEDS)
def test_postings_that_arrive_nearly_in_order_are_all_found(db, node, seed):
    chance = random.Random(seed)
    orders = [[("k", 1), ("n", 1)], [("k", 1), ("n", -1)], [("n", 1)]]
    for order in orders:
        db.c.create_index(order)
    db.c.insert_many({"_id": n, "k": chance.randrange(5), "n": n + chance.choice([0, 0, 0, -9, 40])} for n in range(900))
    # The first check reads the memtable's postings, and the second the file that has taken them over.
    for _ in range(2):
        for order in orders:
            for query in [{}, *({"k": k, "n": {"$gte": chance.randrange(900)}} for k in range(2))]:
                assert ids(db.c.find(query, sort=order, hint=order)) == ids(db.c.find(query, sort=order, hint=NATURAL))
        node.admin("flush")


@pytest.mark.parametrize("seed", SEEDS[::5])
@pytest.mark.parametrize(
    ("cache", "memory"), [("64MiB", "400KiB"), ("0MiB", "1MiB"), ("0MiB", "128KiB")], ids=["cached", "uncached", "spilled"]
)
def test_a_collection_in_file_order_equals_its_index(new_node, seed, cache, memory):
    chance = random.Random(seed)
    kinds = [int, lambda n: -n - 0.5, lambda n: 2**60 + n, lambda n: {"n": n}, lambda n: ObjectId(n.to_bytes(12, "big"))]
    kinds += [lambda n: f"{n:b}".replace("0", "\0"), lambda n: f"{n:40}", lambda n: n.to_bytes(3, "little")]
    node = new_node(block_cache_size=cache, document_stage_memory=memory).start()
    with node.connect() as client:
        items = client.app.items
        items.insert_many({"_id": chance.choice(kinds)(n), "n": n, "text": "x" * chance.randrange(60)} for n in range(7000))
        node.admin("flush")
        items.insert_one({"_id": "large", "": {"_id": 0}, "n": 2, "text": "x" * 70_000})
        items.delete_many({"n": {"$mod": [97, 0]}})
        # A limit keeps the query on the index.
        expected = list(items.find(limit=10_000))
        keys = items.find(hint="_id_").explain()["executionStats"]["totalKeysExamined"]
        assert (keys < len(expected) / 2) == (cache == "0MiB")
        assert (node.data / "spill").exists() or memory != "128KiB"
        assert list(items.aggregate([{"$match": {"n": {"$mod": [2, 0]}}}])) == [each for each in expected if each["n"] % 2 == 0]
        cursor = items.find(batch_size=500)
        first = list(itertools.islice(cursor, 4000))
        items.delete_one({"_id": expected.pop(4000)["_id"]})
        items.replace_one({"_id": expected[4001]["_id"]}, {})
        expected[4001] = {"_id": expected[4001]["_id"]}
        assert first + list(cursor) == expected


@pytest.mark.parametrize("seed", SEEDS[:: 5 if IS_THOROUGH else len(SEEDS)])
def test_queries_return_the_same_when_replicas_differ(db, cluster, seed):
    make = Generator(seed)
    stale, *others = make.random.sample(cluster, 3)

    def check(collection, count):
        checker = Checker(db.plain, collection)
        for query in [make.query() for _ in range(count)] + [Query("count", {}), Query("countDocuments", {})]:
            checker.check(query)

    with others[0].connect() as client:
        collection = client[db.name].indexed
        collection.create_indexes(make.index_models())
        write([db.plain, collection], make.writes(64))
        stale.admin("flush")
        check(collection, 0)
        try:
            for each in others:
                each.admin("disablehandoff")
            stale.kill()
            # The stale replica then knows of no array.
            make.has_arrays = seed % 2 == 0
            write([db.plain, collection], make.writes(32))
            others[1].admin("flush")
            check(collection, 5)
        finally:
            stale.start()
            for each in others:
                each.admin("enablehandoff")
        wait_for(lambda: all(each.admin("status").count("\nUN ") == 3 for each in cluster), "three nodes that are up")
        # A coordinator is always one of the replicas that it reads.
        with stale.connect() as second:
            check(second[db.name].indexed, 150 if IS_THOROUGH else 40)
        client.drop_database(db.name)


def test_queries_return_the_same_when_no_node_has_all_documents(db, cluster):
    make = Generator(SEEDS[0] + 1)
    replication = "{'class': 'SimpleStrategy', 'replication_factor': 2}"
    Connection(cluster[0].cql_port).query(f"CREATE KEYSPACE {db.name} WITH replication = {replication}")
    with cluster[0].connect() as client:
        collection = client[db.name].indexed
        collection.create_indexes(make.index_models())
        write([db.plain, collection], make.writes(100))
        checker = Checker(db.plain, collection)
        for _ in range(600 if IS_THOROUGH else 40):
            checker.check(make.query())
        client.drop_database(db.name)


def test_a_sort_with_a_limit_reads_only_its_documents(db):
    db.events.insert_many({"_id": number, "kind": number % 4, "time": number} for number in range(400))
    db.events.create_index([("kind", 1), ("time", 1)])
    cursor = db.events.find({"kind": 1, "time": {"$lt": 200}}).sort("time", -1).limit(3)
    explained = cursor.explain()
    assert "SORT" not in stages(explained["queryPlanner"]["winningPlan"])
    assert explained["executionStats"]["totalDocsExamined"] < 30
    assert ids(cursor) == [197, 193, 189]


def test_a_read_by_id_answers_as_the_general_path_does(db):
    ids = [1, 2**53 + 1, 2.5, float("nan"), "a", "", ObjectId(), b"\0", datetime(2020, 1, 1), Decimal128("7.0")]
    db.items.insert_many([{"_id": id, "n": n} for n, id in enumerate(ids)])
    db.items.delete_one({"_id": 2.5})
    found = 0
    for id in [*ids, 1.0, Int64(1), 7, float(2**53), "A", "$n"]:
        replies = [without_times(db.command("find", "items", filter={"_id": test}, limit=1)) for test in (id, {"$eq": id})]
        assert encode(replies[0]) == encode(replies[1]), id
        found += len(replies[0]["cursor"]["firstBatch"])
    assert found == 12
    assert db.items.find_one({"_id": 1, "n": 5}) is None
    assert db.command("find", "items", filter={"_id": 1}, batchSize=0)["cursor"]["firstBatch"] == []
