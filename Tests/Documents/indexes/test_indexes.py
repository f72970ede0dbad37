# SPDX-License-Identifier: Apache-2.0
"""The index commands, builds on existing documents, and TTL indexes."""

import datetime
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from nodes import wait_for
from pymongo.errors import DuplicateKeyError, OperationFailure, PyMongoError


def index(name, key, **options):
    return {"name": name, "key": key, **options}


def create(*indexes, **options):
    return {"createIndexes": "c", "indexes": list(indexes), **options}


def names(collection):
    return [each["name"] for each in collection.list_indexes()]


def ids(cursor):
    return [document["_id"] for document in cursor]


def test_create_list_and_drop(db):
    first = db.command(
        create(index("a", {"a": 1}), index("é/.", {"b": -1, "c": 1}, sparse=True), index("u", {"u": 1}, unique=True))
    )
    assert (first["numIndexesBefore"], first["numIndexesAfter"], first["createdCollectionAutomatically"]) == (1, 4, True)
    assert db.command(create(index("a", {"a": 1.0}), index("any", {"_id": 1})))["note"] == "all indexes already exist"
    db.command(create(index("z", {"z": 1}, unknown=1), ignoreUnknownIndexOptions=True))
    assert list(db.c.list_indexes())[2] == {"v": 2, "key": {"b": -1, "c": 1}, "name": "é/.", "sparse": True}
    assert db.command("dropIndexes", "c", index={"b": -1, "c": 1})["nIndexesWas"] == 5
    db.command("dropIndexes", "c", index=["u", "z"])
    assert names(db.c) == ["_id_", "a"]
    db.c.insert_many([{"u": 1}, {"u": 1}])
    db.c.drop_indexes()
    assert names(db.c) == ["_id_"]


@pytest.mark.parametrize(
    ("command", "code"),
    [
        (create(), 2),
        (create(index("other", {"a": 1})), 85),
        (create(index("a", {"a": 1}, expireAfterSeconds=5)), 85),
        (create(index("a", {"b": 1})), 86),
        (create(index("a", {"a": 1}, unique=True)), 86),
        (create(index("b", {"b": 1}), index("b", {"b": 1})), 68),
        (create(index("b", {"b": "geoHaystack"})), 67),
        (create(*(index(f"k{n}", {f"k{n}": 1}) for n in range(62))), 67),
        (create(index("b", {"b": 1}), index("d", {"d": 1}, unique=True)), 11000),
        (create(index("b", {"b": 1}), index("pq", {"p": 1, "q": 1})), 171),
        ({"listIndexes": "missing"}, 26),
        ({"dropIndexes": "missing", "index": "*"}, 26),
        ({"dropIndexes": "c", "index": ["a", "missing"]}, 27),
        ({"dropIndexes": "c", "index": "_id_"}, 72),
        ({"dropIndexes": "c", "index": {"a": 1}}, 181),
        ({"dropIndexes": "c", "index": 1}, 14),
        ({"collMod": "c", "index": {"name": "_id_", "hidden": True}}, 2),
        ({"collMod": "c", "index": {"name": "missing", "hidden": True}}, 27),
        ({"collMod": "c", "index": {"name": "a", "expireAfterSeconds": -1}}, 72),
    ],
)
def test_a_refused_command_changes_nothing(db, command, code):
    db.command(create(index("a", {"a": 1}), index("sparse", {"a": 1}, sparse=True)))
    db.c.insert_many([{"d": 1, "p": [1], "q": [2]}, {"d": 1}])
    with pytest.raises(OperationFailure) as failure:
        db.command(command)
    assert failure.value.code == code
    assert names(db.c) == ["_id_", "a", "sparse"]


def test_partial_filters_are_compared_by_meaning(db):
    db.c.create_index("a", partialFilterExpression={"a": 1, "b": {"$gt": 2}})
    db.c.create_index("a", partialFilterExpression={"$and": [{"b": {"$gt": 2}}, {"a": {"$eq": 1}}]})
    db.c.create_index("a", name="wider", partialFilterExpression={"a": 1})
    assert names(db.c) == ["_id_", "a_1", "wider"]


