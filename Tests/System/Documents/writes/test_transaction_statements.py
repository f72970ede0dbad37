# SPDX-License-Identifier: Apache-2.0
"""Statements of transactions that find their documents by a unique key, and writers that meet an open transaction."""

import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pymongo
import pytest
from bson import Int64
from nodes import wait_for
from pymongo import DeleteOne, UpdateMany, UpdateOne
from pymongo.errors import BulkWriteError, ExecutionTimeout, OperationFailure

INCREMENT = {"$inc": {"n": 1}}


def outcome(collection, requests, **options):
    """The counts of an ordered bulk, and the position and code of its error."""
    try:
        result = collection.bulk_write(requests, **options).bulk_api_result
    except BulkWriteError as error:
        result = error.details
    return [(each["index"], each["code"]) for each in result["writeErrors"]], [result[n] for n in sorted(result) if n[0] == "n"]


@pytest.mark.parametrize("seed", range(3))
def test_a_bulk_by_unique_keys_has_the_results_of_single_statements(client, db, seed):
    rng = random.Random(seed)
    for collection in db.c, db.model:
        collection.create_index([("w", 1), ("k", -1)], unique=True)
        collection.insert_many({"_id": key, "w": "x", "k": [key, key + 20] if key % 3 == 0 else key, "n": 0} for key in range(10))

    def request():
        key = rng.randrange(14)
        wanted = {"k": rng.choice([key, float(key), Int64(key)]), "w": "x"} | rng.choice([{}, {}, {"n": {"$lt": 2}}])
        return rng.choice(
            [
                UpdateOne(wanted, INCREMENT),
                UpdateMany(wanted, INCREMENT),
                UpdateOne(wanted, {"$set": {"k": rng.randrange(24)}}),
                UpdateOne({"_id": key}, {"$set": {"k": rng.randrange(24)}}),
                UpdateOne(wanted, INCREMENT | {"$setOnInsert": {"_id": rng.getrandbits(40)}}, upsert=True),
                UpdateMany({"w": "x", "k": {"$gt": key}}, INCREMENT),
                DeleteOne(wanted),
            ]
        )

    with client.start_session() as session:
        for _ in range(12):
            requests = [request() for _ in range(6)]
            session.start_transaction()
            errors, counts = outcome(db.c, requests, session=session)
            assert (errors, counts) == outcome(db.model, requests), requests
            if errors:
                session.abort_transaction()
                session.start_transaction()
                for each in requests[: errors[0][0]]:
                    db.c.bulk_write([each], session=session)
            session.commit_transaction()
            assert list(db.c.find()) == list(db.model.find())


def test_a_duplicate_fails_its_statement_although_a_later_one_removes_it(client, db):
    db.c.create_index("u", unique=True)
    db.c.insert_many([{"_id": 1, "u": "a"}, {"_id": 2, "u": "b"}])
    db.c.watch().close()
    for moves, position in [("ba ac", 0), ("ba", 0), ("ac ba ca", 2)]:
        with client.start_session() as session:
            session.start_transaction()
            requests = [UpdateOne({"u": old}, {"$set": {"u": new}}) for old, new in moves.split()]
            assert outcome(db.c, requests, session=session)[0] == [(position, 11000)]


def test_a_unique_key_is_read_in_the_snapshot(client, db):
    db.c.create_index("u", unique=True)
    db.c.insert_many([{"_id": 1, "u": "a", "v": 0}, {"_id": 2, "u": "b", "v": 0}, {"_id": 3, "u": "c", "v": 1}])
    with client.start_session() as session, session.start_transaction():
        assert db.c.find_one({"u": "c"}, session=session)["_id"] == 3
        db.c.bulk_write([UpdateOne({"_id": 1}, {"$set": {"u": "d", "v": 2}}), UpdateOne({"_id": 2}, {"$set": {"u": "a"}})])
        db.c.create_index("v", unique=True)

        def ids(**wanted):
            return [each["_id"] for each in db.c.find(wanted, session=session)]

        assert [ids(u=u) for u in "abcd"] == [[1], [2], [3], []]
        assert ids(v=0) == [1, 2]
        assert db.c.update_one({"u": "d"}, INCREMENT, session=session).matched_count == 0
        with pytest.raises(OperationFailure, match="has changed since"):
            db.c.update_one({"u": "a"}, INCREMENT, session=session)
        session.abort_transaction()


def test_a_client_that_reuses_a_unique_value_never_conflicts_with_itself(client, db):
    db.c.create_index("u", unique=True)
    with client.start_session() as session:
        for _ in range(20):
            with session.start_transaction():
                db.c.insert_one({"u": 1}, session=session)
            with session.start_transaction():
                assert db.c.delete_one({"u": 1}, session=session).deleted_count == 1


