# SPDX-License-Identifier: Apache-2.0
"""Counts, facets, sorts and ranges of a search come from its index, and are those of the live documents."""

import collections
import datetime
import os
import random

import naive_search
import pytest
from bson import Decimal128, Int64, ObjectId
from nodes import connect, wait_for
from pymongo import WriteConcern
from searching import ALL, LOWERCASE, PLACE, SCORE, TEA, change, found, ids, indexed, pages, read_count, searched_count

SEEDS = range(int(os.environ.get("SEARCH_SEEDS", "1")))
BOUNDARIES = [10, 35.5, 36, 90]
FACETS = {
    "kinds": {"type": "string", "path": "kind"},
    "ranges": {"type": "number", "path": "n", "boundaries": BOUNDARIES, "default": "other"},
}
TOTAL = {"count": {"type": "total"}}


def summary(collection, operator, facets):
    (meta,) = collection.aggregate([{"$searchMeta": {"facet": {"operator": operator, "facets": facets}} | TOTAL}])
    buckets = {
        name: {each["_id"]: each["count"] for each in facet["buckets"] if each["count"]} for name, facet in meta["facet"].items()
    }
    return meta["count"]["total"], buckets


def bucket(numbers, boundaries):
    return {max(b for b in boundaries if b <= n) if boundaries[0] <= n < boundaries[-1] else "other" for n in numbers}


def check(draw, documents, collection, count, has_true_scores=True):
    corpus = naive_search.Corpus(documents)
    for operator in [naive_search.operator(draw) for _ in range(count)]:
        scores = corpus.scores(operator)
        matches = [documents[id] for id in scores]
        kinds = collections.Counter(each["kind"] for each in matches)
        ranges = collections.Counter(name for each in matches for name in bucket([each["n"]], BOUNDARIES))
        assert summary(collection, operator, FACETS) == (len(matches), {"kinds": kinds, "ranges": ranges}), operator

        direction, limit, low = draw.choice([1, -1]), draw.choice([1, 4, 12]), draw.randrange(100)
        stages = draw.choice([[], [{"$match": {"n": {"$gt": low, "$lte": low + 40}}}]])
        passed = [each for each in matches if not stages or low < each["n"] <= low + 40]
        expected = [each["_id"] for each in sorted(passed, key=lambda each: (direction * each["n"], each["_id"]))][:limit]
        first = found(collection, operator | {"sort": {"n": direction, "_id": 1}}, *stages, {"$limit": limit}, PLACE)
        assert ids(first) == expected, (operator, direction, stages)
        # If no stage reads the scores, they still order the ties.
        by_number = operator | {"sort": {"n": direction}}
        unscored = found(collection, by_number, *stages, {"$limit": limit})
        assert ids(unscored) == ids(found(collection, by_number, *stages, {"$limit": limit}, PLACE)), (operator, direction, stages)
        if has_true_scores:
            assert [each["score"] for each in first] == pytest.approx([scores[id] for id in expected], rel=1e-5), operator
            by_score = operator | {"sort": {"score": SCORE, "n": direction}}
            assert found(collection, by_score, {"$limit": limit}, PLACE) == found(collection, by_score, PLACE)[:limit], operator


@pytest.mark.parametrize("seed", SEEDS)
def test_counts_facets_and_sorts_are_those_of_a_naive_scorer(new_node, seed):
    draw, documents, node = random.Random(seed), {}, new_node(num_shards=2).start()
    with node.connect() as client:
        texts = client.app.texts
        node.admin("disableautocompaction")
        change(draw, documents, 500, 500, texts)
        node.admin("flush")
        texts.create_search_index({"definition": naive_search.DEFINITION})
        for event in ["none", "none", "flush", "none", "compact"]:
            change(draw, documents, draw.choice([5, 60]), 500, texts)
            if event != "none":
                node.admin(event)
            check(draw, documents, texts, 4)


