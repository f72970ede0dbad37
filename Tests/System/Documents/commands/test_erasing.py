# SPDX-License-Identifier: Apache-2.0
"""The steps of docs/deleted-data.md leave no deleted value in a data folder."""

import secrets

from cql_frames import Connection
from nodes import Node


def files_with(value, node):
    return [path for path in node.data.rglob("*") if path.is_file() and value.encode() in path.read_bytes()]


def test_compact_and_cleanup_erase_deleted_values(tmp_path):
    # A repetition would be compressed, and so be missed by the search.
    values = [secrets.token_urlsafe(30) for _ in range(4)]
    with Node(tmp_path) as node, node.start().connect() as client:
        cql = Connection(node.cql_port)
        cql.query("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        cql.query("CREATE TABLE k.t (id int PRIMARY KEY, v text)")
        for number in range(2):
            node.admin("flush")
            cql.query(f"INSERT INTO k.t (id, v) VALUES ({number}, '{values[number]}')")
            client.shop.people.insert_one({"_id": number, "name": values[2 + number]})
        cql.query("DELETE FROM k.t WHERE id IN (0, 1)")
        client.shop.people.delete_many({})
        assert all(files_with(value, node) for value in values)
        node.admin("compact")
        node.admin("cleanup")
        assert [files_with(value, node) for value in values] == [[]] * 4
