# SPDX-License-Identifier: Apache-2.0
"""A changed ICU or libstemmer changes no answer in silence, and an unchanged one costs no rebuild."""

import json
import pathlib
import subprocess
import tarfile

import pytest
from command_line import Tools
from nodes import BINARY, PATIENT, ROOT, wait_for
from pymongo.errors import DuplicateKeyError, OperationFailure

CASELESS = {"locale": "en", "strength": 2}
STROKES = {"locale": "zh@collation=stroke"}
SIMPLE = {"locale": "simple"}
TEA = {"$text": {"$search": "tea"}}
OTHER_STEM = '-DSTEM="chai"'
COUNT = 20


@pytest.fixture
def restart(tmp_path):
    """Starts a node again, with a stand-in of other_libraries.c that has these compiler options, or without one."""

    def run(node, *options):
        node.kill()
        library = tmp_path / "library.so"
        if options:
            source = pathlib.Path(__file__).with_name("other_libraries.c")
            subprocess.run(["clang", "-shared", "-fPIC", *options, source, "-o", library], check=True)
        node.prefix = ["env", f"LD_PRELOAD={library}"] if options else []
        return node.start()

    return run


def problems(node):
    command = [BINARY, "admin", "--port", str(node.admin_port), "doctor", "--json"]
    found = json.loads(subprocess.run(command, capture_output=True, text=True, check=False).stdout)["problems"]
    return [problem["text"] for problem in found if problem["kind"].startswith("index_")]


def fill_users(node):
    with node.connect() as client:
        client.shop.users.create_index("email", unique=True, collation=CASELESS)
        client.shop.users.insert_many({"_id": n, "email": f"User{n}@example.com"} for n in range(COUNT))


def check_users(node):
    with node.connect() as client:
        users = client.shop.users
        assert [user["_id"] for user in users.find({"email": "user7@example.com"}, collation=CASELESS)] == [7]
        with pytest.raises(DuplicateKeyError):
            users.insert_one({"email": "user8@example.com"})


def fill_texts(node):
    with node.connect() as client:
        for name, key in ("plain", [("body", "text")]), ("compound", [("tenant", 1), ("body", "text")]):
            client.shop[name].create_index(key)
            client.shop[name].insert_many({"_id": n, "tenant": 1, "body": "hot tea" if n % 2 else "milk"} for n in range(2 * COUNT))


def find_tea(collection):
    return collection.find({"tenant": 1} | TEA, {"score": {"$meta": "textScore"}}).sort("_id")


def add_search_indexes(notes):
    for name in "standard", "english":
        fields = {"body": {"type": "string", "analyzer": f"lucene.{name}"}}
        notes.create_search_index({"name": name, "definition": {"mappings": {"fields": fields}}})
    notes.insert_many({"body": "hot tea"} for _ in range(COUNT))


def count_tea(notes, index):
    return len(list(notes.aggregate([{"$search": {"index": index, "text": {"query": "tea", "path": "body"}}}])))


def start_cluster(new_node, **settings):
    nodes = [new_node(num_tokens=4, num_shards=1, auto_repair="disabled", **PATIENT, **settings) for _ in range(3)]
    for node in nodes:
        node.settings["seeds"] = f"127.0.0.1:{nodes[0].storage_port}"
        node.start()
    wait_for_all(nodes)
    return nodes


def wait_for_all(nodes):
    for node in nodes:
        wait_for(lambda node=node: node.admin("status").count("\nUN ") == len(nodes), "all nodes to be up")


def test_a_unique_index_holds_when_icu_changes_keys_but_not_their_version(new_node, restart):
    node = new_node().start()
    fill_users(node)
    node.admin("flush")
    check_users(restart(node, "-DKEYS"))


@pytest.mark.parametrize("linking", ["-Wl,--build-id", "-Wl,--build-id=none"])
def test_text_indexes_follow_any_change_of_a_stem(new_node, restart, linking):
    node = restart(new_node(), OTHER_STEM, linking)
    fill_users(node)
    fill_texts(node)
    node.admin("flush")
    with node.connect() as client:
        expected = list(find_tea(client.shop.plain))
    assert len(expected) == COUNT
    assert "Rebuilding" not in restart(node, OTHER_STEM, linking).read_log()
    with restart(node, '-DSTEM="cha"', linking).connect() as client:
        for texts in client.shop.plain, client.shop.compound:
            assert list(find_tea(texts)) == expected
        wait_for(lambda: find_tea(texts).explain()["executionStats"]["totalDocsExamined"] == COUNT, "a query that uses the index")
        assert list(find_tea(texts)) == expected
    assert 'Rebuilding index "tenant_1_body_text"' in node.read_log()
    assert "email_1" not in node.read_log()


def test_the_builds_of_one_stemmer_for_two_processors_share_their_indexes(new_node, restart):
    x86, arm = "dcc599b877eb2f09b7917165136d617b9f2cea78", "9f082c18143b48c996817ad8689ef29a12d5d109"
    node = restart(new_node(), OTHER_STEM, f"-Wl,--build-id=0x{x86}")
    fill_texts(node)
    node.admin("flush")
    with restart(node, OTHER_STEM, f"-Wl,--build-id=0x{arm}").connect() as client:
        assert [len(list(find_tea(texts))) for texts in (client.shop.plain, client.shop.compound)] == [COUNT, COUNT]
    assert "Rebuilding" not in node.read_log() and not list(node.data.glob("data/shop/plain-*/*.idx"))