def test_replicas_that_differ_give_what_their_rows_merge_to(db, cluster):
    draw, documents, (*others, stale) = random.Random(2), {}, cluster
    with connect(others[:1]) as client, connect([stale]) as behind:
        texts = client[db.name].texts
        change(draw, documents, 100, 100, texts.with_options(write_concern=WriteConcern(w=3)))
        texts.create_search_index({"definition": naive_search.DEFINITION})
        stale.admin("flush")
        before = sum(read_count(node, db.name) for node in cluster)
        assert summary(texts, ALL, FACETS)[0] == len(documents)
        assert sum(read_count(node, db.name) for node in cluster) == before
        try:
            for each in others:
                each.admin("disablehandoff")
            stale.kill()
            change(draw, documents, 40, 110, texts)
        finally:
            stale.start()
            for each in others:
                each.admin("enablehandoff")
        wait_for(lambda: all(each.admin("status").count("\nUN ") == 3 for each in cluster), "three nodes that are up")
        # A coordinator is always one of the replicas that it reads. The statistics are of one replica alone.
        check(draw, documents, behind[db.name].texts, 6, has_true_scores=False)
        client.drop_database(db.name)


LONG = "a" * 1100
ORDERED = [
    *(None, float("nan"), -1.5, -0.0, 0, 2, 2.0, 2.4, 2.6, 2.0**60, Int64(2**60 + 1), float("inf"), True, False),
    *("", "\0", "B", "a", "b", "é", LONG + "b", LONG + "c", LONG + "d", ObjectId(b"x" * 12), datetime.datetime(1960, 1, 1)),
]
UNORDERED = [Decimal128("2.5"), {"a": 1}, b"x", [], [7] * 150]
FIELDS = {
    "token": {"type": "token"},
    "lower": LOWERCASE,
    "whole": {"type": "number", "representation": "int64"},
    "doubles": {"type": "number", "indexIntegers": False},
    "both": [{"type": kind} for kind in ("number", "token", "date", "boolean", "objectId")],
}


@pytest.mark.parametrize("seed", SEEDS)
def test_any_values_sort_and_narrow_as_they_do_in_the_documents(new_node, seed):
    draw, node, paths = random.Random(seed), new_node(num_shards=1).start(), [*FIELDS, "both", "free"]

    def value():
        one = draw.choice(ORDERED if draw.random() < 0.93 else UNORDERED)
        return draw.choice([one, one, one, [one, [draw.choice(ORDERED)]], [draw.choice(ORDERED), one]])

    documents = [{"_id": id} | {path: value() for path in paths if draw.random() < 0.9} for id in range(60)]
    with node.connect() as client:
        texts = indexed(client.app.texts, documents[:40], **FIELDS)
        node.admin("flush")
        texts.insert_many(documents[40:])
        for path in dict.fromkeys(paths):
            for direction in 1, -1:
                # Without a limit, all matches are read and sorted.
                search = ALL | {"sort": {path: direction}}
                whole, place = found(texts, search, PLACE), draw.randrange(60)
                assert pages(texts, search, 17) == whole, search
                assert ids(found(texts, search, {"$limit": 20})) == ids(whole[:20]), search
                earlier = found(texts, search | {"searchBefore": whole[place]["token"]}, {"$limit": 5}, PLACE)
                assert earlier == whole[:place][::-1][:5], (search, place)
        for _ in range(50):
            bounds = {name: draw.choice(ORDERED) for name in draw.sample(["$gt", "$gte", "$lt", "$lte"], draw.choice([1, 1, 2]))}
            match = {"$match": {draw.choice(paths): bounds}}
            assert sorted(ids(found(texts, ALL, match))) == sorted(ids(texts.aggregate([match]))), match


