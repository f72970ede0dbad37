# SPDX-License-Identifier: Apache-2.0
"""`$search`, `$searchMeta` and their indexes. test_search_scores.py compares scores with a naive scorer."""

import datetime
import math
import uuid

import pytest
from bson import Binary, Int64, ObjectId
from nodes import output_of, wait_for
from pymongo.errors import OperationFailure

DYNAMIC = {"mappings": {"dynamic": True}}
FILMS = [
    {
        "_id": 1,
        "title": "The Quick Brown Fox",
        "plot": "A fox jumps. The dogs were sleeping!",
        "genres": ["Drama", "Kids"],
        "year": 1950,
    },
    {
        "_id": 2,
        "title": "Café Society",
        "plot": "Nobody's quick at the café",
        "genres": ["Drama"],
        "year": 2016,
        "cast": {"lead": "Ann Lee"},
    },
    {"_id": 3, "title": "Brown quick", "plot": "quick quick quick", "genres": ["Comedy"], "year": 1999.5},
]
FIELDS = {
    "title": [{"type": "string"}, {"type": "autocomplete"}],
    "plot": {"type": "string", "analyzer": "lucene.english"},
    "genres": {"type": "token"},
}


def indexed(collection, documents, definition=DYNAMIC):
    collection.insert_many(documents)
    collection.create_search_index({"definition": definition})
    return collection


@pytest.fixture
def films(db):
    return indexed(db.films, FILMS, {"mappings": {"dynamic": True, "fields": FIELDS}})


def ids(collection, search, *stages):
    return [each["_id"] for each in collection.aggregate([{"$search": search}, *stages])]


def text(query, path, **options):
    return {"text": {"query": query, "path": path, **options}}


def test_an_index_is_listed_changed_and_dropped(films):
    wait_for(lambda: films.list_search_indexes().next()["status"] == "READY", "the index")
    listed = films.list_search_indexes().next()
    assert (listed["name"], listed["type"], listed["queryable"]) == ("default", "search", True)
    assert [each["name"] for each in films.list_indexes()] == ["_id_"]
    films.update_search_index("default", {"mappings": {"fields": {"plot": {"type": "string"}}}})
    assert ids(films, text("brown sleeping", ["title", "plot"])) == [1]
    films.rename("movies")
    assert ids(films.database.movies, text("sleeping", "plot")) == [1]
    films.database.movies.drop_search_index("default")
    with pytest.raises(OperationFailure, match='no search index "default"'):
        ids(films.database.movies, text("sleeping", "plot"))
    assert ids(films, text("sleeping", "plot")) == []


def test_a_score_follows_mongodbs_formula(db):
    titles = ["autumn leaves"] + ["a b c"] * 204 + ["a b"] * 30
    indexed(db.c, [{"title": title} for title in titles])
    (found,) = db.c.aggregate([{"$search": text("autumn", "title")}, {"$project": {"_id": 0, "s": {"$meta": "searchScore"}}}])
    assert found["s"] == pytest.approx(math.log(1 + 234.5 / 1.5) / (1 + 1.2 * (0.25 + 0.75 * 2 / (674 / 235))), rel=1e-6)


@pytest.mark.parametrize(
    ("search", "expected"),
    [
        (text("QUICK", "title"), [3, 1]),
        (text("cafe", "title"), []),
        (text("sleeps dog nobody", "plot"), [1, 2]),
        (text("the", "plot"), []),
        (text("lee", {"wildcard": "*"}), [2]),
        (text("lee fox", {"wildcard": "cast.*"}), [2]),
        (text("qiuck", "title", fuzzy={"maxEdits": 1}), [3, 1]),
        (text("frown", "title", fuzzy={"maxEdits": 1, "prefixLength": 1}), []),
        (text("fox brown", "title", matchCriteria="all"), [1]),
        ({"phrase": {"query": "quick brown", "path": "title"}}, [1]),
        ({"phrase": {"query": "quick fox", "path": "title", "slop": 1}}, [1]),
        ({"phrase": {"query": "quick brown", "path": "title", "slop": 2}}, [1, 3]),
        ({"phrase": {"query": "quick quick", "path": "plot", "slop": 5}}, [3]),
        ({"autocomplete": {"query": "cafe so", "path": "title"}}, [2]),
        ({"autocomplete": {"query": "brown qu", "path": "title", "tokenOrder": "sequential"}}, [3]),
        ({"autocomplete": {"query": "sosie", "path": "title", "fuzzy": {"maxEdits": 1}}}, [2]),
        ({"wildcard": {"query": ["SOC*", "fox", "bro"], "path": "title", "allowAnalyzedField": True}, "sort": {"_id": 1}}, [1, 2]),
        ({"wildcard": {"query": "*", "path": "cast.lead", "allowAnalyzedField": True}}, [2]),
        ({"range": {"path": "genres", "gt": "Drama"}}, [1]),
        ({"range": {"path": "year", "gt": 1950, "lt": Int64(2016)}}, [3]),
        ({"exists": {"path": "cast"}}, [2]),
        ({"range": {"path": "year", "gte": 0}, "sort": {"year": -1}}, [2, 3, 1]),
    ],
)
def test_operators(films, search, expected):
    assert ids(films, search) == expected


