# SPDX-License-Identifier: Apache-2.0
"""A driver loads a collection that outgrows its memtables, and then indexes it."""

import json
import random

import pytest
from cql_frames import Connection
from nodes import wait_for
from pymongo.errors import OperationFailure

TEXT = random.Random(1).randbytes(1 << 20)


def documents(numbers):
    return [{"_id": number, "group": number % 7, "text": TEXT[number * 100 :][:8000]} for number in numbers]


def files(node):
    return len(list(node.data.glob("data/d/c-*/*.sst")))


def merges(node):
    return [each for each in json.loads(node.admin("compactionhistory", "--json"))["compactions"] if each["table"] == "c"]


def is_idle(node):
    answer = json.loads(node.admin("compactionstats", "--json"))
    return not answer["pending"] and not answer["tasks"]


@pytest.fixture
def loader(new_node):
    return new_node(num_shards=1, memtable_space="8MiB").start()


def load(collection, reads=False):
    """Inserts until there have been over four flushes, and returns the number of documents."""
    for start in range(0, 6000, 100):
        collection.insert_many(documents(range(start, start + 100)))
        if reads:
            assert collection.find_one(0)["group"] == 0
    return 6000


def test_merges_wait_for_the_end_of_a_load(loader):
    with loader.connect() as client:
        count = load(client.d.c)
        assert files(loader) >= 5
        assert merges(loader) == []
        assert not is_idle(loader)
        wait_for(lambda: merges(loader) and is_idle(loader), "the merge after the pause", seconds=60)
        assert list(client.d.c.find()) == documents(range(count))


def test_a_load_compresses_little_that_it_merges_anyway(loader):
    # Compression saves three eighths of each.
    loaded = [each | {"text": each["text"][:5000] + bytes(3000)} for each in documents(range(6000))]
    with loader.connect() as client:
        for start in range(0, 6000, 100):
            client.d.c.insert_many(loaded[start : start + 100])
        loader.admin("flush")
        wait_for(lambda: merges(loader) and is_idle(loader), "the merge after the flush")
        stored = sum(path.stat().st_size for path in loader.data.glob("data/d/c-*/*.sst"))
        assert sum(each["bytes_in"] for each in merges(loader)) > 5500 * 6000 > stored
        assert list(client.d.c.find()) == loaded


def test_a_reader_keeps_the_merges_going(loader):
    with loader.connect() as client:
        load(client.d.c, reads=True)
        wait_for(lambda: merges(loader), "a merge well before a pause would end", seconds=5)


def test_an_index_build_is_the_only_merge_after_a_load(loader):
    with loader.connect() as client:
        count = load(client.d.c)
        client.d.c.create_index("group")
        wait_for(lambda: is_idle(loader), "the end of all merges", seconds=60)
        assert sum(each["bytes_in"] for each in merges(loader)) < 1.5 * 8000 * count
        found = [each["_id"] for each in client.d.c.find({"group": 3}, {"_id": 1}).hint("group_1")]
        assert found == list(range(3, count, 7))


def flush_rounds(node, write, rounds):
    """Flushes after each write, and returns how many times each byte was merged."""
    for number in rounds:
        write(range(75 * number, 75 * number + 75))
        node.admin("flush", "d", "c")
        wait_for(lambda: is_idle(node), "the end of all merges")
    return sum(each["bytes_in"] for each in merges(node)) / (8000 * 75 * rounds.stop)


def test_new_documents_are_merged_once_until_index_reads_pay_for_more(loader):
    with loader.connect() as client:
        collection = client.d.c
        collection.create_index("group")

        def insert(numbers):
            # The ids do not ascend, so the files' ranges overlap.
            collection.insert_many([each | {"_id": each["_id"] * 7919 % 2003} for each in documents(numbers)])

        assert flush_rounds(loader, insert, range(16)) < 1.1
        assert len(list(collection.find({}, {"_id": 1}))) == 1200
        assert is_idle(loader) and len(merges(loader)) == files(loader) == 4
        for _ in range(300):
            assert collection.find_one({"group": {"$gt": 5}}, sort=[("group", 1)])["group"] == 6
        wait_for(lambda: is_idle(loader) and len(merges(loader)) == 5, "the merge that the reads have paid for")
        assert files(loader) < 4


def test_appended_rows_are_merged_once_until_they_are_overwritten(loader):
    connection = Connection(loader.cql_port)
    connection.query("CREATE KEYSPACE d WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    connection.query("CREATE TABLE d.c (k int, c int, text blob, PRIMARY KEY (k, c))")

    def insert(numbers):
        for number in numbers:
            key = f"0, {number % 1200 * 7919 % 2003}"
            connection.query(f"INSERT INTO d.c (k, c, text) VALUES ({key}, 0x{TEXT[number * 100 :][:8000].hex()})")

    assert flush_rounds(loader, insert, range(16)) < 1.1
    flush_rounds(loader, insert, range(16, 25))
    assert sum(path.stat().st_size for path in loader.data.glob("data/d/c-*/*.sst")) < 1.5 * 8000 * 1200


@pytest.mark.parametrize("is_flushed", [False, True])
def test_one_document_with_too_many_entries_stops_an_index(node, db, is_flushed):
    db.c.insert_many([{"a": number} for number in range(100)] + [{"_id": "x" * 20_000, "a": list(range(4000))}])
    if is_flushed:
        node.admin("flush")
    with pytest.raises(OperationFailure, match="over 128 MiB"):
        db.c.create_index("a")


@pytest.mark.parametrize("path", ["a.0", "a.0.b"])
def test_a_position_that_also_names_a_field_is_refused_in_either_order(db, path):
    document = {"a": [{"0": {"b": 1}}]}
    db.stored.insert_one(document)
    db.indexed.create_index(path)
    for attempt in (lambda: db.stored.create_index(path), lambda: db.indexed.insert_one(document)):
        with pytest.raises(OperationFailure) as refusal:
            attempt()
        assert refusal.value.code == 16746


def test_a_stored_document_with_such_a_position_can_still_be_updated(db, node, tmp_path):
    db.old.insert_one({"_id": 1, "a": [{"0": 1}], "state": "new"})
    db.orders.create_index("a.0")
    node.admin("backup", tmp_path / "saved", db.name)
    node.admin("restore", tmp_path / "saved", f"{db.name}.old", "--as", f"{db.name}.orders", "--merge")
    assert db.orders.update_one({"_id": 1}, {"$set": {"state": "paid"}}).modified_count == 1
    assert db.orders.distinct("state") == ["paid"]
    with pytest.raises(OperationFailure, match="names both"):
        db.orders.update_one({"_id": 1}, {"$set": {"a": [{"0": 2}]}})
