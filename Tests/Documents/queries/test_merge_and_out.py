# SPDX-License-Identifier: Apache-2.0
"""`$merge` writes as a sequence of upserts does, and `$out` keeps its target's indexes."""

import pytest
from pymongo.errors import OperationFailure

ANY_CASE = {"locale": "en", "strength": 2}


def merge(db, documents, collation=None, **options):
    db.aggregate([{"$documents": documents}, {"$merge": {"into": "c", **options}}], collation=collation)


def code(action, *arguments, **options):
    with pytest.raises(OperationFailure) as failure:
        action(*arguments, **options)
    return failure.value.code


def test_a_document_takes_the_unique_value_that_an_earlier_one_frees(db):
    db.c.create_index("desk", unique=True)
    db.c.insert_one({"_id": "ann", "desk": 1})
    merge(db, [{"_id": "ann", "desk": 2}, {"_id": "bob", "desk": 1}, {"_id": "bob", "desk": 3}, {"desk": 1}])
    assert [each["_id"] for each in db.c.find().sort("desk")][1:] == ["ann", "bob"]


def test_an_evicted_match_is_inserted_again(db):
    db.create_collection("c", capped=True, size=4096, max=2).insert_one({"_id": 1})
    merge(db, [{"_id": 2}, {"_id": 3}, {"_id": 1}])
    assert list(db.c.find()) == [{"_id": 3}, {"_id": 1}]


def test_the_validator_judges_the_result_and_comes_before_unique_keys(db):
    db.create_collection("c", validator={"name": {"$exists": True}}).create_index("sku", unique=True)
    merge(db, [{"_id": 1, "sku": 1, "name": "lamp"}, {"sku": 1, "sold": 3}], on="sku")
    assert list(db.c.find()) == [{"_id": 1, "sku": 1, "name": "lamp", "sold": 3}]
    assert code(db.c.update_one, {"_id": 1, "sku": 2}, {"$set": {"sold": 0}}, upsert=True) == 121
    assert code(db.c.insert_one, {"_id": 1}) == 121


def test_matches_have_the_collation_of_the_index(db):
    db.c.create_index("mail", unique=True, collation=ANY_CASE)
    db.c.insert_one({"_id": 1, "mail": "Ann"})
    assert code(merge, db, [{"mail": "ann"}], on="mail", whenNotMatched="discard") == 51183
    merge(db, [{"mail": "ann"}], ANY_CASE, on="mail", whenNotMatched="fail")
    assert list(db.c.find()) == [{"_id": 1, "mail": "ann"}]


@pytest.mark.parametrize(("mode", "error"), [("insert", 11000), ("discard", 51183), ("fail", 13113)])
def test_an_index_of_another_collation_serves_keys_that_are_spelled_alike(db, mode, error):
    db.c.create_index("mail", unique=True, collation=ANY_CASE)
    db.c.insert_one({"_id": 1, "mail": "Ann"})
    new = [] if mode == "fail" else [{"_id": 2, "mail": "Bob"}]
    merge(db, [{"mail": "Ann", "n": 1}, *new], on="mail", whenNotMatched=mode)
    assert code(merge, db, [{"mail": "ann", "n": 2}], on="mail", whenNotMatched=mode) == error
    assert list(db.c.find()) == [{"_id": 1, "mail": "Ann", "n": 1}, *(new if mode == "insert" else [])]
    assert code(merge, db, [{"n": 1}], on="n") == 51183


def test_out_keeps_the_collations_of_indexes(db):
    db.create_collection("c", collation=ANY_CASE).create_index("name")
    for key in ("code", [("body", "text")]):
        db.c.create_index(key, collation={"locale": "simple"})
    before = db.c.index_information()
    db.aggregate([{"$documents": [{}]}, {"$out": "c"}])
    assert db.c.index_information() == before
    assert before["_id_"]["collation"] == db.c.options()["collation"]
