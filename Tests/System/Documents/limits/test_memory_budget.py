# SPDX-License-Identifier: Apache-2.0
"""Cursors, replies and large documents stay within the node's memory."""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import bson
import pytest
from nodes import Node, resident_growth, wait_for
from pymongo.errors import CursorNotFound

MIB = 1 << 20
LARGE = 16 * MIB - 2000
LARGE_COUNT = 4


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    """A node with the least memory that must serve a document of 16 MiB."""
    node = Node(tmp_path_factory.mktemp("small"), memory="128MiB", commitlog_sync="periodic")
    try:
        yield node.start()
        assert node.terminate() == 0, node.read_log()
    finally:
        node.kill()


@pytest.fixture(scope="module")
def db(small):
    with small.connect(retryReads=False, retryWrites=False) as client:
        for key in range(LARGE_COUNT):
            client.test.large.insert_one({"_id": key, "s": "x" * LARGE})
        client.test.large.insert_one({"_id": "small"})
        client.test.medium.insert_many({"_id": key, "a": list(range(20)), "s": "x" * 50_000} for key in range(200))
        yield client.test


def together(count, action):
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(action, range(count)))


def send(node, command, sequence=b""):
    """A connection on which a command has been sent."""
    connection = socket.create_connection(("127.0.0.1", node.port), timeout=120)
    body = bson.encode(command | {"$db": "test"}) + sequence
    connection.sendall(struct.pack("<iiiiIB", 21 + len(body), 1, 0, 2013, 0, 0) + body)
    return connection


def test_updates_of_large_documents_take_turns(small, db):
    def update(key):
        assert db.large.update_one({"_id": key}, {"$inc": {"n": 1}}).modified_count == 1

    assert resident_growth(small, lambda: together(LARGE_COUNT, update)) < 320
    assert db.large.update_many({"n": 1}, {"$inc": {"n": 1}}).modified_count == LARGE_COUNT
    assert db.large.count_documents({"n": 2}) == LARGE_COUNT


def test_reads_of_large_documents_take_turns(small, db):
    keys = list(range(LARGE_COUNT))
    reads = [
        lambda: len(db.large.find_one({"_id": 1})["s"]) == LARGE,
        lambda: [each["_id"] for each in db.large.find({"_id": {"$in": keys}}, {"_id": 1})] == keys,
        lambda: [each["_id"] for each in db.large.find({"_id": {"$gte": 0}})] == keys,
        lambda: sorted(db.large.distinct("_id", {"s": {"$exists": True}})) == keys,
    ]
    results = []
    assert resident_growth(small, lambda: results.extend(together(8, lambda index: reads[index % len(reads)]()))) < 320
    assert results == [True] * 8


def test_a_large_document_is_returned_by_find_and_modify_and_copied_by_out(small, db):
    with small.connect() as retrying:
        assert len(retrying.test.large.find_one_and_update({"_id": 0}, {"$set": {"m": 1}})["s"]) == LARGE
    db.large.aggregate([{"$match": {"_id": {"$in": [0, 1]}}}, {"$out": "copies"}])
    assert db.copies.delete_many({}).deleted_count == 2


def test_clients_that_read_no_replies_make_room_for_others(small, db):
    absent = [send(small, {"find": "large", "filter": {"_id": 0}}) for _ in range(2)]
    try:
        assert db.large.find_one({"_id": "small"}) == {"_id": "small"}
        wait_for(lambda: "it reads no replies" in small.read_log(), "a client to be disconnected")
        assert len(db.large.find_one({"_id": 2})["s"]) == LARGE
    finally:
        for each in absent:
            each.close()


def test_forgotten_finds_hold_no_documents(small, db):
    ids = []
    assert resident_growth(small, lambda: ids.extend(db.command("find", "medium")["cursor"]["id"] for _ in range(200))) < 40
    assert all(ids)
    assert db.command("killCursors", "medium", cursors=ids)["cursorsKilled"] == ids


def test_forgotten_cursors_are_evicted_before_one_that_is_in_use(small, db):
    def open_cursor():
        # Without a use of the long text, the scan would leave it out, and the cursors would be small.
        return db.medium.aggregate([{"$unwind": "$a"}, {"$project": {"a": 1, "size": {"$strLenBytes": "$s"}}}], batchSize=2)

    used, forgotten = open_cursor(), [open_cursor()]
    assert [next(used)["a"] for _ in range(3)] == [0, 1, 2]
    forgotten += [open_cursor() for _ in range(300)]
    assert [next(used)["a"] for _ in range(3)] == [3, 4, 5]
    with pytest.raises(CursorNotFound, match="short of memory"):
        list(forgotten[0])
    assert [next(forgotten[-1])["a"] for _ in range(3)] == [0, 1, 2]
    for each in [used, *forgotten]:
        each.close()


def test_a_sequence_of_too_many_documents_is_refused_before_it_is_listed(small, db):
    documents = b"documents\0" + bson.encode({}) * 300_000
    with send(small, {"insert": "many"}, b"\1" + struct.pack("<i", 4 + len(documents)) + documents) as connection:
        stream = connection.makefile("rb")
        reply = bson.decode(stream.read(struct.unpack("<i", stream.read(4))[0] - 4)[17:])
    assert reply["code"] == 16 and "sequence has 300000 documents" in reply["errmsg"]


@pytest.mark.filterwarnings("ignore")
def test_large_compressed_messages_wait_for_each_other(small, db):
    with small.connect(compressors="zlib") as client:

        def round_trip(key):
            client.test.compressed.insert_one({"_id": key, "s": str(key) * 3 * MIB})
            return client.test.compressed.find_one({"_id": key})["s"] == str(key) * 3 * MIB

        assert together(6, round_trip) == [True] * 6


def test_large_documents_take_turns_in_a_cluster(cluster):
    with cluster[0].connect() as client:
        collection = client.memory_budget.large
        collection.insert_many({"_id": key, "s": "x" * 5 * MIB} for key in range(3))
        assert together(3, lambda key: collection.update_one({"_id": key}, {"$set": {"n": key}}).modified_count) == [1] * 3
        assert [each["n"] for each in collection.find({"_id": {"$in": [0, 1, 2]}})] == [0, 1, 2]
        assert [each["n"] for each in collection.find()] == [0, 1, 2]
        assert sorted(collection.distinct("n")) == [0, 1, 2]
        client.drop_database("memory_budget")
