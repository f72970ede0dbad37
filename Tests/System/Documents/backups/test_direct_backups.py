# SPDX-License-Identifier: Apache-2.0
"""`--direct`, with which the nodes upload and download by themselves. test_nightly_drill.py uses it in a cluster that changes."""

import json
import pathlib
import shutil
import subprocess
import time

import pytest
from command_line import Tools
from nodes import BINARY, PATIENT, Node, wait_for
from object_storage import SECRET, MinIO, fill
from object_storage import contents as hashes
from recovery import admin, contents, flip, following, intercepting, kill_after, now, post
from sized_cluster import file_calls
from sliced_table import create, keys

NIGHTLY = ["backup", "--files", "--incremental", "--direct"]
SMALL = {"memory": "128MiB", "num_shards": 1, "auto_snapshot": "false", "auto_repair": "disabled"}


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with MinIO(tmp_path_factory.mktemp("minio")) as server:
        yield server


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    """The folder that the nodes may use."""
    path = tmp_path_factory.mktemp("store") / "shared"
    path.mkdir()
    return path


@pytest.fixture
def series(root, tmp_path):
    return root / tmp_path.name


@pytest.fixture(scope="module")
def node(tmp_path_factory, root):
    with Node(tmp_path_factory.mktemp("node"), backup_locations=root, **SMALL) as made:
        yield made.start()
        assert made.terminate() == 0, made.read_log()


@pytest.fixture(scope="module")
def ring(tmp_path_factory, root, minio):
    """Three nodes, of which two have each row of `spread.t`, and all have those of `copies.t`."""
    settings = SMALL | PATIENT | {"num_shards": 2, "num_tokens": 4, "backup_locations": f"[{root}, s3://backups/direct]"}
    nodes = [Node(tmp_path_factory.mktemp("ring"), **settings) for _ in range(3)]
    try:
        for each in nodes:
            each.settings["seeds"] = f"127.0.0.1:{nodes[0].storage_port}"
            minio.equip(each).start()
        wait_until_up(nodes)
        for keyspace, factor in ("spread", 2), ("copies", 3):
            create(nodes[0], keyspace, factor, rows=600)
        yield nodes
    finally:
        for each in nodes:
            each.kill()


def wait_until_up(nodes):
    for each in nodes:
        wait_for(lambda each=each: each.admin("status").count("\nUN ") == len(nodes), "all nodes to be up")


def replacing(old, new):
    return lambda body: body.replace(str(old).encode(), str(new).encode())


@pytest.mark.parametrize("place", ["folder", "s3"])
def test_the_nodes_share_the_work_of_a_series_and_of_its_restores(ring, minio, series, place):
    def run(*arguments):
        # Neither `backuppiece` nor `restorerows` is left to carry bytes.
        with intercepting(ring[1], carrier, edit_request=lambda body: b"{") as port:
            return minio.admin(None, "--port", str(port), *arguments)

    series = series if place == "folder" else "s3://backups/direct/nightly"
    carrier = "backuppiece"
    first = run(*NIGHTLY, f"{series}/0", "spread")
    assert len(first["nodes"]) == 2 and sum(first["nodes"].values()) == first["copied"] == first["bytes"] > 6_000_000
    Tools(ring[0].folder, "spread", ring[0]).shell("-e", "CONSISTENCY ALL; DELETE FROM spread.t WHERE k = 7")
    second = run(*NIGHTLY, "--keep", "1", f"{series}/1", "spread")
    assert second["copied"] < first["copied"] and second["deleted"] == [f"{series}/0"]
    minio.admin(None, "verifybackup", f"{series}/1")
    left = str(list(series.rglob("*"))) if place == "folder" else minio.request("GET", "?list-type=2").stdout.decode()
    assert ".sst" in left and ".unfinished" not in left
    carrier = "restorerows"
    for options in [], ["--replace"], ["--merge"]:
        report = run("restore", "--direct", f"{series}/1", "spread.t", "--as", f"spread.{place}", *options)
        assert len(report["nodes"]) > 1 and "obstacles" not in report
        assert keys(ring[2], f"spread.{place}") == [k for k in range(600) if k != 7]
        Tools(ring[0].folder, "spread", ring[0]).shell("-e", f"CONSISTENCY ALL; INSERT INTO spread.{place} (k) VALUES (8)")
    assert "--direct does not count" in report["warnings"][-1]
    Tools(ring[0].folder, "spread", ring[0]).shell("-e", f"DROP TABLE spread.{place}")


