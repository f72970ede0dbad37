# SPDX-License-Identifier: Apache-2.0
"""Vector search: ORDER BY … ANN OF in CQL, and $vectorSearch on collections."""

import contextlib
import math
import random
import time

import pytest
from bson.binary import Binary, BinaryVectorDtype
from cassandra import ConsistencyLevel, InvalidRequest
from cassandra.cluster import Cluster
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.query import SimpleStatement
from nodes import wait_for
from pymongo.errors import ExecutionTimeout, OperationFailure
from pymongo.operations import SearchIndexModel

EUCLIDEAN = "USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}"


@contextlib.contextmanager
def connected(node, keyspace, replicas=1):
    with Cluster(["127.0.0.1"], port=node.cql_port) as driver, driver.connect() as session:
        session.default_timeout = 60
        replication = f"{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
        session.execute(f"CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH replication = {replication}")
        session.set_keyspace(keyspace)
        yield session


@pytest.fixture(scope="module")
def cql(node):
    with connected(node, "vectors") as session:
        yield session
        session.execute("DROP KEYSPACE vectors")


def column(session, statement):
    return [row[0] for row in session.execute(statement)]


def insert(session, statement, rows, level=ConsistencyLevel.ONE):
    prepared = session.prepare(statement)
    prepared.consistency_level = level
    execute_concurrent_with_args(session, prepared, rows, concurrency=64)


def nearest(vectors, query, count):
    return sorted(vectors, key=lambda key: math.dist(vectors[key], query))[:count]


def test_nearest_rows_beside_an_indexed_restriction(cql):
    cql.execute("CREATE TABLE fruit (name text PRIMARY KEY, notes map<text, text>, taste vector<float, 2>, look vector<float, 2>)")
    cql.execute("CREATE CUSTOM INDEX ON fruit (entries(notes)) USING 'StorageAttachedIndex'")
    cql.execute("CREATE CUSTOM INDEX ON fruit (taste) USING 'StorageAttachedIndex'")
    cql.execute("CREATE INDEX ON fruit (look) USING 'sai' WITH OPTIONS = {'similarity_function': 'DOT_PRODUCT'}")
    for name, ripe, vector in [
        ("apple", "yes", [1, 1]),
        ("pear", "yes", [1, 0.1]),
        ("lime", "yes", [0, 1]),
        ("plum", "no", [0.5, 0]),
    ]:
        cql.execute(f"INSERT INTO fruit (name, notes, taste, look) VALUES ('{name}', {{'ripe': '{ripe}'}}, {vector}, {vector})")
    assert column(cql, "SELECT name FROM fruit WHERE notes['ripe'] = 'yes' ORDER BY taste ANN OF [1, 0] LIMIT 2") == [
        "pear",
        "apple",
    ]
    assert column(cql, "SELECT name FROM fruit ORDER BY look ANN OF [1, 0.2] LIMIT 9") == ["apple", "pear", "plum", "lime"]
    paged = cql.execute(SimpleStatement("SELECT name FROM fruit ORDER BY taste ANN OF [1, 0] LIMIT 3", fetch_size=2))
    assert [row.name for row in paged.current_rows] == ["plum", "pear", "apple"]
    assert column(cql, "SELECT name FROM fruit WHERE taste = [0, 1] ALLOW FILTERING") == ["lime"]
    assert "{'similarity_function': 'DOT_PRODUCT'}" in cql.execute("DESCRIBE INDEX fruit_look_idx").one().create_statement


