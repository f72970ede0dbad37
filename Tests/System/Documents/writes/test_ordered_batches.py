# SPDX-License-Identifier: Apache-2.0
"""An ordered batch stores nothing after its first error, also if a rival causes that error at the same moment."""

import contextlib
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from bson import Binary, Int64, ObjectId
from nodes import connect
from pymongo import DeleteOne, InsertOne, UpdateOne
from pymongo.errors import BulkWriteError
from raw_retries import Connection

RIVALS, RACES = 3, 30


def upsert(document):
    return UpdateOne(document, {"$set": {"n": 1}}, upsert=True)


def check_races(c, statement, lock_place, length, lock_field, races=RACES):
    """All rivals write the same value of `lock_field` at one place of their batches."""
    start = threading.Barrier(RIVALS)

    def document(race, rival, place):
        own = {"_id": f"{race}/{rival}/{place}", "race": race, "rival": rival, "place": place}
        return own | {lock_field: f"{race}"} if place == lock_place else own

    def run(rival):
        won = []
        for race in range(races):
            start.wait(60)
            try:
                c.bulk_write([statement(document(race, rival, place)) for place in range(length)])
                won.append(race)
            except BulkWriteError as error:
                assert [(each["index"], each["code"]) for each in error.details["writeErrors"]] == [(lock_place, 11000)]
        return won

    with ThreadPoolExecutor(RIVALS) as pool:
        wins = list(pool.map(run, range(RIVALS)))
    assert sorted(race for won in wins for race in won) == list(range(races))
    expected = [
        (race, rival, place)
        for race in range(races)
        for rival in range(RIVALS)
        for place in range(length if race in wins[rival] else lock_place)
    ]
    assert sorted((each["race"], each["rival"], each["place"]) for each in c.find()) == expected


@pytest.mark.parametrize("statement", [InsertOne, upsert])
@pytest.mark.parametrize(("lock_place", "length"), [(0, 4), (2, 6), (11, 24)])
@pytest.mark.parametrize("kind", ["plain", "unique index", "history"])
def test_a_lone_node_stops_at_any_statement(node, db, statement, lock_place, length, kind):
    db.create_collection("c")
    if kind == "unique index":
        db.c.create_index("lock", unique=True, sparse=True)
    if kind == "history":
        node.admin("enablehistory", db.name)
    check_races(db.c, statement, lock_place, length, "lock" if kind == "unique index" else "_id")


@pytest.fixture
def shop(cluster):
    with connect(cluster, localThresholdMS=5000) as client:
        yield client.ordered_batches
        client.drop_database("ordered_batches")


@pytest.mark.parametrize("kind", ["plain", "unique index", "history"])
def test_a_cluster_stops_at_any_statement(cluster, shop, kind):
    if kind == "history":
        cluster[0].admin("enablehistory", shop.name)
    # The first batches go one by one, and the long ones give the database its locks.
    shapes = [(InsertOne, 1, 4), (InsertOne, 9, 16), (upsert, 4, 8)]
    for number, (statement, lock_place, length) in enumerate(shapes):
        c = shop.create_collection(f"c{number}")
        if kind == "unique index":
            c.create_index("lock", unique=True, sparse=True)
        check_races(c, statement, lock_place, length, "lock" if kind == "unique index" else "_id", races=3)
    assert (shop.name in cluster[0].admin("historystats")) == (kind == "history")


def test_a_shared_object_id_is_a_lock_among_new_ones(shop):
    """The ids of each batch ascend, as if its driver had just made them."""
    c, start = shop.create_collection("c"), threading.Barrier(RIVALS)
    carts, seats, receipts = ([ObjectId() for _ in range(count)] for count in (4 * RIVALS, 4, 4 * RIVALS))

    def buy(buyer):
        for seat, cart, receipt in zip(seats, carts[buyer::RIVALS], receipts[buyer::RIVALS], strict=True):
            start.wait(60)
            with contextlib.suppress(BulkWriteError):
                c.insert_many([{"_id": cart}, {"_id": seat, "buyer": buyer}, {"_id": receipt, "seat": seat, "buyer": buyer}])

    with ThreadPoolExecutor(RIVALS) as pool:
        list(pool.map(buy, range(RIVALS)))
    tickets = sorted((each["seat"], each["buyer"]) for each in c.find({"seat": {"$exists": True}}))
    assert tickets == [(seat, c.find_one(seat)["buyer"]) for seat in seats]


def test_retries_through_other_nodes_repeat_the_answers_of_long_batches(cluster, shop):
    shop.c.insert_many({"_id": key, "n": "text" if key == 17 else 0} for key in range(20))
    commands = [
        ({"update": "c", "updates": [{"q": {"_id": key // 2}, "u": {"$inc": {"n": 1}}} for key in range(40)]}, 34, [34]),
        ({"delete": "c", "deletes": [{"q": {"_id": key}, "limit": 1} for key in range(16)]}, 16, []),
        ({"insert": "c", "documents": [{"_id": key, "n": 7} for key in (0, 1, 2, 3, 16, 4, 5)]}, 4, [4]),
    ]
    session = {"id": Binary.from_uuid(uuid.uuid4())}
    connections = [Connection(node) for node in cluster[:2]]
    for number, (command, count, errors) in enumerate(commands):
        for connection in connections:
            reply = connection.run(command | {"$db": shop.name, "lsid": session, "txnNumber": Int64(number)})
            assert (reply["n"], [each["index"] for each in reply.get("writeErrors", [])]) == (count, errors)
    assert {each["_id"]: each["n"] for each in shop.c.find()} == {0: 7, 1: 7, 2: 7, 3: 7, 16: 2, 17: "text", 18: 0, 19: 0}


def test_a_history_starts_and_ends_in_a_database_that_has_locks(cluster, shop):
    shop.c.insert_many({"_id": key} for key in range(16))
    with shop.c.watch() as stream:
        shop.c.bulk_write([DeleteOne({"_id": key}) for key in reversed(range(16))])
        assert [next(stream)["documentKey"]["_id"] for _ in range(16)] == list(reversed(range(16)))
    cluster[0].admin("disablehistory", shop.name)
    shop.c.insert_many({"_id": key} for key in range(16))
    assert shop.c.count_documents({}) == 16
    assert shop.name not in cluster[0].admin("historystats")
