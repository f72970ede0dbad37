# SPDX-License-Identifier: Apache-2.0
"""A scan in natural order is projected where its rows are stored, and its documents stay in their page until they are sent."""

import pytest


@pytest.mark.parametrize("keeps_order", [False, True])
def test_projected_pages_give_the_same_documents(any_node, keeps_order):
    documents = [{"_id": n, "a": n % 3, "b": {"c": n, "d": 1}, "text": "x" * (n % 7 * 100)} for n in range(400)]
    with any_node.connect() as client:
        collection = client.pages.create_collection("c", insertionOrder=keeps_order)
        try:
            collection.insert_many(documents)
            assert list(collection.find(batch_size=150)) == documents
            # The filter reads a field that the projection leaves out.
            found = collection.find({"a": {"$ne": 1}}, {"b.c": 1, "_id": 0}, batch_size=70)
            assert list(found) == [{"b": {"c": n}} for n in range(400) if n % 3 != 1]
            found = collection.find({}, {"a": 1}, sort=[("$natural", -1)], skip=300)
            assert list(found) == [{"_id": n, "a": n % 3} for n in reversed(range(100))]
            cursor = collection.find({}, {"a": 1}, batch_size=5)
            assert next(cursor) == {"_id": 0, "a": 0}
            collection.update_one({"_id": 6}, {"$set": {"a": "new"}})
            assert [document["a"] for document in cursor][4:7] == [2, "new", 1]
        finally:
            client.drop_database("pages")
