# SPDX-License-Identifier: Apache-2.0
"""Rules of the query language that recorded answers cannot show: costs, precision, and where Tholos is stricter than MongoDB."""

import random
import statistics

import pytest
from bson import Regex

LOOKALIKES = ["$secret", {"$ne": None}, {"$gt": ""}, Regex(".*")]


def window(collection, function, bounds):
    output = {"r": {**function, "window": {"documents": bounds}}}
    return [found["r"] for found in collection.aggregate([{"$setWindowFields": {"sortBy": {"_id": 1}, "output": output}}])]


def test_sliding_windows_agree_with_a_fresh_computation_after_outliers(db):
    generator = random.Random(7)
    values = [generator.uniform(1, 2) * generator.choice([1] * 12 + [1e9, 1e30]) for _ in range(150)]
    values += [0.5**n for n in range(90)]
    db.c.insert_many({"_id": n, "v": value} for n, value in enumerate(values))
    frames = [values[max(0, n - 3) : n + 2] for n in range(len(values))]
    for function, compute in [
        ({"$sum": "$v"}, sum),
        ({"$avg": "$v"}, statistics.mean),
        ({"$stdDevSamp": "$v"}, statistics.stdev),
        ({"$covariancePop": ["$v", "$v"]}, statistics.pvariance),
    ]:
        assert window(db.c, function, [-3, 1]) == pytest.approx([compute(frame) for frame in frames], rel=1e-6, abs=0), function


def test_a_wide_window_costs_no_more_than_a_narrow_one(db):
    count = 20_000
    output = {"rest": {"$sum": "$n", "window": {"documents": [0, "unbounded"]}}}
    pipeline = [
        {"$documents": {"$map": {"input": {"$range": [0, count]}, "in": {"n": "$$this"}}}},
        {"$setWindowFields": {"sortBy": {"n": 1}, "output": output}},
        {"$skip": count - 2},
    ]
    assert [found["rest"] for found in db.aggregate(pipeline, maxTimeMS=30_000)] == [2 * count - 3, count - 1]


def test_a_long_run_of_blanks_is_trimmed_in_linear_time(db):
    db.c.insert_one({"text": " " * 200_000 + "tea" + " " * 200_000})
    assert db.c.find_one({}, {"_id": 0, "text": {"$trim": {"input": "$text"}}}) == {"text": "tea"}


@pytest.mark.parametrize(
    "stage",
    [
        {"$lookup": {"from": "c", "localField": "v", "foreignField": "v", "pipeline": [{"$limit": 9}], "as": "r"}},
        {"$graphLookup": {"from": "c", "startWith": "$v", "connectFromField": "v", "connectToField": "v", "as": "r"}},
    ],
)
def test_a_stored_value_that_looks_like_an_operator_joins_only_its_equal(db, stage):
    db.c.insert_many({"_id": n, "v": value, "secret": "x"} for n, value in enumerate([*LOOKALIKES, "x"]))
    assert [[match["_id"] for match in found["r"]] for found in db.c.aggregate([stage])] == [[0], [1], [2], [3], [4]]


def test_merge_takes_a_key_that_looks_like_an_operator_as_a_value(db):
    db.source.insert_many({"v": value, "n": n} for n, value in enumerate(LOOKALIKES))
    db.target.create_index("v", unique=True)
    db.target.insert_many({"_id": n, "v": value} for n, value in enumerate([*LOOKALIKES, "x"]))
    db.source.aggregate([{"$unset": "_id"}, {"$merge": {"into": "target", "on": "v", "whenNotMatched": "discard"}}])
    assert [found.get("n") for found in db.target.find()] == [0, 1, 2, 3, None]
