# SPDX-License-Identifier: Apache-2.0
"""A search with a selective condition reads only that condition's rows, and its answer does not depend on where it starts."""

import random
import urllib.request

import pytest
from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.query import BatchStatement, BatchType, SimpleStatement
from nodes import wait_for

COUNT = 1500
QUERY = [0.5, 0.5]
WORDS = ["tea", "coffee", "milk", "sugar", "lemon", "mint"]


def blocks_read(node, action):
    """The blocks that a repeated action reads."""

    def total():
        with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics") as answer:
            lines = answer.read().decode().splitlines()
        names = ("tholos_block_cache_hits_total", "tholos_block_cache_misses_total")
        return sum(float(line.split()[-1]) for line in lines if line.startswith(names))

    action()
    counts = []
    # Work in the background only adds to a count.
    for _ in range(3):
        before = total()
        action()
        counts.append(total() - before)
    return min(counts)


def owned_by(tenant):
    return {"tenant": tenant, "copy": tenant, "raw": {"0": tenant}}


def fill_collection(client, count):
    """`tenant` has an ordinary index, and `copy` has the same values without one. So has `raw.0`, which gets no postings at all."""
    draw, collection = random.Random(1), client.search_plans.chunks
    collection.drop()
    collection.create_index("tenant")
    fields = [{"type": "vector", "path": "v", "numDimensions": 2, "similarity": "euclidean"}]
    fields += [{"type": "filter", "path": path} for path in ("tenant", "copy", "raw.0", "_id")]
    collection.create_search_index({"name": "default", "type": "vectorSearch", "definition": {"fields": fields}})
    tenants = [i % 100 for i in range(count)]
    vectors = [[draw.randrange(64) / 64, draw.randrange(64) / 64] if i % 9 else "none" for i in range(count)]
    collection.insert_many({"_id": i, "v": vectors[i], "text": "x" * 400} | owned_by(tenants[i]) for i in range(count))
    wait_for(lambda: collection.list_search_indexes().next()["status"] == "READY", "the index")
    return collection


def nearest(collection, conditions, limit=10, **options):
    stage = {"index": "default", "path": "v", "queryVector": QUERY, "limit": limit, "filter": conditions}
    score = {"$addFields": {"score": {"$meta": "vectorSearchScore"}}}
    return list(collection.aggregate([{"$vectorSearch": stage | (options or {"numCandidates": 10 * limit})}, score]))


def test_a_tenants_vector_search_reads_only_its_documents(node, client):
    collection = fill_collection(client, COUNT)
    node.admin("flush", "search_plans")
    unindexed = blocks_read(node, lambda: nearest(collection, {"raw.0": 7}))
    ids = list(range(7, COUNT, 100))
    for conditions in [{"tenant": 7}, {"copy": 7}, {"_id": {"$in": ids}}]:
        assert nearest(collection, conditions) == nearest(collection, {"raw.0": 7})
        indexed = {"tenant": 7} if "copy" in conditions else conditions
        found = blocks_read(node, lambda indexed=indexed: list(collection.find(indexed)))
        assert 0 < blocks_read(node, lambda conditions=conditions: nearest(collection, conditions)) <= 2 * found + 8 < unindexed / 2
    # A filter that most documents meet leaves the search to the ranking.
    for path in "tenant", "copy":
        assert blocks_read(node, lambda path=path: nearest(collection, {path: {"$gt": 7}})) < unindexed / 2


def test_the_postings_of_a_filter_field_are_hidden_and_refuse_no_document(node, client):
    collection = fill_collection(client, 300)
    assert list(collection.index_information()) == ["_id_", "tenant_1"]
    assert "IXSCAN" not in str(collection.find({"copy": 7}).explain()["queryPlanner"])
    before = [each["_id"] for each in nearest(collection, {"copy": 7})]
    collection.insert_one({"_id": "huge", "v": QUERY, "copy": list(range(20_000))})
    assert [each["_id"] for each in nearest(collection, {"copy": 7})] == ["huge", *before]
    node.admin("flush", "search_plans")
    # A change of the indexes makes the node forget what it has learned of them.
    collection.drop_indexes()
    assert [each["_id"] for each in nearest(collection, {"copy": 7})] == ["huge", *before]
    assert collection.database.validate_collection(collection)["valid"]