@pytest.mark.parametrize(
    ("analyzer", "stored", "found", "missed"),
    [
        (
            "standard",
            "Don't pay 3.50 to ann@example.com, 東京 x_y",
            ["don't", "3.50", "ann", "example.com", "京", "x_y"],
            ["don", "50", "x"],
        ),
        ("simple", "Don't pay 3.50", ["don", "t"], ["3.50"]),
        ("whitespace", "Don't pay, ever", ["Don't", "pay,"], ["don't", "pay"]),
        ("keyword", "New York", ["New York"], ["New", "new york"]),
        ("english", "The dog’s running", ["dogs", "run"], ["the"]),
        ("french", "L'avion des chevaux", ["avion", "cheval"], ["des", "l"]),
        ("german", "Die Häuser", ["haus"], ["die"]),
    ],
)
def test_analyzers(db, analyzer, stored, found, missed):
    indexed(db.c, [{"_id": 1, "t": stored}], DYNAMIC | {"analyzer": f"lucene.{analyzer}"})
    assert [query for query in found + missed if ids(db.c, text(query, "t"))] == found


def test_values_of_each_type_and_in_long_arrays(db):
    values = [True, False, None, ObjectId(), datetime.datetime(1960, 1, 1), Binary.from_uuid(uuid.uuid4()), -0.0, -2.5, 2**40]
    vector = [number / 7 for number in range(1, 400)]
    indexed(db.c, [{"_id": id, "v": value} for id, value in enumerate(values)] + [{"_id": "long", "v": vector}])
    for id, value in enumerate(values):
        assert ids(db.c, {"equals": {"path": "v", "value": value}}) == [id]
    assert ids(db.c, {"equals": {"path": "v", "value": 2}}) == ["long"]
    assert sorted(ids(db.c, {"range": {"path": "v", "lte": 0}})) == [6, 7]
    assert len(ids(db.c, {"compound": {"mustNot": {"range": {"path": "v", "gt": 100}}}})) == len(values)


def test_highlights_are_the_sentences_with_hits(films):
    stages = [
        {"$search": text("dog", "plot") | {"highlight": {"path": "plot"}}},
        {"$project": {"h": {"$meta": "searchHighlights"}}},
    ]
    ((passage,),) = (each["h"] for each in films.aggregate(stages))
    assert passage["path"] == "plot"
    assert [(each["value"], each["type"]) for each in passage["texts"]] == [
        ("The ", "text"),
        ("dogs", "hit"),
        (" were sleeping!", "text"),
    ]


def test_facets_count_each_match_once_in_a_bucket(films):
    facets = {
        "genres": {"type": "string", "path": "genres", "numBuckets": 2},
        "years": {"type": "number", "path": "year", "boundaries": [1900, 1950, 2000], "default": "other"},
    }
    expected = {
        "count": {"lowerBound": 3},
        "facet": {
            "genres": {"buckets": [{"_id": "Drama", "count": 2}, {"_id": "Comedy", "count": 1}]},
            "years": {"buckets": [{"_id": 1900, "count": 0}, {"_id": 1950, "count": 2}, {"_id": "other", "count": 1}]},
        },
    }
    assert list(films.aggregate([{"$searchMeta": {"facet": {"facets": facets}}}])) == [expected]
    search = {"facet": {"operator": text("quick", ["title", "plot"]), "facets": facets}}
    both = {
        "docs": [{"$project": {"n": "$$SEARCH_META.count.lowerBound"}}, {"$limit": 1}],
        "meta": [{"$replaceWith": "$$SEARCH_META"}, {"$limit": 1}],
    }
    assert list(films.aggregate([{"$search": search}, {"$facet": both}])) == [{"docs": [{"_id": 3, "n": 3}], "meta": [expected]}]


def test_a_fusion_takes_a_search(films):
    inputs = {"words": [{"$search": text("quick", "plot")}], "new": [{"$sort": {"year": -1}}, {"$limit": 1}]}
    assert [each["_id"] for each in films.aggregate([{"$rankFusion": {"input": {"pipelines": inputs}}}])] == [2, 3]


@pytest.mark.parametrize(
    ("search", "words"),
    [
        ({"regex": {"query": "a", "path": "title"}}, r"\$search.regex is not supported"),
        (text("a", "title", synonyms="s"), "text.synonyms is not supported"),
        (text("a", "title") | {"returnStoredSource": True}, "returnStoredSource is not supported"),
        (text("a", "title", score={"function": {}}), "score.function is not supported"),
        (text("a", "title", fuzzy={"maxEdits": 3}), "maxEdits .* from 1 to 2"),
        (text("w " * 1025, "title"), "over 1024 words"),
        ({"equals": {"path": "title", "value": "a"}}, "needs to be indexed as token"),
        ({"autocomplete": {"query": "a", "path": "plot"}}, "autocomplete index field definition not present"),
        ({"wildcard": {"query": "a*", "path": "title"}}, "allowAnalyzedField"),
        ({"wildcard": {"query": "*a", "path": "title", "allowAnalyzedField": True}}, "before its end, is not supported"),
        ({}, "exactly one operator"),
    ],
)
def test_what_a_search_cannot_do_is_refused_by_name(films, search, words):
    with pytest.raises(OperationFailure, match=words):
        ids(films, search)