def test_a_new_stemmer_rebuilds_only_the_search_indexes_that_use_it(new_node, restart):
    node = new_node().start()
    with node.connect() as client:
        add_search_indexes(client.shop.create_collection("notes"))
    node.admin("flush")
    with restart(node, OTHER_STEM).connect() as client:
        assert [count_tea(client.shop.notes, index) for index in ("standard", "english")] == [COUNT, COUNT]
    # A companion's name ends in the id of its index.
    assert len({path.stem.split("-")[1] for path in node.data.glob("data/shop/notes-*/*.idx")}) == 1


def test_indexes_of_the_previous_level_get_their_marks_without_a_rebuild(new_node, restart):
    node = new_node(feature_level=9).start()
    fill_users(node)
    fill_texts(node)
    node.admin("flush")
    node.admin("raisefeaturelevel")
    restart(node)
    wait_for(lambda: node.read_log().count("Recorded the libraries") == 2, "the marks")
    check_users(node)
    assert "Rebuilding" not in node.read_log()
    check_users(restart(node, "-DKEYS", OTHER_STEM))
    with node.connect() as client:
        assert len(list(find_tea(client.shop.compound))) == COUNT


def test_word_indexes_of_0_8_0_get_their_marks(new_node, restart, tmp_path):
    with tarfile.open(ROOT / "Tests/Releases/11b98ac1/single.tar.xz") as archive:
        archive.extractall(tmp_path, **({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))
    node = new_node(num_shards=2)
    (tmp_path / "single/data").replace(node.data)
    # Their postings are in the SSTables and in companions. With other libraries than those of that release, new companions come.
    old = {path: path.stat().st_ino for name in ("posts", "later") for path in node.data.glob(f"data/text/{name}-*/*.*")}

    def is_marked(path):
        # The text indexes have the id 2.
        companions = path.parent.glob(f"{path.stem}-2.idx")
        return not path.exists() or any(old.get(each) != each.stat().st_ino for each in companions)

    def counts():
        with node.connect() as client:
            return [client.text[name].count_documents(TEA) for name in ("posts", "later")]

    node.start()
    expected = counts()
    assert min(expected) > 50
    wait_for(lambda: all(is_marked(path) for path in old if path.suffix == ".sst"), "files with marks")
    restart(node, OTHER_STEM)
    assert counts() == expected


def test_a_search_is_whole_or_refused_while_nodes_have_different_stemmers(new_node, restart):
    nodes = start_cluster(new_node, feature_level=9)
    fill_texts(nodes[0])
    with nodes[0].connect() as client:
        add_search_indexes(client.shop.create_collection("notes"))
    restart(nodes[0], OTHER_STEM)
    wait_for_all(nodes)
    nodes[1].admin("raisefeaturelevel")
    for node in nodes:
        with node.connect(directConnection=True) as client:
            client.admin.command("setParameter", ttlMonitorSleepSecs=1)
    # The nodes disagree on an index without a mark, so it cannot keep its terms.
    wait_for(lambda: any("Rebuilding index" in node.read_log() for node in nodes) and problems(nodes[0]), "the rebuild")
    for node in nodes:
        with node.connect(directConnection=True, retryReads=False, readConcernLevel="majority") as client:
            assert len(list(find_tea(client.shop.compound))) == COUNT
            assert count_tea(client.shop.notes, "standard") == COUNT
            if node is nodes[0]:
                with pytest.raises(OperationFailure, match="libstemmer.*another node"):
                    list(find_tea(client.shop.plain))
            else:
                assert len(list(find_tea(client.shop.plain))) == COUNT
    assert ["has other words" in text for text in problems(nodes[0])] == [True]


def test_a_collection_can_be_read_when_icu_drops_its_locale(new_node, restart, tmp_path):
    node = new_node().start()
    documents = [{"_id": 1, "name": "张"}]
    with node.connect() as client:
        client.shop.create_collection("default", collation=STROKES)
        client.shop.indexed.create_index("name", collation=STROKES)
        client.shop.unique.create_index("name", collation=STROKES, unique=True)
        for name in "default", "indexed", "unique":
            client.shop[name].insert_many(documents)
    with restart(node, "-DLOCALES").connect() as client:
        shop = client.shop
        for name in "default", "indexed", "unique":
            assert list(shop[name].find()) == list(shop[name].find({"name": "张"}, collation=SIMPLE)) == documents
        assert ["lacks the collation locale" in text for text in problems(node)] == [True] * 3
        for refused in (
            lambda: shop.default.find_one({"name": "张"}),
            lambda: shop.default.find_one(sort=[("name", 1)]),
            lambda: shop.default.insert_one({"_id": 2}),
            lambda: shop.default.create_index("name"),
            lambda: shop.unique.insert_one({"name": "张"}),
        ):
            with pytest.raises(OperationFailure, match='lacks the collation locale "zh@collation=stroke"'):
                refused()
        shop.indexed.insert_one({"_id": 2, "name": "王"})
        assert shop.unique.index_information()["name_1"]["collation"]["locale"] == STROKES["locale"]
        shop.unique.drop_index("name_1")
        shop.unique.insert_one({"name": "张"})
        shop.default.rename("renamed")
        tools = Tools(tmp_path, "shop", node)
        tools.run([BINARY, "export", *tools.import_place, "--documents", "shop.renamed", "renamed.jsonl"])
        assert [json.loads(line) for line in (tmp_path / "renamed.jsonl").read_text().splitlines()] == documents
    with restart(node).connect() as client:
        assert client.shop.indexed.find_one({"name": "王"}, collation=STROKES)["_id"] == 2
        client.shop.renamed.insert_one({"_id": 2})
    assert problems(node) == []
