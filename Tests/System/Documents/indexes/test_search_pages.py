# SPDX-License-Identifier: Apache-2.0
"""The order of `$search`, its pages, and the `$match` that follows it."""

import base64
import datetime
import os
import random
import struct

import bson
import naive_search
import pytest
from bson import Decimal128, Int64, ObjectId, Regex
from bson.raw_bson import RawBSONDocument
from nodes import connect
from pymongo import WriteConcern
from pymongo.errors import OperationFailure
from searching import ALL, LOWERCASE, PLACE, SCORE, TEA, found, ids, indexed, pages, read_count, searched_count

SEEDS = range(int(os.environ.get("SEARCH_SEEDS", "1")))


@pytest.mark.parametrize(
    ("mapping", "ascending", "descending"),
    [
        (LOWERCASE, ["apple", "banana", ["Zoo", "Cherry"], "Date"], [2, 3, 1, 0]),
        ({"type": "token"}, ["Cherry", "Date", "apple"], [2, 1, 0]),
        ({"type": "number"}, [[[]], [4, [1, [8, 5], 9], 2], 1.5, 3], [1, 3, 2, 0]),
        ({"type": "number"}, [2.0**60, Int64(2**60 + 1), Int64(2**60 + 2), Int64(2**60 + 3)], [3, 2, 1, 0]),
        (LOWERCASE, [None, [True, 7], "a", ObjectId(), datetime.datetime(2000, 1, 1)], [4, 1, 3, 2, 0]),
    ],
)
def test_a_sort_sees_values_as_the_index_does(db, mapping, ascending, descending):
    # The ids run against the order, since they decide ties.
    indexed(db.c, [{"_id": -place, "in": [{"v": value}, {}]} for place, value in enumerate(ascending)], **{"in.v": mapping})
    for direction, expected in (1, range(len(ascending))), (-1, descending):
        search = ALL | {"sort": {"in.v": direction}}
        assert ids(found(db.c, search)) == ids(pages(db.c, search, 1)) == [-place for place in expected]
        assert ids(found(db.c, search, {"$skip": 1}, {"$set": {"a": 1}}, {"$limit": 1})) == [-expected[1]]


def test_a_string_facet_is_counted_as_written(db):
    documents = [{"both": name, "token": name} for name in ("Tea", "Tea", "tea")]
    indexed(db.c, documents, both=[LOWERCASE, {"type": "stringFacet"}], token=LOWERCASE)
    facets = {path: {"type": "string", "path": path} for path in ("both", "token")}
    assert db.c.aggregate([{"$searchMeta": {"facet": {"facets": facets}}}]).next()["facet"] == {
        "both": {"buckets": [{"_id": "Tea", "count": 2}, {"_id": "tea", "count": 1}]},
        "token": {"buckets": [{"_id": "tea", "count": 3}]},
    }


def test_an_empty_list_of_clauses_restricts_nothing(db):
    indexed(db.c, [{"_id": 1, "body": "green tea"}, {"_id": 2, "body": "coffee"}])
    for compound in {"must": [TEA], "filter": []}, {"must": TEA, "should": [], "mustNot": []}, {"must": [], "should": [TEA]}:
        assert ids(found(db.c, {"compound": compound})) == [1]
    with pytest.raises(OperationFailure, match="needs a clause"):
        found(db.c, {"compound": {"must": []}})


