# SPDX-License-Identifier: Apache-2.0
"""Reports on a time series come from the summaries of its files, and give what its measurements give one at a time."""

import datetime
import math
import pathlib
import random
import tarfile

import bson
import pytest
from bson import Decimal128, Int64
from nodes import Node, wait_for
from pymongo import ReadPreference

START = datetime.datetime(2024, 3, 1)
HOUR = {"$dateTrunc": {"date": "$at", "unit": "hour"}}
# It changes no document, but keeps the stages behind it from the shards.
BARRIER = [{"$sort": {"_id": 1}}, {"$replaceWith": "$$ROOT"}]
SOURCES = [{"id": 1, "site": "a"}, {"id": 1.0, "site": "A"}, {"id": [2, 3], "site": "b"}, None]
# No two of different types are equal, since the order of the rows would decide which of them is the extreme.
WATTS = [-4, 0, 7, 2**31 - 1, Int64(9), Int64(2**62), 0.25, -1.5, None]
OUTPUTS = {name: {f"${name}": "$watts"} for name in ["sum", "avg", "min", "max"]}
OUTPUTS |= {"count": {"$sum": 1}, "from": {"$min": "$at"}, "to": {"$max": "$at"}, "site": {"$first": "$source.site"}}
OUTPUTS |= {"odd": {"$sum": "$odd"}, "least": {"$min": "$odd"}, "none": {"$max": "$absent"}, "ids": {"$addToSet": "$source.id"}}
PEAKS = [{"$group": {"_id": "$source.id", "most": {"$max": "$watts"}}}]
HOURLY = [{"$match": {"source.site": "a"}}, {"$group": {"_id": HOUR, "mean": {"$avg": "$watts"}}}]
KEYS = [None, "$source", "$source.id", "$source.site", HOUR, {"hour": HOUR, "site": "$source.site"}]
KEYS += [{"$dateTrunc": {"date": "$at", "unit": unit, "binSize": size}} for unit, size in [("minute", 90), ("hour", 2), ("day", 1)]]


def moment(minutes):
    return START + datetime.timedelta(minutes=minutes)


def bounded(comparison, minutes):
    """No index serves the second branch, so the collection is scanned."""
    return {"$or": [{"at": {comparison: moment(minutes)}}, {"source.site": "b"}]}


FILTERS = [{}, {}, {"source.site": "a"}, {"source.id": {"$in": [3, None]}}, {"source.site": {"$regex": "^[ab]"}}, {"watts": 7}]
FILTERS += [bounded(name, minutes) for name in ["$lt", "$lte"] for minutes in [60, 75]]