def test_an_index_changes_no_answer_of_a_vector_search(any_node):
    with any_node.connect() as client:
        collection = fill_collection(client, 300)
        collection.update_many({"_id": {"$in": [1, 102]}}, {"$set": owned_by([3, 4])})
        collection.delete_one({"_id": 203})
        for test in [3, 1000, {"$in": [3, 4, 5]}, {"$gte": 90}, {"$gt": 2}]:
            for limit, options in [(2, {}), (20, {}), (5, {"exact": True})]:
                expected = nearest(collection, {"raw.0": test}, limit, **options)
                assert nearest(collection, {"copy": test}, limit, **options) == expected
                assert nearest(collection, {"tenant": test}, limit, **options) == expected
                assert bool(expected) == (test != 1000)
        both = nearest(collection, {"tenant": {"$in": [3, 4]}, "copy": 4})
        assert sorted(each["_id"] for each in both) == [1, 4, 102, 104, 204]
        client.drop_database("search_plans")


@pytest.fixture
def messages():
    """Fills two tables on a node. `author` has an index, and `copy` has the same values without one."""
    drivers = []

    def fill(node, count, replicas=1):
        drivers.append(Cluster(["127.0.0.1"], port=node.cql_port))
        session = drivers[-1].connect()
        session.default_timeout = 60
        name = f"plans_{count}"
        replication = f"{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
        session.execute(f"CREATE KEYSPACE {name} WITH replication = {replication}")
        session.set_keyspace(name)
        for table, key in [("wide", "room, at"), ("flat", "(room, at)")][: 1 if count == COUNT else 2]:
            session.execute(f"CREATE TABLE {table} (room int, at int, author int, copy int, body text, PRIMARY KEY ({key}))")
            session.execute(f"CREATE CUSTOM INDEX ON {table} (body) USING 'fulltext_index'")
            session.execute(f"CREATE INDEX ON {table} (author) USING 'sai'")
            insert = session.prepare(f"INSERT INTO {table} (room, at, author, copy, body) VALUES (?, ?, ?, ?, ?)")
            draw = random.Random(1)
            for first in range(0, count, 50):
                batch = BatchStatement(BatchType.UNLOGGED, consistency_level=ConsistencyLevel.ALL)
                for at in range(first, first + 50):
                    body = " ".join(draw.choices(WORDS, k=draw.randint(1, 9)))
                    batch.add(insert, (first // 50 % 2, at, at % 100, at % 100, body))
                session.execute(batch)
        return session

    yield fill
    for driver in drivers:
        driver.shutdown()


def run(session, statement):
    return session.execute(SimpleStatement(statement, consistency_level=ConsistencyLevel.QUORUM)).all()


def best(session, table, condition, limit=10):
    call = "BM25(body, 'tea milk mint')"
    return run(session, f"SELECT room, at, body, {call} FROM {table} {condition} ORDER BY {call} LIMIT {limit}")


def test_a_text_search_reads_only_the_rows_of_its_index_or_slice(node, messages):
    session = messages(node, COUNT)
    node.admin("flush", session.keyspace)
    plain = blocks_read(node, lambda: best(session, "wide", ""))
    assert blocks_read(node, lambda: best(session, "wide", "WHERE copy = 7")) > 6 * plain
    # A small tenant needs no ranking at all.
    own = blocks_read(node, lambda: run(session, "SELECT body FROM wide WHERE author = 7"))
    assert blocks_read(node, lambda: best(session, "wide", "WHERE author = 7")) < own + plain
    for condition in ["author = 7", f"room = 1 AND at >= {COUNT - 20}", "author > 7"]:
        assert len(best(session, "wide", f"WHERE {condition}")) == 10
        assert blocks_read(node, lambda condition=condition: best(session, "wide", f"WHERE {condition}")) <= 3 * plain


def test_an_index_changes_no_answer_of_a_text_search(any_node, messages):
    session = messages(any_node, 300, replicas=3 if "seeds" in any_node.settings else 1)
    for table in ["wide", "flat"]:
        run(session, f"DELETE body FROM {table} WHERE room = 0 AND at = 103")
        run(session, f"UPDATE {table} SET author = 3, copy = 3 WHERE room = 1 AND at = 50")
        ranked = best(session, table, "", 1000)
        for condition, holds in [
            ("author = 3", lambda row: row.at % 100 == 3 or row.at == 50),
            ("author = 1000", lambda row: False),
            ("author >= 70", lambda row: row.at % 100 >= 70),
            ("author >= 96 AND copy < 98", lambda row: row.at % 100 in (96, 97)),
            ("room = 1 AND at >= 280", lambda row: row.at >= 280),
            ("room IN (0, 1) AND at < 290 AND author >= 90", lambda row: row.at < 290 and row.at % 100 >= 90),
            ("room = 0 AND at IN (1, 2, 103, 204)", lambda row: row.at in (1, 2, 204)),
        ]:
            for limit in [1, 12]:
                assert best(session, table, f"WHERE {condition}", limit) == list(filter(holds, ranked))[:limit], (table, condition)
    session.execute(f"DROP KEYSPACE {session.keyspace}")


@pytest.mark.parametrize("analyzer", ["standard", "whitespace", "english"])
def test_a_tenants_rows_are_found_in_any_spelling(node, messages, analyzer):
    """The Kelvin sign and the dotted I are the only other letters whose lower cases are ASCII."""
    session, draw = messages(node, 0), random.Random(2)
    words = [
        "kiln",
        "KILN",
        "\u212ailn",
        "k\u0130ln",
        "kilns",
        "caf\u00e9",
        "CAF\u00c9",
        "\u00e9t\u00e9",
        "o'clock",
        "x" * 70,
        "7.5",
        "oven",
    ]
    session.execute("CREATE TABLE texts (id int PRIMARY KEY, author int, copy int, body text)")
    session.execute(f"CREATE CUSTOM INDEX ON texts (body) USING 'fulltext_index' WITH OPTIONS = {{'analyzer': '{analyzer}'}}")
    session.execute("CREATE INDEX ON texts (author) USING 'sai'")
    for number in range(40):
        session.execute(
            "INSERT INTO texts (id, author, copy, body) VALUES (%s, 1, 1, %s)", (number, " ".join(draw.sample(words, 2)))
        )
    for text in words + [" ".join(draw.choices(words[:7], k=count)) for count in (2, 3, 15, 16)]:
        by_index, by_ranking = (
            session.execute(f"SELECT id FROM texts WHERE {column} = 1 ORDER BY BM25(body, %s) LIMIT 40", [text]).all()
            for column in ("author", "copy")
        )
        assert by_index == by_ranking != [], text
    session.execute(f"DROP KEYSPACE {session.keyspace}")


def test_words_are_a_condition_of_both_rankings(any_node, messages):
    session = messages(any_node, 100, replicas=3 if "seeds" in any_node.settings else 1)
    session.execute("ALTER TABLE wide ADD place vector<float, 2>")
    session.execute("CREATE INDEX ON wide (place) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}")
    session.execute("CREATE CUSTOM INDEX ON wide (body) USING 'sai' WITH OPTIONS = {'index_analyzer': 'standard'}")
    updates = "; ".join(f"UPDATE wide SET place = [{at}, 0] WHERE room = {at // 50} AND at = {at}" for at in range(100))
    run(session, f"BEGIN UNLOGGED BATCH {updates}; APPLY BATCH")
    ranked, rows = best(session, "wide", "", 1000), run(session, "SELECT at, body FROM wide")
    for words in ["sugar", "sugar lemon coffee milk"]:
        having = sorted(row.at for row in rows if set(words.split()) <= set(row.body.split()))
        assert len(having) > 3
        assert best(session, "wide", f"WHERE body : '{words}'", 3) == [row for row in ranked if row.at in having][:3]
        found = run(session, f"SELECT at FROM wide WHERE body : '{words}' ORDER BY place ANN OF [0, 0] LIMIT 3")
        assert [row.at for row in found] == having[:3]
    session.execute(f"DROP KEYSPACE {session.keyspace}")
