# SPDX-License-Identifier: Apache-2.0
"""Postings have the addresses of their rows, but those of older files have none."""

from nodes import output_of


def minor_versions(node):
    """Also verifies the files, and so their addresses."""
    files = list(node.data.glob("data/app/c-*/*.sst"))
    output_of(node.binary, "sstable", "verify", *files)
    return {path.read_bytes()[10] for path in files}


def test_an_index_reads_files_with_and_without_addresses(old_node):
    node = old_node("postings").start()
    documents = [{"_id": n, "a": -n, "b": [n, n + 0.5]} for n in range(200)]
    with node.connect() as client:
        items = client.app.c
        node.admin("disableautocompaction")
        assert minor_versions(node) == {4}
        assert list(items.find(hint="a_1")) == documents[99::-1]
        items.insert_many(documents[100:])
        node.admin("flush")
        assert minor_versions(node) == {4, 9}
        assert list(items.find(hint="a_1")) == documents[::-1]
        node.admin("enableautocompaction")
        items.create_index("b")
        assert list(items.find(hint="b_1")) == documents
        node.admin("compact", "app")
        assert list(items.find(hint="a_1")) == documents[::-1]
    assert node.terminate() == 0
    assert 9 in minor_versions(node)