def test_an_unchanged_backup_reads_little_on_all_replicas(ring, series):
    def bytes_read():
        return sum(file_calls(each, "rchar") for each in ring)

    for each in ring:
        each.admin("disableautocompaction", "copies")
    size = admin(ring[0], *NIGHTLY, series / "0", "copies")["bytes"]
    before = bytes_read()
    assert admin(ring[1], *NIGHTLY, series / "1", "copies")["copied"] == 0
    assert bytes_read() - before < 3 * size / 10


@pytest.mark.parametrize("end", ["killed", "drained"])
def test_other_nodes_take_over_from_one_that_ends(ring, series, end):
    admin(ring[0], *NIGHTLY, series / "0", "copies")
    try:
        with intercepting(ring[0], "backupnodes", ring[2].kill if end == "killed" else lambda: ring[2].admin("drain")) as port:
            report = admin(None, "--port", port, "restore", "--direct", series / "0", "copies.t", "--as", f"{end}.t")
        assert set(report["nodes"]) == {f"127.0.0.1:{each.storage_port}" for each in ring[:2]}
        assert keys(ring[1], f"{end}.t") == list(range(600))
        if end == "killed":
            assert "is down" in report["obstacles"]["killed.t"] and "admin repair" in report["warnings"][-1]
    finally:
        ring[2].kill()
        ring[2].start()
        wait_until_up(ring)


def test_a_node_uploads_in_parts_that_must_fit_its_memory(minio, new_node):
    node = minio.equip(new_node(backup_locations="s3://backups", **SMALL)).start()
    with node.connect() as client:
        fill(client.parts.a, 20)
        node.admin("flush", "parts")
        node.admin("compact", "parts")
        minio.admin(node, "backup", "--files", "--direct", "s3://backups/parts", "parts")
        minio.admin(None, "verifybackup", "s3://backups/parts")
        minio.admin(node, "restore", "--direct", "s3://backups/parts", "parts", "--as", "copy")
        assert hashes(client.copy) == hashes(client.parts)
    # A part of this size fits the file, but not the node's memory.
    node.kill()
    minio.equip(node, THOLOS_S3_PART_MIB="64").start()
    create(node, "large", 1, rows=4000, slice_mib=100)
    assert "raise the setting memory" in minio.admin(node, "backup", "--files", "--direct", "s3://backups/large", "large", code=1)


def test_a_followed_backup_restores_a_time(node, db, series):
    db.a.insert_many({"_id": n, "v": 0} for n in range(5))
    db.unchanged.insert_one({"_id": 1})
    db.create_collection("capped", capped=True, size=10_000).insert_many({"_id": n, "v": 0} for n in (3, 1, 2))
    with following([BINARY, "admin", "--port", node.admin_port, *NIGHTLY, "--follow", series / "0", db.name], series / "0") as wait:
        wait(now(db))
        db.a.delete_one({"_id": 1})
        for collection in db.a, db.capped:
            collection.update_one({"_id": 3}, {"$set": {"v": 1}})
        db.new.insert_one({"_id": 9})
        moment, expected = now(db), contents(db)
        db.a.delete_many({})
        wait(now(db))
    for options in ["--direct"], []:
        report = admin(node, "restore", series / "0", "--at", moment, "--replace", *options)
        assert contents(db) == expected and [each["_id"] for each in db.capped.find()] == [3, 1, 2]
        assert report["rows"] == (11 if options else 9)


