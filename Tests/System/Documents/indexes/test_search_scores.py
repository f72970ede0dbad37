# SPDX-License-Identifier: Apache-2.0
"""Scores and their order depend only on the live documents: not on writes, files, shards, nodes or crashes."""

import itertools
import os
import random
import threading

import naive_search
import pytest
from nodes import connect, wait_for
from pymongo import WriteConcern
from searching import change

SEEDS = range(int(os.environ.get("SEARCH_SEEDS", "1")))
SCORE = {"$project": {"score": {"$meta": "searchScore"}}}


def search(collection, operator, *stages, **options):
    return [(each["_id"], each["score"]) for each in collection.aggregate([{"$search": operator}, *stages, SCORE], **options)]


def check(draw, documents, collection, count):
    corpus = naive_search.Corpus(documents)
    for operator in [naive_search.operator(draw) for _ in range(count)]:
        expected, found = corpus.scores(operator), search(collection, operator, batchSize=draw.choice([40, 1000]))
        assert len(found) == len(expected) and dict(found) == pytest.approx(expected, rel=1e-5), operator
        assert all(a[1] >= b[1] for a, b in itertools.pairwise(found)), operator
        # A limit lets the search pass over rows, which must change nothing.
        limit = draw.choice([1, 3, 10])
        assert search(collection, operator, {"$limit": limit}) == found[:limit], operator
        counted = collection.aggregate([{"$searchMeta": operator | {"count": {"type": "total"}}}]).next()
        assert counted == {"count": {"total": len(expected)}}, operator


@pytest.mark.parametrize("seed", SEEDS)
def test_scores_are_those_of_a_naive_scorer(new_node, seed):
    draw, documents, node = random.Random(seed), {}, new_node().start()
    events = ["flush", "none", "flush", "compact", "crash", "flush", "snapshot", "none", "flush", "restore", "none"]
    with node.connect() as client:
        texts = client.app.texts
        node.admin("disableautocompaction")
        change(draw, documents, 900, 1000, texts)
        node.admin("flush")
        texts.create_search_index({"definition": naive_search.DEFINITION})
        for event in events if seed == 0 else draw.choices(events[:6], k=len(events)):
            change(draw, documents, draw.choice([5, 120]), 1000, texts)
            if event in ("flush", "compact"):
                node.admin(event)
            elif event == "crash":
                node.kill()
                node.start()
            elif event == "snapshot":
                node.admin("snapshot", "-t", "saved", "app")
            elif event == "restore":
                # Its files bring old versions and copies of present ones.
                node.admin("restoresnapshot", "--merge", "-t", "saved", "app")
            check(draw, documents, texts, 3)
        node.admin("flush")
        assert "nothing is damaged" in node.admin("scrub")


@pytest.mark.parametrize("seed", SEEDS)
def test_one_node_and_three_give_the_same_scores_and_pages(db, cluster, seed):
    draw, documents = random.Random(100 + seed), {}
    with connect(cluster[1:2]) as client:
        both = [db.texts, client[db.name].get_collection("texts", write_concern=WriteConcern(w=3))]
        for round in range(3):
            change(draw, documents, 100 if round else 250, 300, *both)
            cluster[round].admin("flush")
            for collection in both if round == 0 else []:
                collection.create_search_index({"definition": naive_search.DEFINITION})
            for operator in [naive_search.operator(draw) for _ in range(6)]:
                alone, replicated = (search(each, operator, {"$skip": 5}, {"$limit": 150}, batchSize=20) for each in both)
                assert alone == replicated, operator
        client.drop_database(db.name)


def test_a_node_that_joins_has_the_index_of_its_ranges(new_node):
    draw, documents, settings = random.Random(7), {}, {"num_tokens": 4, "auto_repair": "disabled"}
    first, second = new_node(**settings), new_node(**settings)
    for each in first, second:
        each.settings["seeds"] = f"127.0.0.1:{first.storage_port}"
    with first.start().connect() as client:
        change(draw, documents, 300, 400, client.app.texts)
        first.admin("flush")
        client.app.texts.create_search_index({"definition": naive_search.DEFINITION})
        change(draw, documents, 100, 400, client.app.texts)
        check(draw, documents, client.app.texts, 2)
        second.start()
        wait_for(lambda: second.admin("status").count("\nUN ") == 2, "two nodes that are up")
        with second.connect() as other:
            for texts in other.app.texts, client.app.texts:
                check(draw, documents, texts, 3)


@pytest.mark.parametrize("options", [[], ["--files"]])
def test_files_that_shards_share_count_once(new_node, tmp_path, options):
    draw, documents, node = random.Random(8), {}, new_node(num_shards=2).start()
    with node.connect() as client:
        change(draw, documents, 200, 300, client.app.texts)
        client.app.texts.create_search_index({"definition": naive_search.DEFINITION})
        node.admin("backup", *options, tmp_path / "backup")
        node.admin("disableautocompaction")
        node.admin("restore", tmp_path / "backup", "app", "--as", "copy")
        change(draw, documents, 60, 300, client.copy.texts)
        check(draw, documents, client.copy.texts, 4)
    node.terminate()
    node.settings["num_shards"] = 3
    with node.start().connect() as client:
        change(draw, documents, 60, 300, client.copy.texts)
        check(draw, documents, client.copy.texts, 4)


@pytest.mark.parametrize(("count", "read"), [(400, 20), (8400, 8150)])
def test_a_cursor_gives_documents_that_improve_while_it_is_open(db, count, read):
    """The larger cursor goes beyond the most hits of one round."""
    db.c.insert_many({"_id": id, "body": "tea" + " x" * (3 if id < count - 100 else 9)} for id in range(count))
    db.c.create_search_index({"definition": naive_search.DEFINITION})
    stages = [{"$search": {"text": {"query": "tea", "path": "body"}}}, {"$project": {"score": {"$meta": "searchScore"}}}]
    cursor = db.c.aggregate(stages, batchSize=read)
    found = list(itertools.islice(cursor, read))
    db.c.update_many({"_id": {"$gte": count - 50}}, {"$set": {"body": "tea"}})
    found += cursor
    assert sorted(each["_id"] for each in found) == list(range(count))
    assert all(a["score"] >= b["score"] for a, b in itertools.pairwise(found))


def test_documents_that_are_being_rewritten_are_each_found_once(db):
    db.c.insert_many({"_id": id, "body": "steady"} for id in range(40))
    db.c.create_search_index({"definition": naive_search.DEFINITION})
    stop = threading.Event()

    def rewrite(draw):
        while not stop.is_set():
            db.c.update_one({"_id": draw.randrange(40)}, {"$set": {"body": " ".join(["steady", *naive_search.words(draw, 5)])}})

    writer = threading.Thread(target=rewrite, args=[random.Random(1)])
    writer.start()
    try:
        for _ in range(40):
            found = search(db.c, {"text": {"query": "steady", "path": "body"}})
            assert sorted(id for id, _ in found) == list(range(40))
    finally:
        stop.set()
        writer.join()
