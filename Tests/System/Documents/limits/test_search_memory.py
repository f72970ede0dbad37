# SPDX-License-Identifier: Apache-2.0
"""Word indexes take bounded memory for any document and any number of searches, and do no needless work."""

import random
import string
import urllib.request
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from nodes import resident_growth
from pymongo.errors import OperationFailure

DYNAMIC = {"definition": {"mappings": {"dynamic": True}}}
# Each term has a copy of its path, so few words take much memory.
LONG_PATH = "p" * 1000


@pytest.fixture
def small(new_node):
    return new_node(memory="128MiB", num_shards=1).start()


@pytest.fixture
def texts(small):
    with small.connect(retryReads=False) as client:
        texts = client.app.create_collection("texts")
        texts.create_search_index(DYNAMIC)
        yield texts


def metric(node, prefix):
    with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics") as answer:
        return sum(float(line.split()[-1]) for line in answer.read().decode().splitlines() if line.startswith(prefix))


def ids(collection, operator, *stages):
    return [each["_id"] for each in collection.aggregate([{"$search": operator}, *stages, {"$project": {"_id": 1}}])]


def random_words(count, length):
    draw = random.Random(1)
    return ["".join(draw.choices(string.ascii_lowercase, k=length)) for _ in range(count)]


@pytest.mark.parametrize("count", [1, 80])
def test_documents_of_many_terms_are_searched_and_flushed_in_bounded_memory(small, texts, count):
    size = 80_000 // count
    texts.insert_many({"_id": n, LONG_PATH: " ".join(f"w{n * size + word}" for word in range(size))} for n in range(count))

    def search_and_flush():
        for _ in range(2):
            assert sorted(ids(texts, {"text": {"query": "w0 w79999", "path": LONG_PATH}})) == sorted({0, count - 1})
            small.admin("flush", "app")

    # The terms take 90 MiB.
    assert resident_growth(small, search_and_flush) < 60


def test_a_text_index_finds_all_words_of_a_document_that_it_reads_in_passes(small, texts):
    notes, words = texts.database.notes, random_words(40, 8)
    notes.create_index({"text": "text"})
    notes.insert_one({"_id": 1, "text": " ".join(words), "image": bytes(7 << 20)})
    small.admin("flush", "app")
    notes.insert_one({"_id": 2, "text": "other"})
    assert [each["_id"] for word in words[:12] for each in notes.find({"$text": {"$search": word}}, {"_id": 1})] == [1] * 12


def test_a_phrase_that_repeats_a_word_keeps_its_positions_once(small, texts):
    texts.insert_one({"_id": 1, "text": "x " * 8000})
    phrase = {"phrase": {"query": "x " * 400 + "y", "path": "text"}}
    either = {"compound": {"should": [phrase, {"phrase": {"query": "x x", "path": "text"}}]}}
    found = []
    assert ids(texts, {"text": {"query": "x", "path": "text"}}) == [1]
    assert resident_growth(small, lambda: found.extend(ids(texts, either))) < 15
    assert found == [1]


def test_long_searches_take_turns(small, texts):
    words = random_words(4000, 6)
    texts.insert_many({"_id": n, "text": " ".join(words[20 * n : 20 * n + 20])} for n in range(200))
    small.admin("flush", "app")
    query = {"text": {"query": " ".join(words[:1000]), "path": "text"}}
    expected, sizes = ids(texts, query, {"$limit": 1}), []
    with ThreadPoolExecutor(5) as pool:
        searches = [pool.submit(ids, texts, query, {"$limit": 1}) for _ in range(5)]
        while wait(searches, timeout=0.05).not_done:
            assert ids(texts, {"text": {"query": words[20], "path": "text"}}) == [1]
            sizes.append(metric(small, 'tholos_request_memory_bytes{kind="blocking_stages"}'))
    assert [search.result() for search in searches] == [expected] * 5
    # One of them reserves 6 MiB, which is more than two may have together.
    assert 4 << 20 < max(sizes) < 10 << 20


def test_a_range_of_many_values_reads_only_its_matches(small, texts):
    texts.insert_many({"_id": n, "at": n, "name": f"n{n}", "text": "order"} for n in range(5000))
    operators = [
        ({"range": {"path": "at", "gte": 800}}, 4200),
        ({"wildcard": {"path": "name", "query": "n*", "allowAnalyzedField": True}}, 5000),
    ]
    for _ in range(2):
        ids(texts, {"text": {"query": "order", "path": "text"}}, {"$limit": 1})
        before = metric(small, 'tholos_table_reads_total{keyspace="app"')
        for operator, count in operators:
            query = {"compound": {"must": {"text": {"query": "order", "path": "text"}}, "filter": operator}}
            assert texts.aggregate([{"$searchMeta": query | {"count": {"type": "total"}}}]).next()["count"]["total"] == count
        assert metric(small, 'tholos_table_reads_total{keyspace="app"') - before < 10
        small.admin("flush", "app")


def test_a_phrase_reads_no_document_if_the_index_has_positions(small, texts):
    fields = {"text": {"type": "string", "indexOptions": "freqs"}}
    texts.create_search_index({"name": "freqs", "definition": {"mappings": {"fields": fields}}})
    texts.insert_many({"_id": n, "text": {7: "of the of the", 8: "of all the"}.get(n, "the end of")} for n in range(300))

    def counts_and_reads(index, slop):
        search = {"index": index, "phrase": {"query": "of the", "path": "text", "slop": slop}}
        assert ids(texts, search) == [7, 8][: 1 + slop]
        before = metric(small, 'tholos_table_reads_total{keyspace="app"')
        count = texts.aggregate([{"$searchMeta": search | {"count": {"type": "total"}}}]).next()["count"]["total"]
        return count, metric(small, 'tholos_table_reads_total{keyspace="app"') > before

    for _ in range(2):
        assert counts_and_reads("default", 0) == (1, False)
        assert counts_and_reads("default", 1) == (2, False)
        assert counts_and_reads("freqs", 1) == (2, True)
        small.admin("flush", "app")


def test_too_many_fuzzy_terms_are_refused_once_that_is_known(small, texts):
    words = random_words(400, 2)
    texts.insert_many({"text": " ".join(words[n : n + 20])} for n in range(0, len(words), 20))
    small.admin("flush", "app")
    ids(texts, {"text": {"query": words[0], "path": "text"}})

    def blocks_read(count):
        before = metric(small, "tholos_block_cache_hits_total")
        with pytest.raises(OperationFailure, match="over 4096 terms"):
            ids(texts, {"text": {"query": " ".join(words[:count]), "path": "text", "fuzzy": {"maxExpansions": 1000}}})
        return metric(small, "tholos_block_cache_hits_total") - before

    assert 0 < blocks_read(100) < 2 * blocks_read(20)
