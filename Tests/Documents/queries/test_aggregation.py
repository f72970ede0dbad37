# SPDX-License-Identifier: Apache-2.0
"""Pipelines that need a server: those that write, and those that report on a collection."""

import pytest
from pymongo.errors import OperationFailure


def test_out_replaces_the_target_and_keeps_its_indexes(db):
    db.source.insert_many({"_id": n, "k": n} for n in range(3))
    db.target.insert_one({"_id": "old"})
    db.target.create_index("k", unique=True)
    db.command("aggregate", "source", pipeline=[{"$out": "target"}], cursor={"batchSize": 0})
    assert list(db.target.find()) == list(db.source.find())
    assert db.target.index_information()["k_1"]["unique"]


def test_out_that_fails_changes_nothing(db):
    db.source.insert_many([{"k": 1}, {"k": 1}])
    db.target.insert_one({"_id": "old"})
    db.target.create_index("k", unique=True)
    with pytest.raises(OperationFailure) as failure:
        db.source.aggregate([{"$out": "target"}])
    assert failure.value.code == 11000
    assert list(db.target.find()) == [{"_id": "old"}]
    assert sorted(db.list_collection_names()) == ["source", "target"]


def test_merge_updates_a_key_that_the_same_batch_inserted(db):
    db.source.insert_many([{"k": "a", "n": 1}, {"k": "b", "n": 2}, {"k": "a", "n": 4}])
    db.totals.create_index("k", unique=True)
    add = [{"$set": {"n": {"$add": ["$n", "$$new.n"]}}}]
    for _ in range(2):
        db.source.aggregate([{"$unset": "_id"}, {"$merge": {"into": "totals", "on": "k", "whenMatched": add}}])
    assert {total["k"]: total["n"] for total in db.totals.find()} == {"a": 10, "b": 4}


def test_statistics_count_documents_and_uses_of_an_index(db):
    db.things.insert_many({"k": n} for n in range(3))
    db.things.create_index("k")
    assert db.things.find_one({"k": 1})["k"] == 1
    uses = {index["name"]: index["accesses"]["ops"] for index in db.things.aggregate([{"$indexStats": {}}])}
    assert uses == {"_id_": 0, "k_1": 1}
    statistics = db.things.aggregate([{"$collStats": {"count": {}, "storageStats": {}}}]).next()
    assert (statistics["count"], statistics["storageStats"]["nindexes"]) == (3, 2)


def test_the_longest_nested_pipelines_run(db):
    db.things.insert_one({"_id": 1})
    pipeline = []
    for _ in range(20):
        pipeline = [{"$unionWith": {"coll": "things", "pipeline": pipeline}}] + [{"$skip": 0}] * 999
    assert len(list(db.things.aggregate(pipeline))) == 21
