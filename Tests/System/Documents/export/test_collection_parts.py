# SPDX-License-Identifier: Apache-2.0
"""A collection exports in parts, by token ranges."""

import duckdb_cli
import pyarrow.parquet as pq
import pytest
from command_line import Tools
from nodes import BINARY
from pymongo.errors import OperationFailure


def export(tools, *arguments, name="c", code=0):
    return tools.run(
        [BINARY, "export", *tools.import_place, "--documents", f"{tools.database}.{name}", *arguments], code=code
    ).stderr


def interrupt(folder):
    """Leaves what a run leaves that is stopped before its third part."""
    for path in [folder / "_SUCCESS", *folder.glob("part-00002*")]:
        path.unlink()


@pytest.mark.parametrize(("ending", "options"), [("json", ["--page-size", "7"]), ("csv", ["--format", "csv"])])
def test_the_parts_have_each_document_once(any_node, tmp_path, ending, options):
    tools = Tools(tmp_path, "parts", any_node)
    with any_node.connect() as client:
        client.parts.create_collection("c", insertionOrder=ending == "json")
        client.parts.c.insert_many({"_id": n, "a": {f"f{n // 199}": n}} for n in range(200))
        client.parts.c.delete_many({"_id": {"$lt": 10}})
        export(tools, "whole", *options)
        export(tools, "out", "--parts", "3", *options)
        interrupt(tmp_path / "out")
        assert "2 of 3 parts" in export(tools, "out", "--parts", "3", *options)
        client.drop_database("parts")
    whole = (tmp_path / "whole").read_text().splitlines()
    parts = [(tmp_path / f"out/part-0000{n}.{ending}").read_text().splitlines() for n in range(3)]
    if ending == "csv":
        assert {lines.pop(0) for lines in [whole, *parts]} == {"_id,a.f0,a.f1"}
    assert len(whole) == 190 and all(parts) and sorted(line for part in parts for line in part) == sorted(whole)


def test_parts_of_parquet_keep_their_columns(remote_tools, db, tmp_path, monkeypatch):
    monkeypatch.setenv("THOLOS_DUCKDB", f"{duckdb_cli.__path__[0]}/duckdb")
    documents = [{"_id": n, "v": 0.5 if n == 0 else n} for n in range(30)]
    db.c.insert_many(documents)
    export(remote_tools, "out", "--parts", "3", "--format", "parquet")
    interrupt(tmp_path / "out")
    export(remote_tools, "out", "--parts", "3", "--format", "parquet")
    assert len({str(pq.read_schema(part)) for part in tmp_path.glob("out/part-*")}) == 1
    assert sorted(pq.read_table(tmp_path / "out").to_pylist(), key=lambda row: row["_id"]) == documents


def test_parts_are_not_completed_with_other_columns_or_from_another_collection(remote_tools, db, tmp_path):
    arguments = ["out", "--parts", "3", "--format", "csv"]
    db.c.insert_one({"_id": 1})
    export(remote_tools, *arguments)
    interrupt(tmp_path / "out")
    db.c.insert_one({"_id": 2, "new": 1})
    assert "other columns" in export(remote_tools, *arguments, code=2)
    db.c.drop()
    db.c.insert_one({"_id": 1})
    assert "another table" in export(remote_tools, *arguments, code=2)


def test_what_a_token_range_cannot_do_is_refused(remote_tools, db, tmp_path):
    db.c.insert_one({"_id": 1})
    db.create_collection("view", viewOn="c", pipeline=[])
    db.create_collection("capped", capped=True, size=4096)
    for name in "view", "capped":
        assert "export to one file" in export(remote_tools, "out", "--parts", "2", name=name, code=2)
    assert not (tmp_path / "out").exists()
    for fields in {"tokenRange": [2, 1]}, {"tokenRange": 1}, {"filter": {"_id": 1}}, {"sort": {"a": 1}}, {"find": "missing"}:
        with pytest.raises(OperationFailure, match="tokenRange"):
            db.command({"find": "c", "tokenRange": [0, 1]} | fields)
