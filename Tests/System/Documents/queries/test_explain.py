# SPDX-License-Identifier: Apache-2.0
"""`explain` and the log of slow queries tell what really ran."""

import pytest
from cassandra.cluster import Cluster
from nodes import wait_for

FILTER = {"a": 3}
COMMANDS = [
    ({"find": "c", "filter": FILTER, "projection": {"a": 1}, "sort": {"b": 1}}, ["PROJECTION_DEFAULT", "SORT"]),
    ({"aggregate": "c", "pipeline": [{"$match": FILTER}, {"$out": "other"}], "cursor": {}}, []),
    ({"count": "c", "query": FILTER}, ["COUNT"]),
    ({"distinct": "c", "key": "b", "query": FILTER}, []),
    ({"update": "c", "updates": [{"q": FILTER, "u": {"$set": {"b": 0}}, "multi": True}]}, ["UPDATE"]),
    ({"delete": "c", "deletes": [{"q": FILTER, "limit": 0}]}, ["DELETE"]),
    ({"findAndModify": "c", "query": FILTER, "sort": {"b": 1}, "remove": True}, ["DELETE", "SORT"]),
]


@pytest.fixture
def filled(db):
    db.c.insert_many({"_id": number, "a": number % 100, "b": -number} for number in range(500))
    return db


def stages(plan):
    return [plan["stage"], *(stages(plan["inputStage"]) if "inputStage" in plan else [])]


def test_every_command_shows_its_plan_and_its_counts(filled):
    for keys, usual in [(0, (["COLLSCAN"], 500)), (5, (["FETCH", "IXSCAN"], 5))]:
        for command, above in COMMANDS:
            scan, examined = (["COUNT_SCAN"], 0) if keys and "count" in command else usual
            planned = filled.command("explain", command, verbosity="queryPlanner")
            assert stages(planned["queryPlanner"]["winningPlan"]) == above + scan and "executionStats" not in planned
            for verbosity in ["executionStats", "allPlansExecution"]:
                ran = filled.command("explain", command, verbosity=verbosity)["executionStats"]
                assert stages(ran["executionStages"]) == above + scan, command
                assert (ran["totalKeysExamined"], ran["totalDocsExamined"]) == (keys, examined), command
                assert ("allPlansExecution" in ran) == (verbosity == "allPlansExecution")
        filled.c.create_index("a")
    assert filled.c.count_documents({"b": {"$lte": 0}}) == 500 and filled.list_collection_names() == ["c"]


@pytest.mark.parametrize(
    "condition",
    [
        {"$eq": ["$a", "$$key"]},
        {"$and": [{"$lt": ["$b", 1]}, {"$eq": ["$$key", "$a"]}]},
        {"$and": [{"$lte": ["$$key", "$a"]}, {"$lt": ["$a", {"$add": ["$$key", 1]}]}]},
    ],
)
def test_a_lookup_with_a_pipeline_uses_the_other_index(filled, condition):
    filled.c.create_index("a")
    lookup = {"from": "c", "let": {"key": "$_id"}, "pipeline": [{"$match": {"$expr": condition}}], "as": "found"}
    pipeline = [{"$match": {"_id": {"$lt": 3}}}, {"$lookup": lookup}, {"$unwind": "$found"}]
    explained = filled.command("explain", {"aggregate": "c", "pipeline": pipeline, "cursor": {}}, verbosity="executionStats")
    cursor, joined, unwound = explained["stages"]
    assert cursor["$cursor"]["executionStats"]["nReturned"] == 3
    assert (joined["$lookup"], joined["indexesUsed"], joined["collectionScans"]) == (lookup, ["a_1"], 0)
    assert joined["totalDocsExamined"] == unwound["nReturned"] == 15


def test_a_slow_query_is_logged_without_its_values_and_with_its_index(new_node):
    node = new_node(document_slow_query_threshold="1ms").start()
    with node.connect() as client:
        client.shop.orders.insert_many({"who": "ada", "total": number} for number in range(20_000))
        query = {"total": {"$gt": 987654}, "who": "secret", "line\nbreak": {"$ne": "secret"}, "$expr": {"$ne": ["$x", "secret"]}}
        assert not list(client.shop.orders.find({"$and": [{"$expr": {"$ne": [{"$range": [0, 50]}, 0]}}, query]}).sort("placed", -1))
    line = wait_for(lambda: [line for line in node.read_log().splitlines() if "Slow query" in line], "the line")[0]
    assert '"shop.orders"' in line and "COLLSCAN > SORT, examined 0 keys and 20000 documents, matched 0" in line
    assert line.replace(" ", "").endswith('suggestedindex{"who":1,"placed":-1,"total":1}')
    assert "secret" not in node.read_log() and "987654" not in node.read_log()
    with Cluster(["127.0.0.1"], port=node.cql_port) as cluster:
        listed = cluster.connect().execute("SELECT * FROM system_views.slow_queries WHERE protocol = 'documents'").one()
    assert (listed.table_name, listed.rows_read, listed.rows_filtered, listed.rows_returned) == ("orders", 20_000, 20_000, 0)
    assert listed.statement.startswith("COLLSCAN > SORT; filter ") and "secret" not in listed.statement
