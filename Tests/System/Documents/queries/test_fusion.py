# SPDX-License-Identifier: Apache-2.0
"""`$rankFusion` and `$scoreFusion`. The scores and the codes of the errors are those of MongoDB 8.3."""

import math
import random

import pytest
from nodes import wait_for
from pymongo.errors import OperationFailure
from pymongo.operations import SearchIndexModel

SCORE = {"$project": {"score": {"$meta": "score"}}}
BY_A = [{"$sort": {"a": 1}}]
RED, SKY = ([{"$match": {"$text": {"$search": word}}}] for word in ("red", "sky"))


def ranks(pipelines, **options):
    return {"$rankFusion": {"input": {"pipelines": pipelines}, **options}}


def scores(pipelines, normalization="none", **options):
    return {"$scoreFusion": {"input": {"pipelines": pipelines, "normalization": normalization}, **options}}


def run(collection, *stages, **options):
    return [(found["_id"], pytest.approx(found["score"])) for found in collection.aggregate([*stages, SCORE], **options)]


@pytest.fixture
def texts(db):
    db.c.insert_many({"_id": n, "a": n, "t": text, "v": [1, n]} for n, text in enumerate(["red", "red red sky", "blue sky", "sky"]))
    db.c.create_index({"t": "text"})
    return db.c


def test_ranks_agree_with_a_model(any_node):
    pick = random.Random(1)
    documents = [{"_id": n, "a": pick.randrange(40), "b": pick.randrange(900)} for n in range(600)]
    expected = {}
    for field, weight, count in (("a", 2.5, 600), ("b", 1, 200)):
        kept = [document for document in documents if document["_id"] < count]
        for document in kept:
            rank = 1 + sum(other[field] < document[field] for other in kept)
            expected[document["_id"]] = expected.get(document["_id"], 0) + weight * (1 / (60 + rank))
    pipelines = {"a": BY_A, "b": [{"$match": {"_id": {"$lt": 200}}}, {"$sort": {"b": 1}}]}
    with any_node.connect() as client:
        client.fusion.c.insert_many(documents)
        found = run(client.fusion.c, ranks(pipelines, combination={"weights": {"a": 2.5}}), batchSize=50)
        client.drop_database("fusion")
    assert found == sorted(expected.items(), key=lambda pair: (-pair[1], pair[0]))


def test_scores_are_normalized_and_combined(texts):
    both = {"x": RED, "y": SKY}
    assert run(texts, scores(both)) == [(1, (1.25 + 2 / 3) / 2), (0, 0.55), (3, 0.55), (2, 0.375)]
    assert run(texts, scores({"x": RED}, "sigmoid")) == [(1, 1 / (1 + math.exp(-1.25))), (0, 1 / (1 + math.exp(-1.1)))]
    assert run(texts, scores({"x": RED}, "minMaxScaler", combination={"weights": {"x": 3}})) == [(1, 3), (0, 0)]
    combination = {"method": "expression", "expression": {"$add": ["$$x", "$a"]}}
    assert run(texts, scores(both, combination=combination)) == [(3, 3), (1, 2.25), (2, 2), (0, 1.1)]


def test_words_and_vectors_fuse_with_details(texts):
    field = {"type": "vector", "path": "v", "numDimensions": 2, "similarity": "euclidean"}
    texts.create_search_index(SearchIndexModel({"fields": [field]}, name="v", type="vectorSearch"))
    wait_for(lambda: all(index["queryable"] for index in texts.list_search_indexes()), "the vector index")
    near = [{"$vectorSearch": {"index": "v", "path": "v", "queryVector": [1, 0], "exact": True, "limit": 3}}]
    stage = ranks({"words": [*SKY, {"$sort": {"s": {"$meta": "textScore"}}}], "near": near}, scoreDetails=True)
    assert run(texts, stage) == [(1, 1 / 62 + 1 / 63), (2, 1 / 63 + 1 / 62), (0, 1 / 61), (3, 1 / 61)]
    (found,) = texts.aggregate([stage, {"$match": {"_id": 0}}, {"$set": {"why": {"$meta": "scoreDetails"}}}])
    assert list(found) == ["_id", "a", "t", "v", "why"]
    assert found["why"]["details"] == [
        {"inputPipelineName": "near", "rank": 1, "weight": 1, "value": 1, "details": []},
        {"inputPipelineName": "words", "rank": "NA"},
    ]


def test_a_collation_joins_no_documents(db):
    db.c.insert_many([{"_id": "a", "a": 1}, {"_id": "A", "a": 2}])
    assert run(db.c, ranks({"a": BY_A}), collation={"locale": "en", "strength": 1}) == [("a", 1 / 61), ("A", 1 / 62)]


@pytest.mark.parametrize(
    ("stages", "code"),
    [
        ([{"$limit": 1}, ranks({"a": BY_A})], 10170100),
        ([ranks({})], 2),
        ([ranks({"a": RED})], 9191100),
        ([ranks({"a": [*BY_A, {"$out": "d"}]})], 9191103),
        ([ranks({"a": BY_A}, combination={"weights": {"b": 1}})], 9967500),
        ([ranks({"a": BY_A}, combination={"weights": {"a": math.nan}})], 9460300),
        ([ranks({"a": BY_A}), {"$set": {"why": {"$meta": "scoreDetails"}}}], 40218),
        ([scores({"a": BY_A})], 9402500),
        ([scores({"x": RED}, combination={"method": "expression", "expression": "$t"})], 14),
    ],
)
def test_refusals(texts, stages, code):
    with pytest.raises(OperationFailure) as failure:
        list(texts.aggregate(stages))
    assert failure.value.code == code
