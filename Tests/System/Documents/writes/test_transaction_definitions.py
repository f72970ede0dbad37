# SPDX-License-Identifier: Apache-2.0
"""Options and indexes that transactions define, and index builds beside open transactions."""

import datetime
from concurrent.futures import ThreadPoolExecutor

import pytest
from nodes import wait_for
from pymongo.errors import DuplicateKeyError, ExecutionTimeout
from raw_transactions import TRANSIENT, Raw, failure

INDEXES = [{"key": {"user": 1}, "name": "user", "unique": True}, {"key": {"at": 1}, "name": "at", "expireAfterSeconds": 1}]
MIGRATION = [{"create": "c", "validator": {"page": 1}}, {"createIndexes": "c", "indexes": INDEXES}]


@pytest.fixture(params=["node", "cluster"])
def pair(request, db):
    """One database through two clients, which use different nodes of a cluster."""
    nodes = request.getfixturevalue(request.param)
    nodes = nodes if isinstance(nodes, list) else [nodes]
    with nodes[0].connect() as first, nodes[-1].connect() as second:
        yield first[db.name], second[db.name]
        first.drop_database(db.name)


def definitions(db):
    return sorted({*db.c.index_information(), *db.c.options()} - {"_id_"})


def begin_migration(db):
    raw = Raw()
    assert raw.send(db, MIGRATION[0], startTransaction=True)["ok"] == raw.send(db, MIGRATION[1])["ok"] == 1
    return raw


def test_a_failed_migration_leaves_nothing_in_the_way_of_the_corrected_one(pair):
    db, other = pair
    raw = begin_migration(db)
    assert raw.send(db, {"insert": "c", "documents": [{"page": 1}] * 2})["writeErrors"][0]["code"] == 11000
    assert definitions(other) == []
    with db.client.start_session() as session, session.start_transaction():
        db.create_collection("c", validator={"page": 2}, session=session).create_index("user", name="user", session=session)
        db.c.insert_many([{"page": 2}, {"page": 2}], session=session)
    assert (other.c.count_documents({}), definitions(other)) == (2, ["user", "validator"])


def test_a_repeated_migration_finds_no_collection(pair):
    db, other = pair
    for end in "abortTransaction", "commitTransaction":
        assert db.name not in other.client.list_database_names()
        assert (other.list_collection_names(), other.c.index_information()) == ([], {})
        assert begin_migration(db).send(db.client.admin, {end: 1})["ok"] == 1
    assert definitions(other) == ["at", "user", "validator"]


def test_an_aborted_insert_leaves_the_name_free_unless_others_have_used_it(pair):
    db, other = pair
    free, used = ["created", "indexed", "renamed", "out"], ["written", "committed", "defined"]
    db.draft.insert_one({})
    with db.client.start_session() as session, other.client.start_session() as rival, other.watched.watch() as stream:
        session.start_transaction()
        for name in [*free, *used, "watched"]:
            db[name].insert_one({}, session=session)
        other.written.insert_one({})
        with rival.start_transaction():
            other.committed.insert_one({}, session=rival)
        other.create_collection("defined")
        session.abort_transaction()
        for name in used:
            other[name].delete_many({})
        assert set(other.list_collection_names()) == {"draft", *used}
        assert failure(other.created.rename, "elsewhere") == (26, [])
        for command in {"collMod": "created", "validator": {}}, {"validate": "created"}, {"dropIndexes": "created", "index": "*"}:
            assert failure(other.command, command) == (26, [])
        other.create_collection("created", validator={"n": 1})
        with session.start_transaction():
            db.indexed.create_index("n", session=session)
        other.draft.rename("renamed")
        other.renamed.aggregate([{"$out": "out"}])
        assert set(db.list_collection_names()) == {*free, *used}
        db.watched.insert_one({})
        assert stream.next()["operationType"] == "insert"


def test_a_transaction_cannot_give_options_to_a_collection_that_it_has_written(db):
    raw = Raw()
    assert raw.send(db, {"insert": "c", "documents": [{}]}, startTransaction=True)["n"] == 1
    assert raw.send(db, MIGRATION[0])["code"] == 48


def test_definitions_commit_without_documents_although_others_look_at_them(pair):
    db, other = pair
    raw = begin_migration(db)
    other.c.insert_one({"page": 1})
    assert raw.commit(db.client)["ok"] == raw.commit(other.client)["ok"] == 1
    assert definitions(other) == ["at", "user", "validator"]


def test_a_commit_that_conflicts_undoes_its_definitions(pair):
    db, other = pair
    db.c.watch().close()
    raw = begin_migration(db)
    raw.insert(db.versions, {"_id": 1})
    other.versions.insert_one({"_id": 1})
    assert raw.commit(db.client)["code"] == 112
    assert definitions(other) == []


def test_a_retry_may_index_the_collection_again_and_an_abort_keeps_older_indexes(client, db):
    with client.start_session() as session:
        for end in session.abort_transaction, session.commit_transaction:
            session.start_transaction()
            db.c.create_index("a", session=session)
            end()
        session.start_transaction()
        db.create_collection("c", session=session).create_index("b", session=session)
        session.abort_transaction()
    assert definitions(db) == ["a_1"]


