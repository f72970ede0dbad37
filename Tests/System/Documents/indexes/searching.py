# SPDX-License-Identifier: Apache-2.0
"""Fills collections that have a search index, searches them, and counts what that reads."""

import urllib.request

import naive_search
from pymongo import DeleteOne, ReplaceOne

SCORE = {"$meta": "searchScore"}
PLACE = {"$project": {"score": SCORE, "token": {"$meta": "searchSequenceToken"}}}
ALL = {"exists": {"path": "_id"}}
TEA = {"text": {"query": "tea", "path": "body"}}
LOWERCASE = {"type": "token", "normalizer": "lowercase"}


def indexed(collection, documents, **fields):
    collection.insert_many(documents)
    collection.create_search_index({"definition": {"mappings": {"dynamic": True, "fields": fields}}})
    return collection


def found(collection, search, *stages, **options):
    return list(collection.aggregate([{"$search": search}, *stages], **options))


def ids(documents):
    return [each["_id"] for each in documents]


def pages(collection, search, size, *stages, between=lambda: None):
    seen = []
    later = [*stages, {"$limit": size}, PLACE]
    while page := found(collection, search | {"searchAfter": seen[-1]["token"] if seen else None}, *later):
        seen += page
        assert len(set(ids(seen))) == len(seen), search
        between()
    return seen


def change(draw, documents, count, id_count, *collections):
    writes = []
    for id in draw.sample(range(id_count), count):
        if draw.random() < 0.2:
            documents.pop(id, None)
            writes.append(DeleteOne({"_id": id}))
        else:
            documents[id] = naive_search.document(draw, id)
            writes.append(ReplaceOne({"_id": id}, documents[id], upsert=True))
    for collection in collections:
        collection.bulk_write(writes)


def read_count(node, keyspace="app"):
    with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics", timeout=120) as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(f'tholos_table_reads_total{{keyspace="{keyspace}"'))


def searched_count(collection, search, *stages):
    command = {"aggregate": collection.name, "pipeline": [{"$search": search}, *stages], "cursor": {}}
    answer = collection.database.command("explain", command, verbosity="executionStats")
    return next(stage["nReturned"] for stage in answer["stages"] if "$search" in stage)