def test_invalid_statements_are_refused_by_name(cql):
    cql.execute("CREATE TABLE bad (k int PRIMARY KEY, n int, v vector<float, 2>, w vector<float, 2>, d vector<double, 2>)")
    cql.execute("CREATE INDEX ON bad (v) USING 'sai'")
    for statement, message in [
        ("SELECT k FROM bad ORDER BY v ANN OF [1, 2]", "requires a LIMIT that is not greater than 1000. LIMIT was NO LIMIT"),
        ("SELECT k FROM bad ORDER BY v ANN OF [1, 2] LIMIT 1001", "LIMIT was 1001"),
        ("SELECT k FROM bad ORDER BY w ANN OF [1, 2] LIMIT 1", "requires the column to be indexed"),
        ("SELECT k FROM bad ORDER BY n ANN OF 1 LIMIT 1", "only supported on float vector"),
        ("SELECT k FROM bad ORDER BY v ANN OF [1, 2] DESC LIMIT 1", "Descending ANN"),
        ("SELECT k FROM bad ORDER BY v ANN OF [1, 2], k LIMIT 1", "any other ordering"),
        ("SELECT k FROM bad ORDER BY v ANN OF [0, 0] LIMIT 1", "Zero vectors"),
        ("SELECT k FROM bad ORDER BY v ANN OF [1, NaN] LIMIT 1", "non-finite"),
        ("SELECT k FROM bad ORDER BY v ANN OF null LIMIT 1", "null"),
        ("SELECT count(*) FROM bad ORDER BY v ANN OF [1, 2] LIMIT 1", "aggregation"),
        ("SELECT k FROM bad WHERE n = 1 ORDER BY v ANN OF [1, 2] LIMIT 1", "all restricted column"),
        ("INSERT INTO bad (k, v) VALUES (1, [0, 0])", "Zero vectors"),
        ("UPDATE bad SET v = [1, Infinity] WHERE k = 1", "non-finite"),
        ("CREATE INDEX ON bad (w)", "USING 'sai'"),
        ("CREATE INDEX ON bad (d) USING 'sai'", "float elements"),
        (f"CREATE INDEX ON bad (n) {EUCLIDEAN}", "cannot have vector options"),
        (
            "CREATE INDEX ON bad (w) USING 'sai' WITH OPTIONS = {'similarity_function': 'manhattan'}",
            "COSINE, EUCLIDEAN, DOT_PRODUCT",
        ),
        ("CREATE INDEX ON bad (w) USING 'sai' WITH OPTIONS = {'maximum_node_connections': '513'}", "512"),
    ]:
        with pytest.raises(InvalidRequest, match=message):
            cql.execute(statement)


