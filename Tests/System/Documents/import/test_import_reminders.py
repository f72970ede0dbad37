# SPDX-License-Identifier: Apache-2.0
"""The import warns of rows of totals, and of the reading options that an earlier run had."""

import gzip
import json

import pyarrow
import pyarrow.parquet
import pytest
from command_line import Tools
from nodes import BINARY
from parquet_fixtures import DUCKDB


def load(folder, name, text, *options):
    (folder / name).write_text(text)
    done = Tools(folder, "test").run([BINARY, "import", "--embedded", "data", "--append", *options, "test.t", name])
    return done.stdout + done.stderr


@pytest.mark.parametrize(("last", "is_total"), [("Total,8,920", True), ("Total Recall,1,40", False)])
def test_a_total_of_a_csv_file_gets_a_warning(tmp_path, last, is_total):
    said = load(tmp_path, "a.csv", f"region,units,amount\nNorth,3,120\nSouth,5,800\n{last}\n")
    assert ("the totals in line 4" in said) == is_total


@pytest.mark.parametrize("options", [[], ["--documents"]])
@pytest.mark.parametrize("name", ["a.csv.gz", "a.json", "texts.json", "a.parquet"])
@pytest.mark.parametrize("total", [920, 40])
def test_so_does_a_total_of_any_other_format(tmp_path, monkeypatch, name, options, total):
    monkeypatch.setenv("THOLOS_DUCKDB", DUCKDB)
    records = [{"region": region, "amount": amount} for region, amount in [("North", 120), ("South", 800), ("Total", total)]]
    (tmp_path / "a.csv.gz").write_bytes(gzip.compress(f"region,amount\nNorth,120\nSouth,800\nTotal,{total}\n".encode()))
    (tmp_path / "a.json").write_text(json.dumps(records))
    (tmp_path / "texts.json").write_text(json.dumps([{**record, "amount": str(record["amount"])} for record in records]))
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(records), tmp_path / "a.parquet")
    done = Tools(tmp_path, "test").run([BINARY, "import", "--embedded", "data", *options, name])
    assert ("the totals in" in done.stdout + done.stderr) == (total == 920)


def test_a_table_from_parquet_warns_of_times_that_stay_text(tmp_path, monkeypatch):
    monkeypatch.setenv("THOLOS_DUCKDB", DUCKDB)
    records = [{"id": n, "day": f"2024-05-1{n}", "seen": f"2024-05-1{n}T08:00:00Z", "name": f"n{n}"} for n in range(3)]
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(records), tmp_path / "a.parquet")
    command = [BINARY, "import", "--embedded", "data", "a.parquet"]
    said = Tools(tmp_path, "test").run(command).stderr
    assert "--type day=date" in said and "--type seen=timestamp" in said and "name is stored" not in said
    done = Tools(tmp_path, "test").run([*command, "--replace", "--type", "day=date", "--type", "seen=timestamp"])
    assert "stored as text" not in done.stderr and "rejected 0" in done.stdout + done.stderr


def test_the_replacement_of_a_collection_names_the_missing_option(tmp_path):
    load(tmp_path, "a.csv", "id,n\n1,2\n", "--documents")
    command = [BINARY, "import", "--embedded", "data", "--replace", "test.t", "a.csv"]
    assert "with --documents" in Tools(tmp_path, "test").run(command, code=2).stderr
    Tools(tmp_path, "test").run([*command, "--documents"])


def test_a_collection_remembers_the_options_of_a_later_run(tmp_path):
    text = "n,at\n1,2024-05-14 10:00:00\n"
    load(tmp_path, "a.csv", text, "--documents", "--type", "at=date")
    load(tmp_path, "b.csv", text.replace("1,", "2,"), "--documents", "--time-zone", "Europe/Oslo")
    said = load(tmp_path, "c.csv", text.replace("1,", "3,"), "--documents")
    assert "--time-zone 'Europe/Oslo', which this import does not use" in said
    assert "--type at=date, which this import uses" in said


@pytest.mark.parametrize(
    ("kind", "options", "texts"),
    [
        ("json", ["--array", "games"], [json.dumps({"name": "a", "games": [{"n": n, "score": {"home": 1}}]}) for n in range(3)]),
        ("tsv", ["--quote", "none"], [f'id\tsize\n{n}\t"a"\n' for n in range(3)]),
        ("csv", ["--file-name", "file"], [f"id,n\n{n},5\n" for n in range(3)]),
    ],
)
def test_a_run_without_an_option_of_the_first_names_it(tmp_path, kind, options, texts):
    load(tmp_path, f"a.{kind}", texts[0], *options)
    assert "was imported with" not in load(tmp_path, f"b.{kind}", texts[1], *options)
    assert f"was imported with {' '.join(options)}, which this import does not use" in load(tmp_path, f"c.{kind}", texts[2])


def test_a_table_remembers_the_option_of_a_later_run(tmp_path):
    load(tmp_path, "mon.csv", "id;amount\n1;12\n2;800\n")
    load(tmp_path, "tue.csv", "id;amount\n3;1.250,50\n4;3,5\n", "--decimal", ",")
    assert "was imported with --decimal ','" in load(tmp_path, "wed.csv", "id;amount\n5;1.250\n")
    assert "was imported with" not in load(tmp_path, "thu.csv", "id;amount\n6;1.5\n", "--no-recipe")
