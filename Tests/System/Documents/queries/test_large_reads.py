# SPDX-License-Identifier: Apache-2.0
"""Reads of many shards, of more data than is cached, and of parts of it give the same answers for less work."""

import random
import re
import urllib.request
from pathlib import Path

import bson
import pytest

COUNT = 3000


@pytest.fixture
def events(new_node):
    """Larger than the block cache, and than the memory of a sort."""
    node = new_node(num_shards=8, block_cache_size="1MiB", document_stage_memory="1MiB").start()
    with node.connect() as client:
        events = client.app.events
        events.create_index("at")
        events.insert_many({"_id": n, "at": n * 7 % COUNT, "kind": n % 40, "text": "x" * 800} for n in range(COUNT))
        node.admin("flush")
        yield events


def test_uncached_documents_are_read_only_if_they_are_returned_or_in_file_order(events):
    for skip in (0, 500):
        page = events.find({"at": {"$gte": 100}}).sort("at").skip(skip).limit(20)
        assert page.explain()["executionStats"]["totalDocsExamined"] == 20
        assert [each["at"] for each in page] == list(range(100 + skip, 120 + skip))
    for query, options in [({}, {}), ({}, {"allow_disk_use": False}), ({}, {"sort": [("_id", 1)]}), ({"kind": 3}, {})]:
        expected = [n for n in range(COUNT) if not query or n % 40 == 3]
        assert [each["_id"] for each in events.find(query, **options)] == expected
    # The index gives the first batch, and the sorted files give the rest.
    cursor = events.find()
    first = [next(cursor)["_id"] for _ in range(101)]
    events.delete_one({"_id": 2000})
    assert first + [each["_id"] for each in cursor] == [n for n in range(COUNT) if n != 2000]
    explained = events.find().hint("_id_").explain()["executionStats"]
    assert explained["totalKeysExamined"] < explained["nReturned"] / 2


def test_a_cached_collection_is_sorted_only_if_few_documents_match(new_node):
    with new_node(num_shards=1).start().connect() as client:
        items = client.app.items
        items.insert_many({"_id": n, "n": n} for n in range(8000))
        for step, is_sorted in (2, False), (8, True):
            found = items.find({"n": {"$mod": [step, 0]}})
            assert (found.explain()["executionStats"]["executionStages"]["idIndexKeysExamined"] < 4000) == is_sorted
            assert [each["n"] for each in found] == list(range(0, 8000, step))


def test_a_batch_of_a_cached_collection_visits_each_shard_once(new_node):
    node = new_node(num_shards=2).start()

    def visits():
        with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics") as answer:
            return int(re.search(r'tholos_table_reads_total\{keyspace="app",table="items"\} (\d+)', answer.read().decode())[1])

    with node.connect() as client:
        client.app.items.insert_many({"_id": n, "text": "x" * 480} for n in range(5000))
        cursor = client.app.items.find_raw_batches()
        first, before = next(cursor), visits()
        batches = list(cursor)
    assert [each["_id"] for each in bson.decode_all(b"".join([first, *batches]))] == list(range(5000))
    assert len(batches) == 3 and max(map(len, batches)) < 1 << 20
    assert visits() - before == 2 * len(batches)


def test_batches_of_many_documents_end_near_a_megabyte_unless_the_client_sets_their_size(events):
    sizes = [len(batch) for batch in events.find_raw_batches()]
    assert 1_000_000 < max(sizes) < 1 << 20
    assert [len(batch) for batch in events.find_raw_batches(batch_size=COUNT + 1)] == [sum(sizes)]


def test_a_short_index_read_does_not_wake_the_other_shard(db, node):
    db.c.create_index("n")
    db.c.insert_many({"n": n} for n in range(20))
    threads = Path(f"/proc/{node.started.pid}/task").iterdir()
    named = {(thread / "comm").read_text(): thread for thread in threads}
    shards = [named["shard-0\n"], named["shard-1\n"]]

    def sleeps():
        return [int(re.search(r"\nvoluntary_ctxt_switches:\s+(\d+)", (each / "status").read_text())[1]) for each in shards]

    def leaves_a_shard_asleep():
        before = sleeps()
        for _ in range(3):
            assert len(list(db.c.find({"n": {"$gte": 0}}).sort("n"))) == 20
        return any(old == new for old, new in zip(before, sleeps(), strict=True))

    # Timers wake shards too.
    assert any(leaves_a_shard_asleep() for _ in range(200))


@pytest.mark.parametrize("direction", [1, -1])
def test_an_or_on_later_fields_of_an_index_jumps(db, direction):
    chance = random.Random(1)
    index = [("name", 1), ("due", 1), ("priority", -1), ("locked", 1)]
    jobs = [{"_id": n, "name": "a", "due": None, "priority": n % 2, "locked": None} for n in range(1200)]
    for job in chance.sample(jobs, 30):
        job |= chance.choice([{"due": chance.randrange(100)}, {"locked": chance.randrange(100)}])
    db.jobs.create_index(index)
    db.jobs.insert_many(jobs)
    query = {"name": "a", "$or": [{"locked": None, "due": {"$lte": 50}}, {"locked": {"$lte": 50}}]}
    found = db.jobs.find(query).sort([("due", direction), ("priority", -direction)]).hint(index)
    assert found.explain()["executionStats"]["totalKeysExamined"] < 300
    assert sorted(each["_id"] for each in found) == [each["_id"] for each in db.jobs.find(query).hint([("$natural", 1)])] != []