def test_stale_vectors_never_appear_and_filters_fill_the_limit(node, cql):
    cql.execute("CREATE TABLE moved (p int, c int, s int STATIC, n int, m int, v vector<float, 2>, PRIMARY KEY (p, c))")
    cql.execute("CREATE INDEX ON moved (n) USING 'sai'")
    insert(cql, "INSERT INTO moved (p, c, s, n, m, v) VALUES (?, ?, ?, ?, ?, ?)", [
        (i // 10, i, i // 10, i % 100, i % 150, [i, 0]) for i in range(400)
    ])  # fmt: skip
    cql.execute(f"CREATE INDEX ON moved (v) {EUCLIDEAN}")

    def found(where="", limit=3, filtering=""):
        return column(cql, f"SELECT c FROM moved {where} ORDER BY v ANN OF [-1, 0] LIMIT {limit} {filtering}")

    assert found() == [0, 1, 2]
    node.admin("flush", "vectors")
    cql.execute("DELETE FROM moved WHERE p = 0")
    cql.execute("DELETE FROM moved WHERE p = 1 AND c < 15")
    cql.execute("DELETE FROM moved WHERE p = 1 AND c = 15")
    cql.execute("UPDATE moved SET v = null WHERE p = 1 AND c = 16")
    cql.execute("UPDATE moved SET v = [1000, 0] WHERE p = 1 AND c = 17")
    cql.execute("UPDATE moved USING TIMESTAMP 1 SET v = [-1, 0] WHERE p = 5 AND c = 50")
    cql.execute("UPDATE moved SET v = [3, 0] WHERE p = 39 AND c = 399")
    cql.execute("UPDATE moved USING TTL 1 SET v = [-1, 0] WHERE p = 1 AND c = 18")
    wait_for(lambda: found() == [399, 19, 20], "the vector to expire")
    for step in ("flush", "compact"):
        assert found("WHERE n = 5") == [105, 205, 305]
        assert found("WHERE m = 149", filtering="ALLOW FILTERING") == [149, 299]
        assert found("WHERE s = 30 AND m > 4", filtering="ALLOW FILTERING") == [305, 306, 307]
        assert found("WHERE c > 390", filtering="ALLOW FILTERING") == [399, 391, 392]
        assert found("WHERE p = 1", limit=9) == [19, 17]
        assert found("WHERE p IN (7, 3) AND c > 38") == [39, 70, 71]
        assert column(cql, "SELECT s FROM moved ORDER BY v ANN OF [-1, 0] LIMIT 3") == [39, 1, 2]
        assert len(found(limit=1000)) == 382
        node.admin(step, "vectors")
    cql.execute("DROP INDEX moved_v_idx")
    cql.execute("ALTER TABLE moved DROP v")
    cql.execute("ALTER TABLE moved ADD v vector<float, 2>")
    cql.execute(f"CREATE INDEX ON moved (v) {EUCLIDEAN}")
    cql.execute(f"UPDATE moved USING TIMESTAMP {2**62} SET v = [9, 9] WHERE p = 2 AND c = 22")
    assert found() == [22]
    cql.execute("TRUNCATE moved")
    assert found() == []


def test_graphs_survive_a_restart_and_searches_survive_without_them(new_node):
    chance = random.Random(7)
    centers = [[chance.uniform(-1, 1) for _ in range(200)] for _ in range(40)]
    points = [[x + chance.uniform(-0.3, 0.3) for x in chance.choice(centers)] for _ in range(1410)]
    vectors, queries = dict(enumerate(points[10:])), points[:10]
    truths = [set(nearest(vectors, query, 10)) for query in queries]
    node = new_node(num_shards=1).start()

    def recall(session):
        select = session.prepare("SELECT k FROM t ORDER BY v ANN OF ? LIMIT 10")
        answers = [{row.k for row in session.execute(select, [query])} for query in queries]
        return sum(len(answer & truth) for answer, truth in zip(answers, truths, strict=True)) / 100

    def graphs():
        return list(node.data.glob("data/big/*/*.graph"))

    def settle():
        wait_for(lambda: graphs() and "Index build" not in node.admin("compactionstats"), "the graph")

    with connected(node, "big") as session:
        session.execute("CREATE TABLE t (k int PRIMARY KEY, v vector<float, 200>)")
        session.execute(f"CREATE INDEX ON t (v) {EUCLIDEAN}")
        insert(session, "INSERT INTO t (k, v) VALUES (?, ?)", vectors.items())
        # An idle memtable of this size is flushed by itself.
        settle()
        assert recall(session) >= 0.9
    node.kill()
    (graph,) = graphs()
    saved = graph.read_bytes()

    node.settings["vector_index_memory"] = "64KiB"
    with connected(node.start(), "big") as session:
        wait_for(lambda: "vector_index_memory" in node.read_log(), "the warning")
        assert recall(session) == 1
    node.kill()

    node.settings["vector_index_memory"] = None
    written = graph.stat().st_mtime_ns
    node.start()
    settle()
    assert graph.stat().st_mtime_ns == written
    node.kill()

    def is_rebuilt():
        # The name is missing for a moment while the file is replaced.
        with contextlib.suppress(FileNotFoundError):
            return "is damaged" in node.read_log() and graph.read_bytes() == saved

    graph.write_bytes(saved[:1000] + bytes([saved[1000] ^ 1]) + saved[1001:])
    with connected(node.start(), "big") as session:
        wait_for(is_rebuilt, "the same graph again")
        assert recall(session) >= 0.9
        session.execute("DROP INDEX t_v_idx")
        wait_for(lambda: not graphs(), "the graph's removal")


def test_a_cluster_merges_its_replicas(cluster):
    with connected(cluster[0], "near", replicas=2) as session:
        session.execute("CREATE TABLE t (k int PRIMARY KEY, n int, tags set<int>, v vector<float, 2>)")
        session.execute(f"CREATE INDEX ON t (v) {EUCLIDEAN}")
        rows = [(k, k % 20, {k % 25}, [k, 0]) for k in range(60)]
        insert(session, "INSERT INTO t (k, n, tags, v) VALUES (?, ?, ?, ?)", rows, ConsistencyLevel.ALL)

        def found(where="", level=ConsistencyLevel.ONE):
            text = f"SELECT k FROM t {where} ORDER BY v ANN OF [0, 0] LIMIT 4 ALLOW FILTERING"
            return column(session, SimpleStatement(text, consistency_level=level))

        for level in (ConsistencyLevel.ONE, ConsistencyLevel.ALL):
            assert found(level=level) == [0, 1, 2, 3]
            assert found("WHERE n = 19", level) == [19, 39, 59]
            assert found("WHERE tags CONTAINS 24", level) == [24, 49]
            assert found("WHERE k IN (40, 7)", level) == [7, 40]
            assert found("WHERE v = [5, 0]", level) == [5]
        session.execute("DROP KEYSPACE near")


def vector_index(name="default", similarity="cosine", path="v"):
    fields = [{"type": "vector", "path": path, "numDimensions": 2, "similarity": similarity}, {"type": "filter", "path": "n"}]
    return SearchIndexModel({"fields": fields}, name=name, type="vectorSearch")


def search(collection, *stages, **options):
    stage = {"index": "default", "path": "v", "queryVector": [1, 0], "limit": 3, "numCandidates": 30} | options
    return list(
        collection.aggregate([{"$vectorSearch": {name: value for name, value in stage.items() if value is not None}}, *stages])
    )


def ids(documents):
    return [document["_id"] for document in documents]


def test_a_costly_filter_finds_its_documents_and_obeys_the_deadline(any_node):
    with any_node.connect() as client:
        collection = client.costly_filter.c
        # Each condition is charged for the whole document.
        collection.insert_many({"_id": i, "n": i, "s": "x" * 100_000, "v": [1, i / 100]} for i in range(1, 5))
        collection.create_search_index(vector_index())

        def any_of(values):
            return {"$or": [{"n": {"$lt": -value}} for value in range(1, values)] + [{"n": {"$in": [2, 4]}}]}

        assert ids(search(collection, filter=any_of(100))) == [2, 4]
        assert ids(search(collection, filter=any_of(100), limit=1, exact=True, numCandidates=None)) == [2]
        collection.insert_one({"_id": 0, "n": [0] * 100_000, "v": [1, 0]})
        stage = {"index": "default", "path": "v", "queryVector": [1, 0], "limit": 1, "exact": True, "filter": any_of(1000)}
        start = time.monotonic()
        with pytest.raises(ExecutionTimeout):
            collection.aggregate([{"$vectorSearch": stage}], maxTimeMS=500)
        # The whole filter takes minutes in a debug build.
        assert time.monotonic() - start < 20
        client.drop_database("costly_filter")


def test_vector_search_of_documents(node, db):
    db.c.insert_many([{"_id": i, "n": i % 100, "v": [1, i / 100]} for i in range(300)])
    db.c.insert_many([{"_id": -1}, {"_id": -2, "v": [1, 0, 0]}, {"_id": -3, "v": [1, "0"]}, {"_id": -4, "v": [0, 0]}])
    assert db.c.create_search_index(vector_index()) == "default"
    assert search(db.c, limit=1) == [{"_id": 0, "n": 0, "v": [1, 0]}]
    node.admin("flush", db.name)
    db.c.delete_one({"_id": 0})
    db.c.update_one({"_id": 1}, {"$set": {"v": [0, 1]}})
    db.c.update_one({"_id": 299}, {"$set": {"v": Binary.from_vector([2, 0], BinaryVectorDtype.FLOAT32)}})
    assert ids(search(db.c)) == ids(search(db.c, exact=True, numCandidates=None)) == [299, 2, 3]
    assert ids(search(db.c, filter={"n": {"$in": [1]}})) == [101, 201, 1]
    scored = search(db.c, {"$project": {"score": {"$meta": "vectorSearchScore"}}}, {"$sort": {"score": 1}}, filter={"n": 1})
    assert scored[0] == {"_id": 1, "score": 0.5}
    assert ids(search(db.c, queryVector=Binary.from_vector([0, 3], BinaryVectorDtype.INT8), limit=1)) == [1]
    for options, message in [
        ({"index": "other"}, "no search index"),
        ({"path": "n"}, "not indexed as vector"),
        ({"filter": {"m": 1}}, "needs to be indexed as filter"),
        ({"queryVector": [1, 2, 3]}, "2 dimensions but queried with 3"),
        ({"queryVector": [0, 0]}, "not only zeros"),
        ({"numCandidates": 2}, "from 3 to 10000"),
        ({"exact": True}, "left out"),
    ]:
        with pytest.raises(OperationFailure, match=message):
            search(db.c, **options)


def test_search_indexes_are_listed_updated_and_dropped(db):
    db.c.insert_one({"_id": 1, "v": [1, 1], "a": {"v": [4, 0]}})
    assert db.c.create_search_indexes([vector_index(), vector_index("inner", "euclidean", "a.v")]) == ["default", "inner"]
    assert [index["name"] for index in db.c.list_indexes()] == ["_id_"]
    wait_for(lambda: [index["status"] for index in db.c.list_search_indexes()] == ["READY", "READY"], "the indexes")
    score = {"$project": {"_id": 0, "score": {"$meta": "vectorSearchScore"}}}
    assert search(db.c, score, index="inner", path="a.v") == [{"score": 0.1}]
    definition = vector_index(similarity="dotProduct").document["definition"]
    db.c.update_search_index("default", definition)
    assert [index["latestDefinition"] for index in db.c.list_search_indexes("default")] == [definition]
    assert search(db.c, score) == [{"score": 1}]
    with pytest.raises(OperationFailure, match="another search index"):
        db.c.create_search_index(vector_index())
    with pytest.raises(OperationFailure, match="another search index"):
        db.c.create_search_index({"definition": {"mappings": {"dynamic": True}}})
    db.c.drop_search_index("inner")
    db.c.drop_indexes()
    assert [index["name"] for index in db.c.list_search_indexes()] == ["default"]


def test_vector_search_of_documents_in_a_cluster(cluster):
    with cluster[0].connect() as client:
        collection = client.near_documents.c
        collection.insert_many([{"_id": i, "n": i % 10, "v": [1, i / 10]} for i in range(30)])
        collection.create_search_index(vector_index())
        assert ids(search(collection)) == [0, 1, 2]
        assert ids(search(collection, filter={"n": 9})) == [9, 19, 29]
        client.drop_database("near_documents")


def test_a_large_result_is_read_page_by_page(any_node):
    with any_node.connect() as client:
        collection = client.large_result.c
        for i in range(8):
            collection.insert_one({"_id": i, "s": "x" * 1_100_000 * (i % 4 > 0), "v": [1, i]})
        collection.create_search_index(vector_index(similarity="euclidean"))
        found = search(collection, {"$project": {"score": {"$meta": "vectorSearchScore"}}}, limit=7)
        assert found == [{"_id": i, "score": 1 / (1 + i * i)} for i in range(7)]
        client.drop_database("large_result")


def test_a_document_whose_vector_changes_between_batches_keeps_its_place(db):
    db.c.insert_many({"_id": i, "s": "x" * 10_000, "v": [1, i]} for i in range(250))
    db.c.create_search_index(vector_index(similarity="euclidean"))
    stage = {"index": "default", "path": "v", "queryVector": [1, 0], "limit": 250, "exact": True}
    cursor = db.c.aggregate([{"$vectorSearch": stage}], batchSize=2)
    db.c.update_many({}, {"$set": {"v.0": 2}})
    assert ids(cursor) == list(range(250))


def test_rows_beyond_the_memory_budget_are_read_in_steps(new_node):
    with connected(new_node(memory="256MiB", num_shards=1).start(), "large") as session:
        session.execute("CREATE TABLE t (p int, c int, s blob STATIC, n int, v vector<float, 2>, PRIMARY KEY (p, c))")
        session.execute(f"CREATE INDEX ON t (v) {EUCLIDEAN}")
        insert(session, "INSERT INTO t (p, s) VALUES (?, ?) USING TIMESTAMP ?", [(p, bytes(1 << 20), p + 1) for p in range(2)])
        insert(session, "INSERT INTO t (p, c, n, v) VALUES (?, ?, ?, ?)", [(c % 2, c, c % 5, [c, 0]) for c in range(100)])
        nearest = "ORDER BY v ANN OF [0, 0] LIMIT 60"
        assert list(session.execute(f"SELECT c, writetime(s) FROM t {nearest}")) == [(c, c % 2 + 1) for c in range(60)]
        filtered = f"SELECT c, writetime(s) FROM t WHERE n > 0 {nearest} ALLOW FILTERING"
        assert column(session, filtered) == [c for c in range(75) if c % 5]
        assert [len(value) for value in column(session, f"SELECT s FROM t {nearest}")] == [1 << 20] * 60
        with pytest.raises(InvalidRequest):
            session.execute(f"SELECT s, s FROM t {nearest}")


def test_out_keeps_the_search_indexes_of_its_target(db):
    db.c.insert_one({"_id": "old", "v": [1, 0]})
    db.c.create_search_index(vector_index(similarity="euclidean"))
    db.source.insert_many({"_id": i, "v": [1, i]} for i in range(5))
    db.source.aggregate([{"$out": "c"}])
    assert ids(search(db.c, limit=3)) == [0, 1, 2]
    wait_for(lambda: [index["status"] for index in db.c.list_search_indexes()] == ["READY"], "the index")