def test_a_facet_counts_a_document_once_in_each_of_its_buckets(db):
    day = datetime.datetime(2000, 1, 1)
    numbers = [[1, 2, 15, 99, -5], [Int64(2**60), 2.0**60], float("nan"), Int64(2**60 + 1), "x", [12] * 150]
    documents = [
        {"_id": id, "n": n, "tags": ["", "\1", "Tea", "tea"][id:], "at": day.replace(day=id + 1)} for id, n in enumerate(numbers)
    ]
    indexed(db.c, documents[:5], tags=LOWERCASE)
    facets = {
        "n": {"type": "number", "path": "n", "boundaries": [0, 10, 2.0**60, Int64(2**60 + 1)], "default": "other"},
        "tags": {"type": "string", "path": "tags"},
        "at": {"type": "date", "path": "at", "boundaries": [day, day.replace(day=3)]},
    }
    expected = {"n": {0: 1, 10: 1, 2.0**60: 1, "other": 3}, "tags": {"": 1, "\1": 2, "tea": 4}, "at": {day: 2}}
    assert summary(db.c, ALL, facets) == (5, expected)
    # The index has neither the numbers of a long array nor all of a long string.
    db.c.insert_one(documents[5])
    assert summary(db.c, ALL, facets) == (6, expected | {"n": expected["n"] | {10: 2}})
    db.c.replace_one({"_id": 5}, {"tags": LONG})
    assert summary(db.c, ALL, facets) == (6, expected | {"tags": expected["tags"] | {LONG: 1}})


def test_a_search_reads_only_the_documents_that_it_gives(new_node):
    """One read takes up to 256 documents."""
    node, count = new_node(num_shards=1).start(), 4500

    def with_reads(action, *arguments):
        before = read_count(node)
        return action(*arguments), read_count(node) - before

    with node.connect() as client:
        texts = client.app.texts
        texts.insert_many(
            {"_id": id, "body": "tea pot" if id % 3 else "pot x", "n": id * 7 % count, "kind": f"k{id % 2}"} for id in range(count)
        )
        node.admin("flush")
        texts.create_search_index({"definition": naive_search.DEFINITION})
        newest = sorted((id for id in range(count) if id % 3), key=lambda id: -(id * 7 % count))
        ranges = collections.Counter(name for id in newest for name in bucket([id * 7 % count], BOUNDARIES))
        assert with_reads(lambda: summary(texts, TEA, FACETS)) == ((3000, {"kinds": {"k0": 1500, "k1": 1500}, "ranges": ranges}), 0)
        for words, total in ("tea pot", 3000), ("pot tea", 0):
            counting = [{"$searchMeta": {"phrase": {"query": words, "path": "body"}} | TOTAL}]
            assert with_reads(texts.aggregate, counting)[1] == 0 and texts.aggregate(counting).next()["count"]["total"] == total
        assert texts.aggregate([{"$searchMeta": TEA}]).next() == {"count": {"lowerBound": 1000}}

        search = TEA | {"sort": {"n": -1}}
        page, reads = with_reads(lambda: found(texts, search, {"$skip": 190}, {"$limit": 10}, PLACE))
        assert (ids(page), reads) == (newest[190:200], 1)
        page, reads = with_reads(lambda: found(texts, search | {"searchAfter": page[-1]["token"]}, {"$limit": 10}, PLACE))
        assert (ids(page), reads) == (newest[200:210], 2)
        page, reads = with_reads(lambda: found(texts, search | {"searchBefore": page[0]["token"]}, {"$limit": 10}))
        assert (ids(page), reads) == (newest[190:200][::-1], 2)
        # The index cannot narrow this filter, which half of the matches pass.
        page, reads = with_reads(lambda: found(texts, search, {"$match": {"_id": {"$mod": [2, 0]}}}, {"$limit": 10}))
        assert ids(page) == [id for id in newest if id % 2 == 0][:10] and reads <= 4
        assert searched_count(texts, TEA, {"$match": {"n": {"$gte": 2100, "$lt": 2130}}}) == 20