@pytest.mark.parametrize(
    ("definition", "words"),
    [
        (DYNAMIC | {"analyzer": "lucene.cjk"}, "lucene.cjk.* is not supported"),
        (DYNAMIC | {"synonyms": [{}]}, "definition.synonyms is not supported"),
        ({"mappings": {"fields": {"a": {"type": "geo"}}}}, "the type geo is not supported"),
        ({"mappings": {"fields": {"a": {"type": "autocomplete", "tokenization": "nGram"}}}}, "nGram.* is not supported"),
        ({"mappings": {}}, "needs dynamic: true or fields"),
    ],
)
def test_what_an_index_cannot_do_is_refused_by_name(films, definition, words):
    with pytest.raises(OperationFailure, match=words):
        films.create_search_index({"name": "other", "definition": definition})


def test_a_wildcard_is_highlighted(films):
    search = {"wildcard": {"query": "soc*", "path": "title", "allowAnalyzedField": True}, "highlight": {"path": "title"}}
    found = films.aggregate([{"$search": search}, {"$project": {"h": {"$meta": "searchHighlights"}}}]).next()
    assert [part["value"] for part in found["h"][0]["texts"] if part["type"] == "hit"] == ["Society"]


def test_a_wildcard_matches_documents_that_are_scored_again(films):
    """An edit between two batches makes the search score the document itself."""
    wildcard = {"wildcard": {"query": "f*", "path": "title", "allowAnalyzedField": True}}
    assert ids(films, {"compound": {"must": [{"phrase": {"query": "quick brown", "path": "title"}}, wildcard]}}) == [1]
    films.insert_many({"_id": id, "title": "fig"} for id in range(10, 400))
    found = []
    for film in films.aggregate([{"$search": wildcard}], batchSize=20):
        found.append(film["_id"])
        if len(found) % 100 == 1:
            films.update_many({}, {"$inc": {"views": 1}})
    assert sorted(found) == [1, *range(10, 400)]


def test_ideographs_are_completed(db):
    definition = {"mappings": {"fields": {"name": {"type": "autocomplete"}}}}
    places = indexed(db.c, [{"_id": 1, "name": "東京都"}, {"_id": 2, "name": "北京大学"}], definition)
    assert ids(places, {"autocomplete": {"query": "東京", "path": "name"}}) == [1, 2]
    assert ids(places, {"autocomplete": {"query": "東京", "path": "name", "tokenOrder": "sequential"}}) == [1]


def test_explain_names_the_index(films):
    stages = [{"$search": text("quick", "title")}, {"$match": {"_id": {"$ne": 3}}}]
    command = {"aggregate": films.name, "pipeline": stages, "cursor": {}}
    answer = films.database.command("explain", command, verbosity="executionStats")
    assert answer["queryPlanner"]["winningPlan"] == {"stage": "SEARCH", "indexName": "default"}
    assert answer["stages"][1] == command["pipeline"][0] | {"nReturned": 2}
    assert answer["stages"][-1]["nReturned"] == 1


def test_a_transaction_cannot_search(films):
    with films.database.client.start_session() as session, pytest.raises(OperationFailure, match="transaction"):
        session.with_transaction(lambda _: list(films.aggregate([{"$search": text("quick", "plot")}], session=session)))


def test_erased_words_leave_the_disk_and_damaged_ones_are_built_again(new_node):
    node = new_node().start()
    with node.connect() as client:
        notes = client.app.notes
        notes.insert_many({"_id": id, "t": f"note w{id * 7919}"} for id in range(500))
        node.admin("flush")
        notes.create_search_index({"definition": DYNAMIC})
        assert ids(notes, text("w7919", "t")) == [1]
        companions = list(node.data.glob("data/app/notes-*/*.idx"))
        assert companions
        node.kill()
        for path in companions:
            content = bytearray(path.read_bytes())
            content[len(content) // 2] ^= 1
            path.write_bytes(content)
        node.start()
        assert sorted(ids(notes, text(" ".join(f"w{id * 7919}" for id in range(500)), "t"))) == list(range(500))
        notes.delete_one({"_id": 1})
        node.admin("flush")
        node.admin("compact")
        assert ids(notes, text("w7919 w15838", "t")) == [2]
        wait_for(lambda: not list(node.data.glob("data/app/notes-*/*.idx")), "the end of the companions")
        for path in node.data.glob("data/app/notes-*/*.sst"):
            output_of(node.binary, "sstable", "verify", path)


@pytest.mark.parametrize("projection", [{"_id": 1}, {"score": {"$meta": "searchScore"}}])
def test_no_other_search_can_follow_whether_the_score_is_read_or_not(films, projection):
    with pytest.raises(OperationFailure, match="must be the first stage"):
        films.aggregate([{"$search": text("fox", "title")}, {"$match": {"$text": {"$search": "fox"}}}, {"$project": projection}])
