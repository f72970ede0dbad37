# SPDX-License-Identifier: Apache-2.0
"""Validators, the conversion of indexes by `collMod`, and `validate`."""

import datetime

import pytest
from nodes import wait_for
from pymongo.errors import DuplicateKeyError, OperationFailure, WriteError


def test_an_index_becomes_unique_in_two_steps(db):
    db.c.insert_many([{"_id": 1, "a": 1}, {"_id": 2, "a": 1}, {"_id": 3, "a": 2}])
    db.c.create_index("a")

    def change(**option):
        return db.command("collMod", "c", index={"name": "a_1"} | option)

    with pytest.raises(OperationFailure, match="prepareUnique"):
        change(unique=True)
    assert change(prepareUnique=True)["prepareUnique_new"] is True
    with pytest.raises(DuplicateKeyError):
        db.c.insert_one({"a": 2})
    assert db.c.count_documents({"a": 1}) == 2
    with pytest.raises(OperationFailure) as failure:
        change(unique=True)
    assert (failure.value.code, failure.value.details["violations"]) == (359, [{"ids": [1, 2]}])
    db.c.delete_one({"_id": 1})
    db.command("collMod", "c", index={"name": "a_1", "unique": True}, dryRun=True)
    assert "unique" not in db.c.index_information()["a_1"]
    assert change(unique=True)["unique_new"] is True
    assert db.c.index_information()["a_1"] == {"v": 2, "key": [("a", 1)], "unique": True}
    with pytest.raises(DuplicateKeyError):
        db.c.insert_one({"a": 1})
    change(forceNonUnique=True)
    db.c.insert_one({"a": 1})


def failed_rules(collection, document):
    with pytest.raises(WriteError) as failure:
        collection.insert_one(document)
    return failure.value.details["errInfo"]["details"]


def test_an_error_names_the_failed_rules(db):
    properties = {"_id": {}, "age": {"description": "in years", "minimum": 0, "bsonType": "int"}, "name": {}}
    schema = {"required": ["name", "age"], "properties": properties, "additionalProperties": False}
    people = db.create_collection("people", validator={"$jsonSchema": schema})
    minimum = {"operatorName": "minimum", "specifiedAs": {"minimum": 0}, "reason": "comparison failed", "consideredValue": -1}
    age = {"propertyName": "age", "description": "in years", "details": [minimum]}
    assert failed_rules(people, {"age": -1, "x": 1})["schemaRulesNotSatisfied"] == [
        {"operatorName": "properties", "propertiesNotSatisfied": [age]},
        {"operatorName": "additionalProperties", "specifiedAs": {"additionalProperties": False}, "additionalProperties": ["x"]},
        {"operatorName": "required", "specifiedAs": {"required": ["name", "age"]}, "missingProperties": ["name"]},
    ]
    db.command("collMod", "people", validator={"age": {"$gt": 0, "$lt": 150}})
    limit = {"operatorName": "$lt", "specifiedAs": {"age": {"$lt": 150}}, "reason": "comparison failed", "consideredValue": 200}
    assert failed_rules(people, {"age": 200}) == {"operatorName": "$and", "clausesNotSatisfied": [{"index": 1, "details": limit}]}


def test_a_validator_knows_the_time(db):
    past = db.create_collection("past", validator={"$expr": {"$lt": ["$at", "$$NOW"]}})
    past.insert_one({"at": datetime.datetime(2020, 1, 1)})
    assert failed_rules(past, {"at": datetime.datetime(9000, 1, 1)})["operatorName"] == "$expr"


def test_a_warning_is_logged_and_validate_counts_the_document(node, db):
    db.create_collection("c", validator={"a": {"$exists": True}}, validationAction="warn").insert_one({"_id": "x\ny"})
    wait_for(lambda: f'Document "x\\ny" of "{db.name}.c" fails validation' in node.read_log(), "the warning")
    report = db.validate_collection("c")
    assert (report["valid"], report["nNonCompliantDocuments"], len(report["warnings"])) == (True, 1, 1)


@pytest.mark.parametrize("full", [False, True])
def test_validate_finds_every_key(db, full):
    db.c.insert_many([{"_id": n, "tags": list(range(n, n + 10)), "name": f"N{n}" * (n % 3)} for n in range(30)])
    db.c.create_index([("tags", -1), ("name", 1)], name="tags")
    db.c.create_index("name", name="name", collation={"locale": "en"}, partialFilterExpression={"_id": {"$lt": 5}})
    db.c.update_many({}, {"$pop": {"tags": 1}})
    report = db.validate_collection("c", full=full)
    assert (report["errors"], report["keysPerIndex"]) == ([], {"_id_": 30, "tags": 270, "name": 5})
    assert [details["isMultikey"] for details in report["indexDetails"].values()] == [False, True, False]