def test_transfers_obey_stream_throughput_and_outlast_a_killed_command(new_node, series):
    def kill_within_a_transfer(*arguments):
        before = file_calls(node, "wchar")
        with subprocess.Popen([BINARY, "admin", "--port", str(node.admin_port), *arguments]) as process:
            wait_for(lambda: file_calls(node, "wchar") - before > 1_500_000, "the first bytes")
            process.kill()
        admin(node, *arguments)
        return file_calls(node, "wchar") - before

    node = new_node(backup_locations=series, stream_throughput=1, **SMALL).start()
    with node.connect() as client:
        fill(client.slow.a, 4)
        node.admin("flush", "slow")
        start = time.monotonic()
        written = kill_within_a_transfer(*NIGHTLY, series / "0", "slow")
        assert written < 5_000_000 and time.monotonic() - start > 3.5
        written = kill_within_a_transfer("restore", "--direct", series / "0", "slow", "--as", "copy")
        assert written < 5_000_000 and hashes(client.copy) == hashes(client.slow)


def test_a_backup_and_a_restore_resume_after_a_kill_of_the_node(node, series):
    create(node, "resumed", 1, rows=800)
    for options, folder in (NIGHTLY, series / "0"), (["backup", "--files", "--direct"], series / "alone/0"):
        kill_after(node, "backupupload", *options, folder, "resumed")
        node.kill()
        # This is what a node leaves if it dies within an upload.
        (next(folder.parent.rglob("*.sst")).parent / "1f.unfinished").write_bytes(b"half")
        report = admin(node.start(), *options, folder, "resumed")
        assert 0 < report["copied"] < report["bytes"] and list(series.rglob("*.unfinished")) == []
    command = ["restore", "--direct", folder, "resumed.t", "--as", "resumed.copy"]
    kill_after(node, "restoredownload", *command)
    node.kill()
    assert 0 < admin(node.start(), *command)["skipped"] < 7_000_000
    assert keys(node, "resumed.copy") == list(range(800))


def test_a_missing_or_damaged_file_is_named_before_anything_changes(node, db, series):
    for name in "ab":
        db[name].insert_one({"_id": 1})
    admin(node, *NIGHTLY, series / "0", db.name)
    for file in series.glob("sstables/*/*.sst"):
        whole = file.read_bytes()
        for damage, text in (
            (lambda file=file: flip(file, 40), "fails its checksum"),
            (lambda file=file: file.write_bytes(b""), "has 0 bytes"),
            (file.unlink, "is missing"),
        ):
            damage()
            error = admin(node, "restore", "--direct", series / "0", db.name, "--as", "damaged", code=1)
            assert f"{file} is damaged: it {text}" in error and "damaged" not in db.client.list_database_names()
        file.write_bytes(whole)


def test_a_file_that_is_damaged_on_its_node_is_not_stored(node, db, series):
    db.a.insert_one({"_id": 1})
    node.admin("flush", db.name)
    (file,) = node.data.glob(f"data/{db.name}/a-*/*.sst")
    flip(file, 40)
    assert "tholos admin scrub" in admin(node, *NIGHTLY, series / "0", db.name, code=1)
    assert list(series.rglob("*.sst")) == []


@pytest.mark.parametrize("step", ["backupnodes", "backupupload"])
def test_a_folder_that_is_not_shared_gives_no_complete_backup(node, db, series, step):
    def use_a_copy(body):
        shutil.copytree(series / "ours", series / "theirs", dirs_exist_ok=True)
        if step == "backupnodes":
            next((series / "theirs").rglob("*.unfinished")).unlink()
        return replacing(series / "ours", series / "theirs")(body)

    db.a.insert_one({})
    with intercepting(node, step, edit_request=use_a_copy) as port:
        error = admin(None, "--port", port, *NIGHTLY, series / "ours/0", db.name, code=1)
    assert ("not shared with the command" if step == "backupnodes" else "this command does not see") in error
    assert "is incomplete" in admin(None, "verifybackup", series / "ours/0", code=1)
    admin(node, *NIGHTLY, series / "ours/0", db.name)
    with intercepting(node, "backupnodes", edit_request=replacing(series / "ours", series / "none")) as port:
        assert "not shared" in admin(None, "--port", port, "restore", "--direct", series / "ours/0", "--replace", code=1)


