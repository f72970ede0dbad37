# SPDX-License-Identifier: Apache-2.0
"""A backup keeps the analyzers of a search index."""

from recovery import admin


def test_only_the_present_level_restores_a_new_search_index(new_node, tmp_path):
    new, held = new_node().start(), new_node(feature_level=9).start()
    with new.connect() as client:
        client.shop.c.insert_one({"_id": 1, "t": "hôtel"})
        client.shop.c.create_search_index({"definition": {"analyzer": "lucene.french", "mappings": {"dynamic": True}}})
        admin(new, "backup", tmp_path / "backup", "shop")
        admin(new, "restore", tmp_path / "backup", "shop", "--as=copy")
        assert [each["_id"] for each in client.copy.c.aggregate([{"$search": {"text": {"path": "t", "query": "hotel"}}}])] == [1]
    assert "analyzers of Tholos 0.9.0" in admin(held, "restore", tmp_path / "backup", code=1)


def test_an_older_backup_is_restored_into_the_same_search_indexes(new_node, tmp_path):
    def define(collection, analyzer="lucene.french"):
        collection.create_search_index({"definition": {"analyzer": analyzer, "mappings": {"dynamic": True}}})
        vector = {"type": "vector", "path": "v", "numDimensions": 2, "similarity": "cosine"}
        collection.create_search_index({"name": "near", "type": "vectorSearch", "definition": {"fields": [vector]}})

    node = new_node(feature_level=9).start()
    with node.connect() as client:
        client.shop.c.insert_one({"_id": 1, "t": "hôtel"})
        define(client.shop.c)
        admin(node, "backup", tmp_path / "backup", "shop")
        node.admin("raisefeaturelevel")
        define(client.same.create_collection("c"))
        admin(node, "restore", tmp_path / "backup", "shop", "--as=same")
        assert [each["name"] for each in client.same.c.list_search_indexes()] == ["default", "near"]
        assert [each["_id"] for each in client.same.c.aggregate([{"$search": {"text": {"path": "t", "query": "hotel"}}}])] == [1]
        define(client.other.create_collection("c"), "lucene.german")
        assert "other indexes" in admin(node, "restore", tmp_path / "backup", "shop", "--as=other", code=1)
        node.admin("snapshot", "-t", "s", "other")
        client.other.c.update_search_index("default", {"mappings": {"dynamic": True}})
        assert "changed its search index default" in admin(node, "restoresnapshot", "-t", "s", "other", code=1)
        assert admin(node, "restoresnapshot", "-t", "s", "other", "--replace")["plan"][0]["details"] == [
            "loses the search index default"
        ]