def check_that_others_give_way(first, second):
    """`first` and `second` are one collection, perhaps through different nodes."""
    first.insert_many([{"_id": key, "n": 0} for key in range(2)])
    with first.database.client.start_session() as session, second.database.client.start_session() as later:
        session.start_transaction()
        first.update_one({"_id": 0}, {"$set": {"n": 10}}, session=session)

        def is_refused():
            later.start_transaction()
            try:
                second.update_one({"_id": 0}, INCREMENT, session=later)
            except OperationFailure as error:
                return "another open transaction" in str(error)
            finally:
                later.abort_transaction()

        wait_for(is_refused, "a conflict at the write")
        with pytest.raises(ExecutionTimeout):
            second.find_one_and_update({"_id": 0}, INCREMENT, maxTimeMS=50)
        second.update_one({"_id": 1}, INCREMENT)
        with ThreadPoolExecutor() as pool:
            plain = pool.submit(second.update_many, {}, INCREMENT)
            time.sleep(0.1)
            session.commit_transaction()
            assert plain.result().modified_count == 2
        assert [each["n"] for each in first.find()] == [11, 2]
        # The intent of a transaction that has ended stops nobody.
        for collection, each in [(first, session), (second, later)] * 4:
            with each.start_transaction():
                collection.update_one({"_id": 1}, INCREMENT, session=each)


def test_others_give_way_to_an_open_transaction(db):
    check_that_others_give_way(db.c, db.c)


def test_other_nodes_give_way_unless_the_node_of_the_transaction_hangs(cluster):
    with cluster[0].connect() as first, cluster[1].connect() as second:
        check_that_others_give_way(first.intents.c, second.intents.c)
        with first.start_session() as session, second.start_session() as later:
            session.start_transaction()
            first.intents.c.update_one({"_id": 0}, INCREMENT, session=session)
            cluster[0].freeze()
            try:
                with pymongo.timeout(20):
                    later.with_transaction(lambda each: second.intents.c.update_one({"_id": 0}, INCREMENT, session=each))
            finally:
                cluster[0].started.send_signal(signal.SIGCONT)
            with pytest.raises(OperationFailure, match="write conflict"):
                session.commit_transaction()
        first.drop_database("intents")


def test_a_transaction_commits_beside_a_writer_that_never_pauses(client, db):
    db.c.insert_one({"_id": 0, "n": 0, "sold": 0})
    stop = threading.Event()

    def count():
        return sum(db.c.update_one({"_id": 0}, INCREMENT).modified_count for _ in iter(stop.is_set, True))

    def sell(session):
        db.c.update_one({"_id": 0}, {"$inc": {"sold": 1}}, session=session)
        time.sleep(0.05)

    with ThreadPoolExecutor() as pool, client.start_session() as session:
        counted = pool.submit(count)
        try:
            for _ in range(5):
                session.with_transaction(sell)
        finally:
            stop.set()
    assert db.c.find_one() == {"_id": 0, "n": counted.result(), "sold": 5}


def test_the_wait_and_the_lifetime_are_settings(new_node):
    node = new_node(document_transaction_wait="0ms", document_transaction_lifetime="2s").start()
    with node.connect() as client, client.start_session() as session:
        assert client.admin.command("getParameter", transactionLifetimeLimitSeconds=1)["transactionLifetimeLimitSeconds"] == 2
        collection = client.shop.c
        collection.insert_one({"_id": 0})
        collection.watch().close()
        session.start_transaction()
        collection.update_one({"_id": 0}, INCREMENT, session=session)
        collection.update_one({"_id": 0}, INCREMENT)
        assert client.admin.command("serverStatus")["transactions"]["currentOpen"] == 1
        wait_for(lambda: client.admin.command("serverStatus")["transactions"]["currentOpen"] == 0, "the transaction's end")
        with pytest.raises(OperationFailure, match=r"limit of 2 s \(document_transaction_lifetime\)"):
            session.commit_transaction()


@pytest.mark.parametrize("padding", [0, 300_000])
def test_single_statements_see_the_earlier_writes_of_their_transaction(client, db, padding):
    count = 2 if padding else 20
    db.c.create_index([("w", 1), ("k", 1)], unique=True)
    db.c.insert_many({"_id": key, "w": 1, "k": key, "n": 0, "padding": "x" * padding} for key in range(count))
    with client.start_session() as session, session.start_transaction():
        for key in range(count):
            assert db.c.update_one({"w": 1, "k": key}, INCREMENT | {"$set": {"k": key - 1}}, session=session).modified_count == 1
            assert db.c.update_one({"w": 1, "k": key}, INCREMENT, session=session).matched_count == 0
        for key in range(count):
            assert db.c.find_one_and_update({"w": 1, "k": key - 1}, INCREMENT, {"n": 1}, session=session) == {"_id": key, "n": 1}
    assert [(each["k"], each["n"]) for each in db.c.find({}, {"padding": 0})] == [(key - 1, 2) for key in range(count)]