def test_a_node_uses_only_its_backup_locations(node, db, root, series, tmp_path):
    db.a.insert_one({})
    admin(node, "backup", "--files", tmp_path / "outside", db.name)
    (file,) = (tmp_path / "outside").glob("*.sst")
    series.mkdir()
    (series / "link").symlink_to(tmp_path / "outside")
    (series / file.name).symlink_to(file)
    beside = pathlib.Path(f"{root}-not")
    for folder in tmp_path / "b", beside / "b":
        assert "not within the setting backup_locations" in admin(node, *NIGHTLY, folder, db.name, code=1)
        assert list(folder.parent.glob("sstables/*/*.sst")) == []
    assert "not within the setting" in admin(node, "restore", "--direct", tmp_path / "outside", "--replace", code=1)
    (host,) = post(node, "backupnodes", location=str(root))["nodes"]
    read = {"host": host["host"], "name": file.name, "size": str(file.stat().st_size)}
    for location in series / "link", f"{root}/../{beside.name}", tmp_path / "none", root.name:
        assert "not within the setting" in post(node, "backupverify", location=str(location), **read)["error"]
    assert "symbolic link" in post(node, "backupverify", location=str(series), **read)["error"]
    read["name"] = f"link/{file.name}"
    assert "not the name of a backup's" in post(node, "backupverify", location=str(series), **read)["error"]


def test_a_node_writes_only_an_sstable_beside_a_marker(node, db, series):
    def try_other_requests(body):
        request = json.loads(body)
        for change in (
            {"marker": "1.unfinished"},
            {"marker": "INCOMPLETE"},
            {"identity": "../" + request["identity"][3:]},
            {"file": "9"},
        ):
            errors.append(post(node, "backupupload", **request | change)["error"])
        errors.append(sorted(path.suffix for path in series.glob("sstables/**/*.*")))
        return body

    errors = []
    db.a.insert_one({})
    with intercepting(node, "backupupload", edit_request=try_other_requests) as port:
        admin(None, "--port", port, *NIGHTLY, series / "0", db.name)
    expected = ["is not there", "the name of a marker", "not the name of a backup's", "not part of a backup", ".unfinished"]
    assert [text in error for text, error in zip(expected, errors, strict=True)] == [True] * 5 and errors[-1] == [".unfinished"]


def test_a_node_uses_its_own_credentials_and_shows_them_nowhere(minio, new_node):
    wrong = "made-up/secret+2"
    node = new_node(backup_locations="s3://backups/own")
    minio.equip(node, AWS_SECRET_ACCESS_KEY=wrong).start()
    for address in "s3://backups/other", "s3://backups/own-not":
        assert "not within the setting" in minio.admin(node, "backup", "--files", "--direct", address, code=1)
    assert "not within the setting" in post(node, "backupnodes", location="s3://other-bucket/own")["error"]
    error = minio.admin(node, "backup", "--files", "--direct", "s3://backups/own/0", code=1)
    assert "SignatureDoesNotMatch" in error
    shown = error + node.read_log() + node.admin("getsettings")
    assert wrong not in shown and SECRET not in shown


def test_what_does_not_fit_is_refused(node, db, new_node, series):
    assert "--direct needs --files" in admin(node, "backup", "--direct", series / "0", code=2)
    assert "--direct needs the folder" in admin(node, "restore", "--direct", "--at", "1 minute ago", code=2)
    db.a.insert_one({})
    admin(node, "backup", series / "rows", db.name)
    assert "taken with --files" in admin(node, "restore", "--direct", series / "rows", code=2)
    plain = new_node(backup_locations="[relative/path]").launch()
    assert plain.started.wait() != 0 and "backup_locations" in plain.read_log()
    plain.settings["backup_locations"] = None
    assert "not within the setting" in admin(plain.start(), *NIGHTLY, series / "0", code=1)
