# SPDX-License-Identifier: Apache-2.0
"""Capped collections keep their newest documents in insertion order, and tailable cursors follow them without a gap."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import bson
import pytest
from nodes import BINARY, wait_for
from pymongo import CursorType
from pymongo.errors import BulkWriteError, DuplicateKeyError, OperationFailure


def capped(db, size=100_000, **options):
    return db.create_collection("c", capped=True, size=size, **options)


def ids(documents):
    return [document["_id"] for document in documents]


def insert(collection, *numbers, **options):
    collection.insert_many([{"_id": number} for number in numbers], **options)


def code_of(action, *arguments, **options):
    with pytest.raises(OperationFailure) as failure:
        action(*arguments, **options)
    return failure.value.code


class Tail:
    """A tailable cursor by its commands, since drivers hide its errors."""

    def __init__(self, db, **options):
        self.db, self.session = db, db.client.start_session()
        cursor = db.command("find", "c", tailable=True, session=self.session, **options)["cursor"]
        self.id, self.first = cursor["id"], ids(cursor["firstBatch"])

    def more(self, **options):
        reply = self.db.command("getMore", self.id, collection="c", session=self.session, **options)
        return ids(reply["cursor"]["nextBatch"])


def test_the_newest_documents_stay_in_insertion_order(db):
    c = capped(db, max=4)
    insert(c, 9, 2, 7)
    insert(c, 1, 8, ordered=False)
    assert ids(c.find()) == ids(c.find().hint([("$natural", 1)])) == [2, 7, 1, 8]
    assert ids(c.find().sort("$natural", -1)) == ids(c.find().hint([("$natural", -1)])) == [8, 1, 7, 2]
    assert ids(c.find().sort("_id")) == [1, 2, 7, 8]
    assert next(c.aggregate([{"$group": {"_id": 0, "all": {"$push": "$_id"}}}]))["all"] == [2, 7, 1, 8]
    assert c.find_one_and_delete({}) == {"_id": 2}
    c.update_one({"_id": 7}, {"$set": {"grown": "x" * 100}})
    c.update_one({"_id": 3}, {"$set": {"a": 1}}, upsert=True)
    assert ids(c.find()) == [7, 1, 8, 3]
    stats = db.command("collStats", "c")
    size = sum(len(bson.encode(document)) for document in c.find())
    assert [stats[name] for name in ("capped", "max", "maxSize", "count", "size", "nindexes")] == [True, 4, 100_000, 4, size, 1]
    insert(c, *range(30, 10, -1))
    assert (ids(c.find()), c.count_documents({})) == ([14, 13, 12, 11], 4)


def test_equal_keys_of_an_index_come_in_insertion_order(node, db, tmp_path):
    log = capped(db, max=8)
    log.create_index("job")
    log.insert_many({"_id": key, "job": 1} for key in (0, 1, 9, 2, 8, 3, 7, 4))
    log.update_one({"_id": 9}, {"$set": {"seen": True}})
    log.replace_one({"_id": 5}, {"job": 1}, upsert=True)
    with db.client.start_session() as session, session.start_transaction():
        log.find_one(session=session)
        log.update_one({"_id": 8}, {"$set": {"job": 2}})
        log.insert_one({"_id": 6, "job": 1})
        for query in {}, {"job": 1}:
            assert ids(log.find(query, session=session)) == [1, 9, 2, 8, 3, 7, 4, 5]
    node.admin("backup", tmp_path / "backup", db.name)
    log.drop()
    node.admin("restore", tmp_path / "backup")
    assert ids(log.find({"job": 1})) == ids(log.find({"job": 1}).hint([("$natural", 1)])) == [9, 2, 3, 7, 4, 5, 6]
    assert ids(log.find().sort("job", -1)) == [8, 6, 5, 4, 7, 3, 2, 9]


def test_an_older_one_keeps_the_order_of_ids_in_its_indexes(old_node):
    node = old_node("capped").start()
    with node.connect() as client:
        log = client.app.c
        log.insert_one({"_id": -1, "job": 1})
        assert ids(log.find({"job": 1})) == [-1, 1, 3]
        assert ids(log.find({"$expr": {"$in": ["$job", [0, 1]]}})) == [3, 2, 1, -1]
    wait_for(lambda: "equal index keys" in node.read_log(), "the notice")


def check_restored(log, order):
    log.insert_one({"_id": 5, "job": 1, "tags": [1, 2]})
    same = {"job": 1, "tags": [1, 2]}
    assert list(log.find()) == [{"_id": 9} | same, {"_id": 2} | same, {"_id": 8, "seen": True} | same, {"_id": 5} | same]
    for found in log.find({"job": 1}), log.find({"tags": 2}, hint="tags_1"), log.find().sort("absent"):
        assert ids(found) == order
    assert log.database.command("validate", "c", full=True)["valid"]


def test_a_backup_of_an_older_one_fits_into_a_new_one(old_node, new_node):
    node = new_node().start()
    with node.connect() as client:
        capped(client.saved).create_index("job")
        node.admin("restore", old_node("capped").folder / "backup")
        check_restored(client.saved.c, [9, 2, 8, 5])


def test_a_backup_of_a_new_one_fits_into_an_older_one(old_node, new_node, tmp_path):
    source, target = new_node(), old_node("capped").start()
    source.prefix = target.prefix
    with source.start().connect() as client:
        saved = capped(client.empty)
        for field in "job", "tags":
            saved.create_index(field)
        saved.insert_many({"_id": key, "job": 1, "tags": [1, 2]} for key in (9, 2, 8))
        source.admin("flush")
        saved.update_one({"_id": 8}, {"$set": {"seen": True}})
    source.admin("backup", tmp_path / "backup", "empty")
    target.admin("restore", tmp_path / "backup")
    with target.connect() as client:
        check_restored(client.empty.c, [2, 5, 8, 9])


def test_size_evicts_and_limits_change(db):
    c = capped(db, size=1024)
    c.insert_many([{"_id": -n, "s": "x" * 234} for n in range(6)])  # 256 bytes each
    assert ids(c.find()) == [-2, -3, -4, -5]
    db.command("collMod", "c", cappedMax=2)
    assert (c.options(), c.count_documents({})) == ({"capped": True, "size": 1024, "max": 2}, 4)
    insert(c, 1)
    assert ids(c.find()) == [-5, 1]
    c.insert_one({"_id": 2, "s": "x" * 2000})
    assert ids(c.find()) == [2]


def test_eviction_frees_unique_values_and_has_events(db):
    c = capped(db, max=2)
    c.create_index("u", unique=True)
    with c.watch() as stream:
        c.insert_many([{"_id": n, "u": n} for n in range(3)])
        with pytest.raises(DuplicateKeyError):
            c.insert_one({"u": 1})
        with pytest.raises(BulkWriteError):
            c.insert_many([{"_id": 3, "u": 0}, {"_id": 3, "u": 9}, {"_id": 4, "u": 4}])
        events = [(event["operationType"], event["documentKey"]["_id"]) for event in (next(stream) for _ in range(6))]
    assert events == [("insert", 0), ("insert", 1), ("insert", 2), ("delete", 0), ("insert", 3), ("delete", 1)]
    assert ids(c.find()) == [2, 3]
    assert c.find_one({"u": 0})["_id"] == 3


def test_a_retried_insert_does_not_bring_an_evicted_document_back(node, db):
    c = capped(db, max=2)
    documents = [{"_id": n} for n in range(3)]
    # The shared client would use the session again, with a lower txnNumber.
    with node.connect() as own, own.start_session() as session:
        for _ in range(2):
            reply = own[db.name].command("insert", "c", documents=documents, txnNumber=bson.Int64(99), session=session)
            assert (reply["n"], reply.get("writeErrors")) == (3, None)
            c.insert_one({})
    assert c.count_documents({"_id": {"$type": "objectId"}}) == 2


def test_refusals(client, db):
    c = capped(db)
    db.plain.insert_one({})
    assert code_of(db.command, "create", "d", capped=True) == 72
    assert code_of(db.command, "create", "d", size=10) == 72
    assert code_of(db.command, "collMod", "plain", cappedSize=10) == 72
    assert code_of(c.create_index, "t", expireAfterSeconds=1) == 67
    assert code_of(db.plain.aggregate, [{"$out": "c"}]) == 17152
    assert code_of(db.command, "find", "plain", tailable=True) == 2
    assert code_of(db.command, "find", "c", tailable=True, sort={"$natural": -1}) == 2
    assert code_of(db.command, "find", "c", readConcern={"level": "snapshot"}) == 246
    with client.start_session() as session, session.start_transaction():
        assert code_of(c.insert_one, {}, session=session) == 263
        session.abort_transaction()


def test_explain_obeys_tailable(db):
    insert(capped(db), 2, 1)
    db.plain.insert_one({})
    find = {"find": "c", "filter": {"_id": 1}, "tailable": True}
    answer = db.command("explain", find)
    assert answer["queryPlanner"]["winningPlan"]["stage"] == "COLLSCAN"
    assert answer["executionStats"]["nReturned"] == 1
    for wrong in {"find": "plain"}, {"sort": {"_id": 1}}, {"singleBatch": True}:
        assert code_of(db.command, "explain", find | wrong) == code_of(db.command, find | wrong)


def test_a_tailable_cursor_follows_until_its_position_is_lost(db):
    c = capped(db, max=3)
    assert Tail(db).id == 0
    insert(c, 5, 4)
    tail, even = Tail(db), Tail(db, filter={"_id": {"$mod": [2, 0]}}, skip=1, projection={"_id": 1})
    assert (tail.first, even.first, tail.more()) == ([5, 4], [], [])
    insert(c, 3, 2)
    c.delete_one({"_id": 3})
    assert (tail.more(), even.more()) == ([2], [2])
    insert(c, 1)
    plain = c.find(batch_size=2)
    assert ids([next(plain), next(plain)]) == [4, 2]
    insert(c, 10, 11, 12)
    assert code_of(tail.more) == code_of(next, plain) == 136
    tail = Tail(db)
    c.drop()
    assert code_of(tail.more) == 175


def test_an_insert_wakes_a_waiting_cursor(client, db):
    c = capped(db)
    insert(c, 1)
    tail = Tail(db, awaitData=True, filter={"_id": {"$ne": 2}})
    assert tail.more(maxTimeMS=10) == []
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(tail.more, maxTimeMS=100_000)
        wait_for(lambda: client.admin.command("currentOp", op="getmore", ns=f"{db.name}.c")["inprog"], "the getMore")
        insert(c, 2)
        insert(c, 3)
        assert waiting.result(timeout=60) == [3]


def test_a_copy_deletes_nothing_if_it_cannot_tell_the_newest_documents(db):
    db.create_collection("c", insertionOrder=False)
    db.c.insert_many([{"_id": n, "s": "x" * 234} for n in reversed(range(6))])
    for command in [{"convertToCapped": "c"}, {"cloneCollectionAsCapped": "c", "toCollection": "d"}]:
        with pytest.raises(OperationFailure, match="no insertion order"):
            db.command(command | {"size": 1024})
    assert (db.list_collection_names(), db.c.count_documents({}), db.c.options()) == (["c"], 6, {})
    db.command("convertToCapped", "c", size=6 * 256)
    assert (db.c.count_documents({}), db.c.options()["capped"]) == (6, True)


def test_a_copy_takes_the_order_of_the_ids_only_if_it_is_that_of_the_inserts(db):
    ids_by_name = {"falling": [2, 1], "rising": [1, 2], "generated": [bson.ObjectId(), bson.ObjectId()]}
    for name, keys in ids_by_name.items():
        db.create_collection(name, insertionOrder=False).insert_one({"_id": keys[0]})
    time.sleep(1.1)
    for name, keys in ids_by_name.items():
        db[name].insert_one({"_id": keys[1]})
    with pytest.raises(OperationFailure, match="not last written in the order of their _id"):
        db.command("convertToCapped", "falling", size=4096)
    assert (db.falling.options(), db.falling.count_documents({})) == ({}, 2)
    for name in ["rising", "generated"]:
        db.command("convertToCapped", name, size=4096)
        assert ids(db[name].find()) == ids_by_name[name]


def test_a_copy_orders_the_documents_of_one_second_by_their_inserts(db):
    second = bson.ObjectId().binary[:4]
    of_two_processes = [bson.ObjectId(second + bytes([process] * 5 + [0, 0, n])) for n in range(2) for process in (9, 1)]
    db.create_collection("batch", insertionOrder=False).insert_many({"_id": key} for key in [3, 1, 2])
    db.create_collection("processes", insertionOrder=False)
    for key in of_two_processes:
        db.processes.insert_one({"_id": key})
    for name, keys in {"batch": [3, 1, 2], "processes": of_two_processes}.items():
        db.command("convertToCapped", name, size=4096)
        assert ids(db[name].find()) == keys


def test_copies_keep_the_order(client, db):
    db.create_collection("c", insertionOrder=True)
    db.c.insert_many([{"_id": n, "s": "x" * 234} for n in range(6)])
    db.c.create_index("s")
    db.command("convertToCapped", "c", size=1024)
    insert(db.c, -1)
    assert (ids(db.c.find()), list(db.c.index_information())) == ([3, 4, 5, -1], ["_id_"])
    db.command("cloneCollectionAsCapped", "c", toCollection="d", size=512)
    assert ids(db.d.find()) == [5, -1]
    other = client[db.name + "_other"]
    client.admin.command("renameCollection", f"{db.name}.c", to=f"{other.name}.c")
    assert (ids(other.c.find()), other.c.options()) == ([3, 4, 5, -1], {"capped": True, "size": 1024})
    client.drop_database(other)


def test_a_restore_keeps_order_and_limits(node, db, tmp_path):
    c = capped(db, max=3)
    insert(c, 4, 3, 2, 1)
    node.admin("backup", tmp_path / "backup", db.name)
    subprocess.run([BINARY, "shell", "127.0.0.1", str(node.cql_port), "-e", f"DROP KEYSPACE {db.name}"], check=True)
    node.admin("restore", tmp_path / "backup")
    assert ids(c.find()) == [3, 2, 1]
    tail = Tail(db)
    insert(c, 0)
    assert (ids(c.find()), tail.first, tail.more()) == ([2, 1, 0], [3, 2, 1], [0])


def test_all_nodes_see_one_order(cluster):
    clients = [each.connect() for each in cluster]
    capped(clients[0].capped_order, max=12)
    collections = [each.capped_order.c for each in clients]
    insert(collections[0], *range(-8, 0))
    for each in clients:
        wait_for(lambda each=each: each.capped_order.c.count_documents({}) == 8, "the collection")

    def follow(cursor):
        seen = []
        while len(seen) < 13:
            assert cursor.alive
            seen += ids(filter(None, [next(cursor, None)]))
        return seen

    cursors = [each.find(cursor_type=CursorType.TAILABLE_AWAIT) for each in collections[:2]]
    firsts = [next(each)["_id"] for each in cursors]
    with ThreadPoolExecutor(5) as pool:
        readers = [pool.submit(follow, each) for each in cursors]
        list(pool.map(lambda n: [insert(collections[n], 10 * n + step) for step in range(2)], range(3)))
        first, second = (each.result(timeout=120) for each in readers)
    assert (firsts, first) == ([-8, -8], second)
    assert ids(collections[2].find()) == first[-12:]
    assert [each for each in first if 10 <= each < 20] == [10, 11]
    clients[0].drop_database("capped_order")
    for each in clients:
        each.close()
