# SPDX-License-Identifier: Apache-2.0
"""The tags of a read preference choose the replica by data center and rack."""

from nodes import wait_for
from pymongo.read_preferences import Nearest

QUERIES = {
    "by id": lambda c: c.find_one({"_id": 1}) is not None,
    "scan": lambda c: bool(list(c.find({"b": 1}))),
    "index": lambda c: bool(list(c.find({"a": 1}, hint="a_1"))),
    "group": lambda c: bool(list(c.aggregate([{"$group": {"_id": "$b", "n": {"$sum": 1}}}]))),
    "count": lambda c: c.estimated_document_count() == 1,
}


def test_tags_choose_a_replica_and_otherwise_fall_back(new_node):
    settings = {"num_tokens": 4, "auto_repair": "disabled", "hinted_handoff_enabled": "false", "document_replica_set": "rs"}
    nodes = [new_node(data_center=dc, rack=rack, **settings) for dc, rack in [("east", "a"), ("east", "b"), ("west", "a")]]
    stale, _, far = nodes
    for node in nodes:
        node.settings["seeds"] = f"127.0.0.1:{far.storage_port}"
    for node in reversed(nodes):
        node.start()

    def wait_for_members(node, count):
        wait_for(lambda: node.admin("status").count("\nUN ") == count, f"{count} nodes that are up")

    wait_for_members(far, 3)
    with far.connect(directConnection=True) as client:
        assert client.admin.command("hello")["tags"] == {"dc": "west", "rack": "a"}
        client.db.c.create_index("a", commitQuorum="votingMembers")
        stale.kill()
        client.db.c.insert_one({"_id": 1, "a": 1, "b": 1})
    wait_for_members(stale.start(), 3)
    with stale.connect(directConnection=True) as client:

        def finds(*tags):
            collection = client.db.c.with_options(read_preference=Nearest(list(tags)))
            return {name: query(collection) for name, query in QUERIES.items()}

        for tags, is_found in [
            ([{"dc": "west"}], True),
            ([{"dc": "north"}, {"rack": "b"}, {}], True),
            ([{"dc": "east", "rack": "a"}, {"dc": "west"}], False),
            ([{"dc": "north"}], False),
        ]:
            assert finds(*tags) == dict.fromkeys(QUERIES, is_found), tags
        far.kill()
        wait_for_members(stale, 2)
        assert finds({"dc": "west"}, {"rack": "b"}) == dict.fromkeys(QUERIES, True)