def measurements(chance, ids):
    """They take four hours. A file of 360 has an entry for each source and hour."""
    for number in ids:
        fields = {"source": chance.choice(SOURCES), "watts": chance.choice(WATTS), "odd": chance.choice([1, 2.5])}
        if chance.random() < 0.02:
            fields["odd"] = chance.choice([math.nan, math.inf])
        present = {name: value for name, value in fields.items() if value is not None or chance.random() < 0.5}
        yield {"_id": number, "at": moment(number // 2 % 240)} | present


def create(db, **options):
    return db.create_collection("readings", timeseries={"timeField": "at", "metaField": "source"}, **options)


def flush(nodes, db):
    for node in nodes:
        node.admin("flush", db.name)


def set_expiry_interval(nodes, seconds):
    for node in nodes:
        with node.connect(directConnection=True) as client:
            client.admin.command("setParameter", ttlMonitorSleepSecs=seconds)


def rows_read(collection, pipeline):
    command = {"aggregate": collection.name, "pipeline": pipeline, "cursor": {}}
    explained = collection.database.command("explain", command, verbosity="executionStats")
    return explained["stages"][0]["$cursor"]["executionStats"]["totalDocsExamined"]


def wait_for_summaries(collection, pipeline=PEAKS, rows=0):
    wait_for(lambda: rows_read(collection, pipeline) <= rows, f"a report that reads at most {rows} rows")


def encoded(cursor):
    """Bytes tell 1 from 1.0. NaN becomes a word, since its sign depends on the order of a sum."""
    return [bson.encode({name: "NaN" if value != value else value for name, value in each.items()}) for each in cursor]  # noqa: PLR0124


def assert_same_as_rows(collection, pipeline, **options):
    expected = encoded(collection.aggregate(BARRIER + pipeline, **options))
    # The second report gives the rows without a file a summary in memory, and the third takes it.
    for _ in range(3):
        assert encoded(collection.aggregate(pipeline, **options)) == expected, (pipeline, options)


def assert_random_reports(collection, chance, count):
    for _ in range(count):
        pipeline = [{"$match": chance.choice(FILTERS)}, {"$group": {"_id": chance.choice(KEYS)} | OUTPUTS}]
        options = {"collation": {"locale": "en", "strength": 2}} if chance.random() < 0.3 else {}
        assert_same_as_rows(collection, pipeline, **options)


@pytest.mark.parametrize("where", ["alone", "in a cluster"])
def test_reports_follow_updates_deletions_and_expiry(request, new_node, where):
    nodes = [new_node(num_shards=2).start()] if where == "alone" else request.getfixturevalue("cluster")
    chance = random.Random(143)
    with nodes[0].connect() as client:
        db = client.summaries
        readings = create(db)
        # The ids of the two files interleave, so that only their keys tell that they share none.
        for rest in 0, 1:
            readings.insert_many(measurements(chance, range(rest, 720, 2)))
            flush(nodes, db)
        wait_for_summaries(readings, [{"$match": FILTERS[2]}, {"$group": {"_id": "$source"} | OUTPUTS}])
        assert_random_reports(readings, chance, 8)
        changes = [
            lambda: readings.insert_many(measurements(chance, range(1000, 1040))),
            lambda: readings.update_one({"_id": 2}, {"$set": {"watts": Int64(2**62 + 1), "source": SOURCES[0]}}),
            lambda: readings.delete_many({"_id": {"$in": [2, 5, 1001]}}),
            lambda: readings.insert_one({"_id": 5, "at": moment(3), "watts": "off", "odd": Decimal128("0.5")}),
        ]
        for change in changes:
            change()
            assert_same_as_rows(readings, [{"$group": {"_id": None} | OUTPUTS}])
            flush(nodes, db)
            assert_random_reports(readings, chance, 1)
        try:
            set_expiry_interval(nodes, 1)
            age = datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None) - moment(10)
            db.command("collMod", "readings", expireAfterSeconds=int(age.total_seconds()))
            wait_for(lambda: readings.count_documents({"at": {"$lt": moment(10)}}) == 0, "the expiry")
            db.command("collMod", "readings", expireAfterSeconds="off")
        finally:
            set_expiry_interval(nodes, 60)
        assert_random_reports(readings, chance, 2)
        flush(nodes, db)
        for node in nodes:
            node.admin("compact", db.name)
        wait_for_summaries(readings)
        assert_random_reports(readings, chance, 3)
        assert readings.distinct("source.site") == ["A", "a", "b"]
        client.drop_database(db)


def test_a_replica_that_has_missed_a_deletion_does_not_decide(cluster):
    with cluster[0].connect() as client:
        readings = create(client.missed)
        readings.insert_many(measurements(random.Random(1), range(200)))
        flush(cluster, client.missed)
        wait_for_summaries(readings)
        try:
            for node in cluster[:2]:
                node.admin("disablehandoff")
            cluster[2].kill()
            readings.delete_one({"_id": 7})
        finally:
            cluster[2].start()
            for node in cluster[:2]:
                node.admin("enablehandoff")
    wait_for(lambda: all(node.admin("status").count("\nUN ") == 3 for node in cluster), "three nodes that are up")
    with cluster[2].connect() as client:
        readings = client.missed.readings
        total = [{"$group": {"_id": None, "n": {"$sum": 1}, "most": {"$max": "$watts"}}}]
        assert next(readings.with_options(read_preference=ReadPreference.NEAREST).aggregate(total))["n"] == 200
        assert next(readings.aggregate(total))["n"] == 199
        client.drop_database("missed")


def summary_files(node):
    return {path: path.stat().st_ino for path in node.data.rglob("*.sum")}


def test_summaries_outlast_a_restart_but_not_their_files(new_node):
    node = new_node(num_shards=1).start()
    with node.connect() as client:
        readings = create(client.shop)
        readings.insert_many(measurements(random.Random(2), range(480)))
        wait_for_summaries(readings, HOURLY)
        flush([node], client.shop)
        readings.insert_many(measurements(random.Random(3), range(480, 490)))
        wait_for_summaries(readings, HOURLY, rows=10)
        with client.start_session(snapshot=True) as session:
            before = encoded(readings.aggregate(HOURLY, session=session))
            readings.delete_many({"_id": {"$gte": 480}})
            assert encoded(readings.aggregate(HOURLY, session=session)) == before != encoded(readings.aggregate(HOURLY))
    ((path, inode),) = summary_files(node).items()
    for damaged in None, 40, -20:
        assert node.terminate() == 0
        if damaged is not None:
            content = bytearray(path.read_bytes())
            content[damaged] ^= 1
            path.write_bytes(content)
        with node.start().connect() as client:
            assert_same_as_rows(client.shop.readings, HOURLY)
            wait_for_summaries(client.shop.readings, HOURLY)
        assert (summary_files(node)[path] == inode) == (damaged is None)
        inode = summary_files(node)[path]
    node.admin("compact", "shop")
    wait_for(lambda: not path.exists(), "the removal of the summary")
    with node.connect() as client:
        wait_for_summaries(client.shop.readings)
    assert len(summary_files(node)) == 1


def test_cuts_within_an_entry_and_other_shards_change_no_report(new_node):
    node = new_node(num_shards=1).start()
    with node.connect() as client:
        readings = create(client.shop)
        readings.insert_many(measurements(random.Random(4), range(480)))
        flush([node], client.shop)
        wait_for_summaries(readings, HOURLY)
        for name, minutes, rows in [("$lt", 60, 0), ("$lte", 60, 480), ("$gte", 75, 480), ("$gt", 239, 0)]:
            pipeline = [{"$match": bounded(name, minutes)}, {"$group": {"_id": HOUR} | OUTPUTS}]
            assert rows_read(readings, pipeline) == rows
            assert_same_as_rows(readings, pipeline)
    assert node.terminate() == 0
    node.settings["num_shards"] = 3
    with node.start().connect() as client:
        assert_same_as_rows(client.shop.readings, [{"$group": {"_id": "$source"} | OUTPUTS}])


def test_each_shard_summarizes_the_files_that_it_shares_with_no_other(new_node):
    node = new_node(num_shards=2).start()
    with node.connect() as client:
        readings = create(client.shop)
        readings.insert_many(measurements(random.Random(5), range(480)))
        flush([node], client.shop)
        wait_for(lambda: rows_read(readings, PEAKS) == 0 and len(summary_files(node)) == 2, "a summary of each shard's file")
    for count in 2, 3:
        assert node.terminate() == 0
        node.settings["num_shards"] = count
        with node.start().connect() as client:
            assert_same_as_rows(client.shop.readings, [{"$group": {"_id": "$source"} | OUTPUTS}])


def test_the_first_format_stays_readable(tmp_path):
    """Never regenerate the fixture. It has the measurements of seed 2."""
    with tarfile.open(pathlib.Path(__file__).with_name("summaries-1.tar.gz")) as archive:
        archive.extractall(tmp_path)
    node = Node(tmp_path, num_shards=1)
    stored = summary_files(node)
    try:
        with node.start().connect() as client:
            pipeline = [{"$group": {"_id": {"hour": HOUR, "source": "$source"}} | OUTPUTS}]
            wait_for_summaries(client.shop.readings, pipeline)
            assert_same_as_rows(client.shop.readings, pipeline)
        assert summary_files(node) == stored != {}
    finally:
        node.kill()
