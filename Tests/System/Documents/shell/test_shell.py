# SPDX-License-Identifier: Apache-2.0
"""`tholos shell` with MongoDB's syntax, embedded and against a node."""

import json
import socket

from nodes import BINARY

KEYSPACE = "CREATE KEYSPACE {} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}};"


def test_a_session_reads_as_in_mongosh(tools):
    script = f"""
        use {tools.database}
        db.orders.insertMany([
          {{_id: 1, who: 'ada', total: NumberDecimal('12.50'), at: ISODate('2024-02-29T12:00:00Z'),}},
          {{_id: 2, who: "Bob", tags: ['a', 'b']}},  // no total
        ])
        db.orders.updateOne({{who: /^b/i}}, {{$set: {{total: NumberLong(7)}}}})
        db.orders.find({{}}, {{at: 0}})
          .sort({{total: 1}})
          .limit(5)
        db.orders.find({{tags: 'a'}}).count(); db.orders.createIndex({{who: 1}}, {{unique: true}})
        show collections
        db.orders.findOneAndDelete({{_id: 1}}, {{projection: {{at: 1}}}})
        db.orders.findOne({{_id: 1}})
    """
    expected = """\
{ acknowledged: true, insertedIds: { '0': 1, '1': 2 } }
{
  acknowledged: true,
  insertedId: null,
  matchedCount: 1,
  modifiedCount: 1,
  upsertedCount: 0
}
[
  { _id: 2, who: 'Bob', tags: [ 'a', 'b' ], total: Long('7') },
  { _id: 1, who: 'ada', total: Decimal128('12.50') }
]
1
who_1
orders
{ _id: 1, at: ISODate('2024-02-29T12:00:00.000Z') }
null
"""
    (tools.folder / "script.js").write_text(script)
    assert tools.shell("-f", "script.js").stdout == expected
    assert tools.database in tools.shell("-e", "show dbs").stdout.split()


def test_a_script_gets_every_document_as_one_line_of_json(tools):
    documents = [{"n": n} for n in range(2500)]
    tools.shell(input=f"use {tools.database}\ndb.c.insertMany({json.dumps(documents)})")
    found = tools.query("db.c.find()")
    assert [document["n"] for document in found] == list(range(2500))
    assert len(found[0]["_id"]["$oid"]) == 24
    assert tools.query("db.c.aggregate([{$match: {n: {$gte: 10}}}]).toArray().length") == [2490]
    assert tools.query("db.c.findOne({n: 7}).n; db.c.distinct('n').length") == [7, 2500]


def test_stored_control_characters_do_not_reach_the_terminal(tools):
    text = r"'\x1b[2J\x9b\x7f\r\u202e'"
    script = (
        f"use {tools.database}; db[{text}].insertOne({{_id: {text}, {text}: RegExp({text})}}); db[{text}].find();"
        f"show collections; db[{text}].distinct('_id'); db[{text}].insertOne({{_id: {text}}})"
    )
    for form in ["table", "json"]:
        done = tools.shell("--format", form, "--keep-going", "-e", script, code=1)
        assert done.stdout.count("[2J") >= 5
        assert not set(done.stdout + done.stderr) & set("\x1b\x9b\x7f\r")


def test_a_failure_ends_a_script_with_its_line(tools):
    script = f"use {tools.database}\ndb.c.insertMany([{{_id: 1}}, {{_id: 1}}])\ndb.c.drop()\n"
    errors = tools.shell(input=script, code=1).stderr
    assert errors.removeprefix("Created a new database in data\n").startswith("standard input:2: DuplicateKey:")
    assert "Documents written: 1" in errors
    assert tools.query("db.c.countDocuments()") == [1]
    for statement in ["db.c.find({a: })", "db.c.find({$no: 1})", "db.runCommand({no: 1})", "db.c.find({", "var a = b"]:
        assert tools.shell("-e", statement, code=1).stderr


def test_use_serves_both_languages(tools):
    name = tools.database
    tools.shell("-e", f"USE {name};", code=1)
    assert tools.shell("-e", f"use {name}; {KEYSPACE.format(name)} CREATE TABLE t (k int PRIMARY KEY);").stdout == ""
    assert tools.shell("-e", f"USE {name.upper()}; db").stdout == f"{name}\n"
    # A mistyped name must not leave CQL in the former keyspace.
    tools.shell("-e", f"use {name}; use mistyped; DROP TABLE t;", code=1)
    assert "(0 rows)" in tools.shell("-k", name, "-e", f"SELECT * FROM t; DROP KEYSPACE {name}").stdout


def test_cql_needs_no_document_port(remote_tools):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        closed = ["--document-port", str(unused.getsockname()[1])]
        remote_tools.shell(*closed, "-e", "use system; SELECT key FROM local")
        assert "--document-port" in remote_tools.shell(*closed, "-e", "show dbs", code=2).stderr


def test_arguments_without_effect_get_a_warning(remote_tools, node):
    remote_tools.query("db.c.insertOne({a: 1})")
    name = remote_tools.database
    admin = ["admin", "--port", str(node.admin_port)]
    for arguments, warning in [
        ([*admin, "repair", "-hosts", ",", name], '-hosts "," names nothing'),
        ([*admin, "repair", "-dc", "datacenter1", "-dc", "", name], '-dc "datacenter1," has an empty name'),
        ([*admin, "toppartitions", "-a", "largest,", name], '-a "largest," has an empty name'),
        ([*admin, "tablehistograms", ""], 'the keyspace "" names nothing'),
        ([*admin, "--json", "tablestats", "--sort", "space_used_live", "--top", "1", name], "--top has no effect with --json"),
        (["export", *remote_tools.import_place, "--documents", "--columns", ",", f"{name}.c"], '--columns "," names nothing'),
        (["shell", "--embedded", "data", "--request-timeout", "1", "-e", "db"], "--request-timeout has no effect"),
    ]:
        assert f"Warning: {warning}" in remote_tools.run([BINARY, *arguments]).stderr


def test_a_dump_tells_an_empty_value_from_null(remote_tools):
    script = "CREATE TABLE k.t (p int PRIMARY KEY, v int); INSERT INTO k.t (p, v) VALUES (1, blobAsInt(0x))"
    remote_tools.run([BINARY, "shell", "--embedded", "data", "-e", KEYSPACE.format("k") + script])
    assert "v = ''" in remote_tools.run([BINARY, "sstable", "dump", "data/data/k"]).stdout


def test_search_indexes_are_managed_as_in_mongosh(tools):
    tools.shell(input=f"use {tools.database}\ndb.c.insertMany([{{_id: 1, body: 'oaks'}}, {{_id: 2, body: 'elm'}}])")
    assert tools.query("db.c.createSearchIndex({mappings: {dynamic: true}})") == ["default"]
    vectors = "{fields: [{type: 'vector', path: 'e', numDimensions: 2, similarity: 'cosine'}]}"
    assert tools.query(f"db.c.createSearchIndex('v', 'vectorSearch', {vectors})") == ["v"]
    search = "db.c.aggregate([{$search: {text: {query: 'oak', path: 'body'}}}])"
    assert tools.query(search) == []
    tools.query("db.c.updateSearchIndex('default', {analyzer: 'lucene.english', mappings: {dynamic: true}})")
    assert tools.query(search) == [{"_id": 1, "body": "oaks"}]
    tools.query("db.c.dropSearchIndex('default')")
    assert tools.query("db.c.getSearchIndexes().length; db.c.getSearchIndexes('default').length") == [1, 0]