def check_pages(draw, collection, count):
    sorts = [None, None, None, {"kind": 1}, {"title": -1, "n": 1}, {"score": SCORE, "kind": -1}]
    for _ in range(count):
        search = naive_search.operator(draw) | {"sort": draw.choice(sorts)}
        stages = draw.choice([[], [], [{"$match": {"kind": "red"}}]])
        whole = found(collection, search, *stages, PLACE)
        assert pages(collection, search, max(len(whole) // 4, 1), *stages) == whole, search
        for place in draw.sample(range(len(whole)), min(len(whole), 1)):
            earlier = found(collection, search | {"searchBefore": whole[place]["token"]}, *stages, PLACE)
            assert earlier == whole[:place][::-1], search


@pytest.mark.parametrize("seed", SEEDS)
def test_pages_add_up_to_the_whole_result(new_node, seed):
    draw, node = random.Random(seed), new_node(num_shards=2).start()
    with node.connect() as client:
        texts = indexed(client.app.texts, [naive_search.document(draw, id) for id in range(60)], kind={"type": "token"})
        node.admin("flush")
        texts.insert_many(naive_search.document(draw, id) for id in range(60, 90))
        check_pages(draw, texts, 30)


def test_the_pages_of_replicas_add_up(db, cluster):
    draw = random.Random(1)
    with connect(cluster[:1]) as client:
        texts = client[db.name].get_collection("texts", write_concern=WriteConcern(w=3))
        check_pages(draw, indexed(texts, [naive_search.document(draw, id) for id in range(40)], kind={"type": "token"}), 6)
        client.drop_database(db.name)


@pytest.mark.parametrize(
    "search",
    [
        TEA,
        TEA | {"sort": {"n": 1}},
        {"text": {"query": "tee", "path": "body", "fuzzy": {"maxEdits": 1}}},
        {"phrase": {"query": "tea x", "path": "body"}},
        {"compound": {"must": TEA, "should": {"range": {"path": "many", "gt": 500}}}},
    ],
)
def test_other_writes_between_pages_move_no_document(db, search):
    """Each write shifts all scores. The postings only bound those of a phrase, and of numbers in a long array."""
    bodies = ["tea x", "tea x y tea z x", "tea x y"]
    indexed(db.c, [{"_id": id, "body": bodies[id % 3], "n": id % 2, "many": [id * 40] * 200} for id in range(24)])
    whole = found(db.c, search, PLACE)
    assert len(whole) == 24
    assert pages(db.c, search, 5, between=lambda: db.c.insert_one({"body": "other words"})) == whole


def test_a_page_follows_a_document_that_is_gone_or_has_changed(db):
    indexed(db.c, [{"_id": id, "body": "tea"} for id in range(6)])
    whole = found(db.c, TEA, PLACE)
    db.c.delete_one({"_id": whole[2]["_id"]})
    assert found(db.c, TEA | {"searchAfter": whole[2]["token"]}, PLACE) == whole[3:]
    search = TEA | {"sort": {"_id": 1}}
    first, *rest = found(db.c, search, PLACE)
    db.c.update_one({"_id": first["_id"]}, {"$set": {"body": "tea that scores less"}})
    assert found(db.c, search | {"searchAfter": first["token"]}, PLACE) == rest


def test_a_late_page_reads_no_more_than_the_first(new_node):
    """Only the documents decide on numbers in long arrays, so each hit that is ranked again would be read again."""
    node, one = new_node().start(), {"equals": {"path": "many", "value": 1}}

    def reads(texts, role, start):
        search = {"compound": {"must": TEA, role: one}}
        whole = found(texts, search, PLACE)
        token, before = whole[start - 1]["token"] if start else None, read_count(node)
        assert found(texts, search | {"searchAfter": token}, {"$limit": 5}, PLACE) == whole[start : start + 5]
        return read_count(node) - before

    with node.connect() as client:
        texts = indexed(client.app.texts, [{"_id": id, "body": "tea" + " x" * (id % 3), "many": [1] * 150} for id in range(80)])
        # As `should`, the number leaves the scores open too, and a page must start from the top.
        assert reads(texts, "filter", 0) == reads(texts, "filter", 70) < reads(texts, "should", 70)


def test_a_token_serves_only_its_own_search(db):
    for collection in db.c, db.other:
        indexed(collection, [{"_id": id, "body": "tea"} for id in range(3)])
    first, *rest = found(db.c, TEA, PLACE)
    after = {"searchAfter": first["token"]}
    facets = {"n": {"type": "number", "path": "_id", "boundaries": [0, 9]}}
    same = {"facet": {"operator": {"text": {"path": "body", "query": "tea"}}, "facets": facets}}
    counted = found(db.c, same | after, {"$project": {"n": "$$SEARCH_META.count.lowerBound"}})
    assert counted == [{"_id": id, "n": 3} for id in ids(rest)]
    for collection, search in (db.other, TEA), (db.c, ALL), (db.c, TEA | {"sort": {"_id": 1}}):
        with pytest.raises(OperationFailure, match="searchAfter: the token is of another search"):
            found(collection, search | after)
    content = base64.b64decode(first["token"])
    damaged = [content[:place] + bytes([content[place] ^ 4]) + content[place + 1 :] for place in range(len(content))]
    for token in ["", "é", *(base64.b64encode(each).decode() for each in [*damaged, content[:-1], content[:9]])]:
        with pytest.raises(OperationFailure, match="is damaged or no token"):
            found(db.c, TEA | {"searchAfter": token})
    with pytest.raises(OperationFailure, match="either searchAfter or searchBefore"):
        found(db.c, TEA | after | {"searchBefore": first["token"]})
    with pytest.raises(OperationFailure, match="neither searchAfter nor searchBefore"):
        db.c.aggregate([{"$searchMeta": TEA | after}])


STRINGS = ["acme", "Acme", "acme corp", "corp acme", "the", "", "--", "a" * 1500, "é"]
NUMBERS = [5, 5.0, Int64(5), Decimal128("5"), 0, -0.0, 5.5, float("nan"), Int64(2**60), Int64(2**60 + 1), 2.0**60]
VALUES = [*STRINGS, *NUMBERS, True, False, None, ObjectId(b"x" * 12), datetime.datetime(2000, 1, 1), b"x", {"a": 5}]
FIELDS = {
    "token": {"type": "token"},
    "lower": LOWERCASE,
    "short": {"type": "string", "analyzer": "lucene.english", "searchAnalyzer": "lucene.keyword", "ignoreAbove": 5},
    "begun": {"type": "autocomplete"},
    "number": {"type": "number"},
    "whole": {"type": "number", "representation": "int64"},
    "doubles": {"type": "number", "indexIntegers": False},
    "kind": {"type": "token"},
}
PATHS = [*list(FIELDS)[:-1], "free", "sub"]


def stored_value(draw):
    one = draw.choice(VALUES)
    return draw.choice([one, one, one, [one, draw.choice(VALUES)], [[one]], [{"a": one}], {"a": one}, [one] + [7] * 150])


def with_symbols(document):
    """PyMongo writes no symbols, which equal strings. This gives each path one."""
    fields = b"".join(b"\x0e" + path.encode() + b"\0" + struct.pack("<i", 5) + b"acme\0" for path in PATHS)
    content = bson.encode(document)[4:-1] + fields + b"\0"
    return RawBSONDocument(struct.pack("<i", len(content) + 4) + content)


def condition(draw, depth=0):
    if depth < 2 and draw.random() < 0.25:
        return {draw.choice(["$and", "$or", "$or", "$nor"]): [condition(draw, depth + 1) for _ in range(draw.randint(1, 3))]}
    one = draw.choice(VALUES + ["acme", 5] * 4)
    test = draw.choice([one, one, {"$eq": one}, {"$ne": one}, {"$gte": one}, {"$in": [one, draw.choice([*VALUES, Regex("^a")])]}])
    return {draw.choice([*PATHS, "sub.a", "sub.a", "free.0"]): test}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_match_gives_the_same_whether_the_search_takes_it_in_or_not(new_node, seed):
    draw, node, narrowed_count = random.Random(seed), new_node(num_shards=2).start(), 0
    documents = [naive_search.document(draw, id) | {path: stored_value(draw) for path in draw.sample(PATHS, 6)} for id in range(60)]
    documents += [with_symbols(naive_search.document(draw, id)) for id in range(60, 63)]
    shown = {"$project": PLACE["$project"] | {"meta": "$$SEARCH_META", "marks": {"$meta": "searchHighlights"}}}
    with node.connect() as client:
        texts = indexed(client.app.texts, documents[::2], **FIELDS)
        node.admin("flush")
        texts.insert_many(documents[1::2])
        for path in PATHS:
            for value in "acme", 5, 5.0:
                match = {"$match": {path: value}}
                assert sorted(ids(found(texts, ALL, match))) == sorted(ids(texts.aggregate([match]))), match
        for _ in range(50):
            search = draw.choice([ALL, naive_search.operator(draw)]) | {"highlight": {"path": ["title", "free"]}}
            matches = [{"$match": condition(draw)} for _ in range(draw.choice([1, 1, 1, 2]))]
            options = draw.choice([{}, {}, {}, {"collation": {"locale": "en", "strength": 1}}])
            # The search does not look beyond another stage.
            expected = found(texts, search, {"$skip": 0}, *matches, shown, **options)
            assert found(texts, search, *matches, shown, **options) == expected, (search, matches, options)
            if narrowed_count < 5:
                narrowed_count += searched_count(texts, search, *matches) < searched_count(texts, search, {"$skip": 0}, *matches)
    assert narrowed_count == 5


@pytest.mark.parametrize(
    "match",
    [
        {"meta.name": "Tenant n7"},
        {"meta.token": {"$eq": "t7"}},
        {"$and": [{"meta.number": {"$in": [7, 70]}}, {"_id": {"$gte": 0}}]},
        {"$or": [{"meta.number": 7.0}, {"meta.token": "none"}]},
    ],
)
def test_a_search_reads_only_the_documents_of_a_tenant(db, match):
    tenants = [{"name": f"Tenant n{number}", "token": f"t{number}", "number": number} for number in range(20)]
    indexed(db.c, [{"_id": id, "body": "tea", "meta": tenants[id % 20]} for id in range(60)], **{"meta.token": {"type": "token"}})
    assert sorted(ids(found(db.c, TEA, {"$match": match}))) == [7, 27, 47]
    assert searched_count(db.c, TEA, {"$match": match}) == 3