@pytest.mark.parametrize("count", [0, 2])
def test_the_cap_of_an_aborted_transaction_evicts_nothing(client, db, count):
    with client.start_session() as session:
        for options, inserts in ({}, 0), ({"capped": True, "size": 4096, "max": 1}, count):
            session.start_transaction()
            db.create_collection("c", session=session, **options)
            for _ in range(inserts):
                db.c.insert_one({})
            session.abort_transaction()
    db.c.insert_many([{}, {}])
    assert (db.c.count_documents({}), "capped" in db.c.options()) == (count + 2, count > 0)


@pytest.mark.parametrize(("end", "more"), [("abortTransaction", []), ("commitTransaction", ["at", "validator"])])
def test_indexes_that_another_client_asks_for_neither_wait_nor_go_with_an_abort(client, db, end, more):
    db.c.watch().close()
    raw = begin_migration(db)
    for index in INDEXES[0], {"key": {"other": 1}, "name": "other"}:
        db.command("createIndexes", "c", indexes=[index], maxTimeMS=20_000)
    assert raw.send(client.admin, {end: 1})["ok"] == 1
    assert definitions(db) == sorted(["other", "user", *more])


def test_no_copy_takes_uncommitted_definitions(client, db):
    raw = begin_migration(db)
    with pytest.raises(ExecutionTimeout):
        client.admin.command("renameCollection", db.c.full_name, to="elsewhere.c", maxTimeMS=200)
    assert failure(db.source.aggregate, [{"$out": "c"}]) == (125, [])
    raw.send(client.admin, {"abortTransaction": 1})
    assert definitions(db) == []


def test_a_cap_holds_from_its_commit(client, db):
    with client.start_session() as session, session.start_transaction():
        db.create_collection("c", capped=True, size=4096, max=1, session=session).insert_many([{}, {}])
    db.c.insert_one({"_id": 1})
    assert list(db.c.find()) == [{"_id": 1}]


def test_a_ttl_index_deletes_nothing_before_its_commit_and_goes_with_a_killed_node(new_node):
    node = new_node().start()
    old = {"page": 1, "at": datetime.datetime(2000, 1, 1, tzinfo=datetime.UTC)}
    with node.connect() as client:
        begin_migration(client.app)
        client.app.c.insert_one(old)
        client.app.control.create_index("at", expireAfterSeconds=1)
        client.admin.command("setParameter", 1, ttlMonitorSleepSecs=1)
        for _ in range(2):
            client.app.control.insert_one(old)
            wait_for(lambda: client.app.control.find_one() is None, "an expiry pass")
        node.kill()
        node.start()
    with node.connect() as client:
        client.app.c.insert_one({"page": "home"})
        assert (client.app.c.count_documents({}), definitions(client.app)) == (2, [])


def test_other_nodes_undo_the_definitions_of_a_dead_one(cluster):
    with cluster[2].connect() as lost, cluster[0].connect() as client:
        begin_migration(lost.migrated)
        cluster[2].kill()
        try:
            wait_for(lambda: definitions(client.migrated) == [], "the undoing")
        finally:
            cluster[2].start()
        for each in cluster:
            wait_for(lambda each=each: each.admin("status").count("\nUN ") == 3, "three nodes that are up")
        client.drop_database("migrated")


def test_an_index_build_waits_for_an_open_transaction(pair):
    db, other = pair
    other.c.insert_one({"u": 0})
    with ThreadPoolExecutor() as pool, db.client.start_session() as session:
        with session.start_transaction():
            db.c.insert_one({"u": 1}, session=session)
            build = pool.submit(other.c.create_index, "u", unique=True)
            with pytest.raises(ExecutionTimeout):
                other.c.create_index("v", maxTimeMS=300)
            db.c.insert_one({"u": 2}, session=session)
        build.result()
    with pytest.raises(DuplicateKeyError):
        other.c.insert_one({"u": 2})


def test_a_transaction_that_outlasts_the_wait_fails_only_if_the_index_needs_that(new_node):
    node = new_node(document_transaction_lifetime="10s").start()
    with node.connect() as client, ThreadPoolExecutor() as pool:
        db = client.app
        documents = {"plain": {"a": 1}, "unique": {"a": 1}, "arrays": {"a": [1], "b": [2]}}
        sessions = {name: client.start_session() for name in documents}
        for name in documents:
            db.create_collection(name).watch().close()
        for name, session in sessions.items():
            session.start_transaction()
            db[name].insert_one(documents[name], session=session)
        list(pool.map(lambda name: db[name].create_index(["a", "b"], unique=name == "unique"), documents))
        assert '"app.plain" has waited in vain' in node.read_log()
        sessions.pop("plain").commit_transaction()
        assert [failure(each.commit_transaction) for each in sessions.values()] == [(112, TRANSIENT)] * 2
        assert db.plain.count_documents({}, hint="a_1_b_1") == 1
