# SPDX-License-Identifier: Apache-2.0
"""Views: their definitions, reading through them, and what they refuse."""

import pytest
from cassandra import InvalidRequest
from cassandra.cluster import Cluster
from nodes import without_times
from pymongo.errors import OperationFailure

EVEN = [{"$match": {"even": True}}, {"$project": {"n": 1, "next": 1}}]
ANY_CASE = {"locale": "en", "strength": 2}


def code(database, *command, **fields):
    """The error code of a command; 0 if it succeeds."""
    try:
        database.command(*command, **fields)
    except OperationFailure as failure:
        return failure.code
    return 0


@pytest.fixture
def view(db):
    db.c.insert_many([{"_id": n, "n": n, "next": n + 2, "even": n % 2 == 0} for n in range(40)])
    return db.create_collection("v", viewOn="c", pipeline=EVEN)


def test_every_read_goes_through_the_pipeline(db, view):
    assert list(view.find({"n": {"$gt": 5}}, {"n": 1, "_id": 0}).sort("n", -1).skip(1).limit(2)) == [{"n": 36}, {"n": 34}]
    assert view.find_one({"even": True}) is view.find_one({"_id": 1}) is None
    assert (view.estimated_document_count(), view.count_documents({"n": {"$lt": 4}})) == (20, 2)
    assert view.distinct("n", {"n": {"$lt": 4}}) == [0, 2]
    assert len(list(view.find(batch_size=3))) == 20
    assert view.find_one(sort=[("$natural", -1)])["n"] == 38
    assert [found["n"] for found in view.find({"$expr": {"$eq": ["$n", "$$n"]}}, let={"n": 4})] == [4]
    below = {"$match": {"$expr": {"$lt": ["$n", "$$own"]}}}
    stages = [
        {"$match": {"_id": 34}},
        {"$lookup": {"from": "v", "localField": "next", "foreignField": "n", "as": "joined"}},
        {"$lookup": {"from": "v", "let": {"own": "$n"}, "pipeline": [below, {"$count": "n"}], "as": "below"}},
        {"$graphLookup": {"from": "v", "startWith": "$n", "connectFromField": "next", "connectToField": "n", "as": "chain"}},
        {"$project": {"_id": 0, "joined": 1, "below": 1, "chain": {"$size": "$chain"}}},
        {"$unionWith": {"coll": "v", "pipeline": [{"$count": "all"}]}},
    ]
    joined = [{"_id": 36, "n": 36, "next": 38}]
    assert list(db.c.aggregate(stages)) == [{"joined": joined, "below": [{"n": 17}], "chain": 3}, {"all": 20}]


def test_a_filter_reaches_the_indexes_of_the_source_only_where_that_is_the_same(db, view):
    db.c.create_index("n")
    outer = db.create_collection("outer", viewOn="v", pipeline=[{"$unset": "next"}, {"$set": {"twice": {"$add": ["$n", "$n"]}}}])
    assert list(outer.find({"n": 6, "twice": 12})) == [{"_id": 6, "n": 6, "twice": 12}]
    assert outer.find({"n": 6, "twice": 12}).explain()["executionStats"]["totalDocsExamined"] == 1
    assert outer.find_one({"next": 8}) is None
    first = db.create_collection("first", viewOn="c", pipeline=[{"$limit": 3}, {"$project": {"n": "$next", "_id": 0}}])
    assert [list(first.find(query)) for query in ({"n": 2}, {"n": 6}, {"_id": 0})] == [[{"n": 2}], [], []]


def test_a_view_is_listed_changed_and_dropped(db, view):
    entry = {"name": "v", "type": "view", "options": {"viewOn": "c", "pipeline": EVEN}, "info": {"readOnly": True}}
    assert list(db.list_collections(filter={"type": "view"})) == [entry]
    assert (db.command("dbStats")["views"], db.command("dbStats")["objects"]) == (1, 40)
    assert (code(db, "create", "v", viewOn="c", pipeline=EVEN), code(db, "create", "v", viewOn="c")) == (0, 48)
    db.command("collMod", "v", pipeline=[{"$count": "n"}])
    assert view.find_one() == {"n": 40}
    db.c.drop()
    assert view.find_one() is None
    assert without_times(db.command("drop", "v")) == {"ns": view.full_name, "ok": 1}
    assert db.list_collection_names() == []