def test_a_hidden_index_is_kept_current(db):
    db.c.create_index("a")
    assert db.command("collMod", "c", index={"name": "a_1", "hidden": True})["hidden_new"] is True
    db.c.insert_one({"_id": 1, "a": 5})
    assert "IXSCAN" not in str(db.c.find({"a": 5}).explain()["queryPlanner"]["winningPlan"])
    db.command("collMod", "c", index={"keyPattern": {"a": 1}, "hidden": False})
    assert ids(db.c.find({"a": 5}).hint("a_1")) == [1]


def test_values_longer_than_a_posting_keep_their_order(db, node):
    db.c.create_index("a")
    documents = [{"_id": n, "a": "x" * 70_000 + "cab"[n % 3]} for n in range(12)]
    db.c.insert_many(documents[:6])
    node.admin("flush", db.name)
    db.c.insert_many(documents[6:])
    expected = ids(sorted(documents, key=lambda document: document["a"]))
    assert ids(db.c.find().sort("a").hint("a_1").batch_size(5)) == expected
    assert ids(db.c.find().sort("a", -1).hint("a_1").batch_size(5)) == expected[::-1]
    assert ids(db.c.find({"a": documents[2]["a"]}).hint("a_1")) == [2, 5, 8, 11]


def test_a_build_shows_in_admin_and_goes_on_after_a_crash(new_node):
    node = new_node().start()
    with node.connect(retryWrites=False) as client, ThreadPoolExecutor() as pool:
        # At 1 MiB a second, this keeps the build running for half a minute.
        client.d.c.insert_many({"_id": n, "a": -n, "pad": random.Random(n).randbytes(64_000)} for n in range(500))
        node.admin("flush")
        node.admin("setcompactionthroughput", "1")
        build = pool.submit(client.d.c.create_index, "a")
        wait_for(lambda: "index" in node.admin("compactionstats").lower(), "the build to show")
        assert ids(client.d.c.find({"a": {"$gt": -3}}).sort("a")) == [2, 1, 0]
        node.kill()
        assert isinstance(build.exception(), PyMongoError)
        # Before the client closes, or it would wait 30 s for a server to end its sessions.
        node.start()
    with node.connect() as client:
        client.d.c.create_index("a")
        statistics = client.d.c.find({"a": -7}).explain()["executionStats"]
        assert (statistics["nReturned"], statistics["totalDocsExamined"]) == (1, 1)


def test_a_unique_index_on_existing_documents_is_enforced(db):
    db.c.insert_many({"a": [n, -n]} for n in range(1, 200))
    db.c.create_index("a", unique=True)
    with pytest.raises(DuplicateKeyError):
        db.c.insert_one({"a": -150})


@pytest.mark.parametrize("direction", [1, -1])
def test_ttl_deletes_only_expired_documents(db, direction):
    now = datetime.datetime.now(datetime.UTC)
    old, recent = now - datetime.timedelta(hours=2), now - datetime.timedelta(minutes=30)
    db.c.create_index([("t", direction)], name="t", expireAfterSeconds=3600, partialFilterExpression={"expires": True})
    values = [old, [now, old], datetime.datetime(1901, 1, 1, tzinfo=datetime.UTC), recent, 0, "1970", None]
    db.c.insert_many([{"_id": n, "t": value, "expires": True} for n, value in enumerate(values)] + [{"_id": 7, "t": old}])
    db.client.admin.command("setParameter", ttlMonitorSleepSecs=1)
    try:
        wait_for(lambda: ids(db.c.find()) == [3, 4, 5, 6, 7], "old documents to expire")
        assert db.command("collMod", "c", index={"name": "t", "expireAfterSeconds": 60})["expireAfterSeconds_old"] == 3600
        wait_for(lambda: ids(db.c.find()) == [4, 5, 6, 7], "the shorter TTL to apply")
    finally:
        db.client.admin.command("setParameter", ttlMonitorSleepSecs=60)


def test_an_existing_index_needs_no_commit_quorum(cluster):
    command = {"createIndexes": "c", "indexes": [index("a", {"a": 1})], "commitQuorum": "votingMembers"}
    with cluster[0].connect() as client:
        client.voting.command(command)
        cluster[2].kill()
        try:
            assert client.voting.command(command)["note"] == "all indexes already exist"
        finally:
            cluster[2].start()
            for each in cluster:
                wait_for(lambda each=each: each.admin("status").count("\nUN ") == 3, "three nodes that are up")
        client.drop_database("voting")
