# SPDX-License-Identifier: Apache-2.0
"""Writes that share their rounds: ordered batches with a history, bulks that repeat a key, and many clients of one row."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from nodes import connect
from pymongo import DeleteOne, ReturnDocument, UpdateOne
from pymongo.errors import BulkWriteError


@pytest.fixture(params=["node", "cluster"])
def shop(request):
    servers = request.getfixturevalue(request.param)
    with connect(servers if request.param == "cluster" else [servers], localThresholdMS=5000) as client:
        yield client.shared_rounds
        client.drop_database("shared_rounds")


def test_the_events_of_ordered_batches_keep_their_order(shop):
    keys = random.Random(1).sample(range(1000), 600)
    repeated = [keys[n % 7] for n in range(30)]
    expected = keys + keys[::-20] + repeated

    collection = shop.create_collection("c")
    with collection.watch() as stream:
        collection.insert_many({"_id": key, "n": 0} for key in keys)
        collection.bulk_write([UpdateOne({"_id": key}, {"$inc": {"n": 1}}) for key in keys[::-20] + repeated])
        assert [next(stream)["documentKey"]["_id"] for _ in expected] == expected


def test_an_ordered_batch_keeps_its_order_after_it_has_used_up_its_time_on_the_shard(shop):
    """The second update of document 0 is cheap enough to be planned on the shard. The update of 1 then takes all the time."""

    def costing(count):
        return [{"$set": {"n": {"$add": ["$n", {"$sum": {"$map": {"input": {"$range": ["$_id", count]}, "in": 1}}}]}}}]

    shop.c.insert_many({"_id": key, "n": 0} for key in range(2))
    with shop.c.watch() as stream:
        for count in (3, 10, 30, 100, 300, 1000):
            updates = [(0, {"$inc": {"n": 1}}), (0, costing(count)), (1, costing(20_000))]
            shop.c.bulk_write([UpdateOne({"_id": key}, update) for key, update in updates])
            assert [next(stream)["documentKey"]["_id"] for _ in updates] == [0, 0, 1], count


@pytest.mark.parametrize("ordered", [True, False])
def test_a_bulk_that_repeats_keys_has_the_results_of_single_writes(shop, ordered):
    chance = random.Random(ordered)
    operations, expected = [], {}
    for n in range(120):
        key = chance.randrange(5)
        if chance.random() < 0.1:
            operations.append(DeleteOne({"_id": key}))
            expected.pop(key, None)
        else:
            operations.append(UpdateOne({"_id": key}, {"$push": {"seen": n}}, upsert=True))
            expected.setdefault(key, []).append(n)
    if not ordered:
        # A driver sorts the statements of an unordered bulk by their kinds.
        operations = [operation for operation in operations if isinstance(operation, UpdateOne)]
        expected = {}
        for operation in operations:
            expected.setdefault(operation._filter["_id"], []).append(operation._doc["$push"]["seen"])
    shop.c.bulk_write(operations, ordered=ordered)
    assert {document["_id"]: document["seen"] for document in shop.c.find()} == expected


def test_an_ordered_bulk_ends_at_a_failure_that_an_earlier_statement_causes(shop):
    shop.c.insert_many({"_id": key, "n": 0} for key in range(3))
    increment = {"$inc": {"n": 1}}
    changes = [(0, increment), (1, increment), (0, {"$set": {"n": "text"}}), (0, increment), (2, increment), (1, increment)]
    with pytest.raises(BulkWriteError) as failure:
        shop.c.bulk_write([UpdateOne({"_id": key}, change) for key, change in changes])
    assert [error["index"] for error in failure.value.details["writeErrors"]] == [3]
    assert [document["n"] for document in shop.c.find().sort("_id")] == ["text", 1, 0]


def test_each_client_of_a_hot_document_gets_a_number_of_its_own(shop):
    shop.c.insert_one({"_id": 1, "left": 90})

    def buy(_):
        available = {"_id": 1, "left": {"$gt": 0}}
        bought = shop.c.find_one_and_update(available, {"$inc": {"left": -1}}, return_document=ReturnDocument.AFTER)
        return bought and bought["left"]

    with shop.c.watch() as stream, ThreadPoolExecutor(16) as pool:
        assert sorted(left for left in pool.map(buy, range(120)) if left is not None) == list(range(90))
        assert [next(stream)["updateDescription"]["updatedFields"]["left"] for _ in range(90)] == list(range(89, -1, -1))