def test_a_view_takes_no_writes(client, db, view):
    for command in [
        {"insert": "v", "documents": [{}]},
        {"update": "v", "updates": [{"q": {}, "u": {}, "upsert": True}]},
        {"delete": "v", "deletes": [{"q": {}, "limit": 0}]},
    ]:
        assert db.command(command)["writeErrors"][0]["code"] == 166
    for command in [
        {"findAndModify": "v", "remove": True},
        {"createIndexes": "v", "indexes": [{"key": {"n": 1}, "name": "n"}]},
        {"dropIndexes": "v", "index": "*"},
        {"listIndexes": "v"},
        {"collStats": "v"},
        {"validate": "v"},
        {"aggregate": "c", "pipeline": [{"$out": "v"}], "cursor": {}},
        {"aggregate": "c", "pipeline": [{"$merge": "v"}], "cursor": {}},
    ]:
        assert code(db, command) == 166, command
    assert code(client.admin, "renameCollection", view.full_name, to=f"{db.name}.w") == 166
    assert code(client.admin, "renameCollection", db.c.full_name, to=view.full_name, dropTarget=True) == 48
    assert (sorted(db.list_collection_names()), db.c.count_documents({})) == (["c", "v"], 40)


def test_cycles_depth_and_writing_stages_are_refused(db):
    for level in range(1, 21):
        db.create_collection(f"v{level}", viewOn=f"v{level - 1}", check_exists=False)
    assert db.v20.find_one() is None
    assert code(db, "create", "v21", viewOn="v20") == code(db, "create", "v0", viewOn="c") == 165
    assert code(db, "collMod", "v1", viewOn="c", pipeline=[{"$facet": {"f": [{"$unionWith": "v3"}]}}]) == 5
    assert code(db, "create", "w", viewOn="w") == 5
    assert code(db, "create", "w", viewOn="c", pipeline=[{"$out": "x"}]) == 167
    assert code(db, "create", "w", viewOn="c", pipeline=[{"$nothing": 1}]) == 40324
    assert code(db, "collMod", "v1", validator={"a": 1}) == 72


def test_a_view_has_its_own_collation(db):
    db.create_collection("c", collation=ANY_CASE).insert_one({"name": "Ada"})
    assert db.create_collection("plain", viewOn="c").find_one({"name": "ADA"}) is None
    assert db.create_collection("v", viewOn="c", collation=ANY_CASE).count_documents({"name": "ADA"}) == 1
    assert code(db, "find", "v", collation={"locale": "fr"}) == code(db, "create", "w", viewOn="v") == 167


def test_a_text_search_needs_a_view_without_stages(db):
    db.c.insert_one({"_id": 1, "shown": "a", "hidden": "secret"})
    db.c.create_index([("hidden", "text")])
    search = [{"$match": {"$text": {"$search": "secret"}}}, {"$project": {"found": {"$gt": [{"$meta": "textScore"}, 0]}}}]
    assert list(db.create_collection("all", viewOn="c").aggregate(search)) == [{"_id": 1, "found": True}]
    db.create_collection("v", viewOn="c", pipeline=[{"$unset": "hidden"}])
    assert code(db, "aggregate", "v", pipeline=search, cursor={}) == 17313
    assert code(db, "find", "v", projection={"shown": {"$slice": 1}}) == 28667


def test_a_backup_holds_views(node, client, db, view, tmp_path):
    node.admin("backup", tmp_path / "backup", db.name)
    client.drop_database(db)
    node.admin("restore", tmp_path / "backup")
    assert view.count_documents({}) == 20


def test_cql_does_not_take_a_view_for_an_empty_table(node, db, view):
    with Cluster(["127.0.0.1"], port=node.cql_port) as driver, driver.connect(db.name) as session:
        assert list(driver.metadata.keyspaces[db.name].tables) == ["c"]
        for statement in ["SELECT * FROM v", "DROP TABLE v"]:
            with pytest.raises(InvalidRequest, match="view of documents"):
                session.execute(statement)
