# SPDX-License-Identifier: Apache-2.0
"""What writes of documents leave on the disk."""

import random

import pytest
from bson import Decimal128, Int64, ObjectId
from pymongo.errors import DuplicateKeyError


def stored_size(node, database, table):
    node.admin("flush", database)
    return sum(file.stat().st_size for file in node.data.glob(f"data/{database}/*{table}*/*.sst"))


@pytest.mark.parametrize("noise", [0, 1000])
def test_compaction_uses_a_dictionary_only_if_it_saves_much(node, db, noise):
    chance = random.Random(1)
    names = [chance.randbytes(40).hex() for _ in range(10)]
    documents = [{"_id": n, "noise": chance.randbytes(noise)} | dict.fromkeys(names, n % 7) for n in range(5000)]
    db.readings.insert_many(documents)
    before = stored_size(node, db.name, "readings")
    node.admin("compact", db.name, "readings")
    share = stored_size(node, db.name, "readings") / before
    assert share > 0.95 if noise else share < 0.5
    assert list(db.readings.find().sort("_id")) == documents


def test_find_and_modify_stores_its_result_only_for_a_client_that_may_retry(cluster):
    document = {"_id": 1, "noise": random.Random(1).randbytes(100_000)}
    for count, is_retryable in enumerate([False, True], 1):
        with cluster[0].connect(retryWrites=is_retryable, w=3) as client:
            update = {"$inc": {"n": 1}, "$setOnInsert": document}
            found = client.images.c.find_one_and_update({"_id": 1}, update, upsert=True, return_document=True)
            assert found == document | {"n": count}
            assert (stored_size(cluster[0], "images", "receipts") > 100_000) == is_retryable
            if is_retryable:
                client.drop_database("images")


def test_an_insert_with_a_used_id_keeps_the_claims_of_the_stored_document_only(db):
    db.c.create_index("email", unique=True)
    db.c.insert_one({"_id": 1, "email": "a"})
    for email in "ab":
        with pytest.raises(DuplicateKeyError, match="index: _id_"):
            db.c.insert_one({"_id": 1, "email": email})
    db.c.insert_one({"_id": 2, "email": "b"})
    with pytest.raises(DuplicateKeyError, match="index: email_1"):
        db.c.insert_one({"_id": 3, "email": "a"})


@pytest.mark.parametrize("direction", [1, -1])
def test_a_value_has_the_same_claim_alone_and_in_an_array(db, direction):
    db.c.create_index([("v", direction)], unique=True)
    values = [None, True, 1, Int64(2), 2.5, Decimal128("3.1"), "a\0b", "long" * 200, ObjectId(), b"x", {"a": 1}]
    db.c.insert_one({"v": values})
    for value in values:
        with pytest.raises(DuplicateKeyError):
            db.c.insert_one({"v": value})
