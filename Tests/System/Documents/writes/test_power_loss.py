# SPDX-License-Identifier: Apache-2.0
"""With periodic syncs, a power loss can take one shard's last writes and keep another's. Older data must stay whole."""

import os
import subprocess
import time

import pytest
from bson import Int64
from nodes import BINARY, ROOT, Node
from pymongo import WriteConcern

# Until a file is synced, a link in the folder UNSYNCED leads from its inode to the offset of its first new byte.
DISK = """
    #include <stdio.h>
    #include <stdlib.h>
    #include <sys/stat.h>
    #include <sys/syscall.h>
    #include <unistd.h>
    #include "split-writes.h"
    static char *link_of(int file, char *path) {
        struct stat status;
        fstat(file, &status);
        sprintf(path, "%s/%lu", getenv("UNSYNCED"), status.st_ino);
        return path;
    }
    ssize_t pwrite(int file, const void *bytes, size_t size, off_t offset) {
        char path[4096], target[32];
        sprintf(target, "%ld", offset);
        symlink(target, link_of(file, path));
        return syscall(SYS_pwrite64, file, bytes, size, offset);
    }
    int fdatasync(int file) {
        char path[4096];
        unlink(link_of(file, path));
        return 0;
    }"""
JOURNALED = WriteConcern(j=True)


@pytest.fixture(scope="module")
def periodic(tmp_path_factory):
    folder = tmp_path_factory.mktemp("power")
    library = folder / "disk.so"
    command = ["cc", "-shared", "-fPIC", "-I", ROOT / "tools/lib", "-xc", "-", "-o", library]
    subprocess.run(command, input=DISK, text=True, check=True)
    (folder / "unsynced").mkdir()
    node = Node(folder, commitlog_sync="periodic", commitlog_sync_period="1m")
    node.prefix = ["env", f"LD_PRELOAD={library}", f"UNSYNCED={folder / 'unsynced'}"]
    with node.start():
        yield node


def lose_power(node):
    node.kill()
    logs = {str(path.stat().st_ino): path for path in node.data.glob("commitlog/*/*.log")}
    for link in (node.folder / "unsynced").iterdir():
        if link.name in logs:
            os.truncate(logs[link.name], int(link.readlink().name))
        link.unlink()
    node.start()


def test_fsync_makes_earlier_writes_durable(periodic):
    with periodic.connect() as client:
        client.shop.synced.insert_many({"_id": key} for key in range(20))
        assert client.admin.command("fsync")["numFiles"] == 1
    lose_power(periodic)
    with periodic.connect() as client:
        assert len(list(client.shop.synced.find())) == 20


def test_a_document_does_not_return_without_its_unique_value(periodic):
    with periodic.connect() as client:
        users = client.shop.users
        users.create_index("name", unique=True)
        users.with_options(write_concern=JOURNALED).insert_many({"_id": key, "name": f"user {key}"} for key in range(20))
        users.delete_many({})
        # The values are released after a second, of which a client sees nothing.
        time.sleep(1.5)
        users.with_options(write_concern=JOURNALED).insert_one({"_id": 20, "name": "last"})
    lose_power(periodic)
    with periodic.connect() as client:
        names = client.shop.users.distinct("name")
        assert "last" in names
        assert client.shop.command("insert", "users", documents=[{"name": name} for name in names], ordered=False)["n"] == 0


@pytest.mark.parametrize("way", ["move", "out", "rename", "drop"])
def test_a_copy_is_durable_before_it_replaces_the_original(periodic, way):
    with periodic.connect() as client:
        db = client[way]
        db.items.with_options(write_concern=JOURNALED).insert_many({"_id": key} for key in range(20))
        if way == "move":
            client.admin.command("renameCollection", "move.items", to="moved.items")
        elif way == "out":
            db.items.aggregate([{"$out": "items"}])
        elif way == "rename":
            db.copy.insert_many(db.items.find())
            db.copy.rename("items", dropTarget=True)
        else:
            client.moved.rest.insert_many(db.items.find())
            db.items.drop()
    lose_power(periodic)
    with periodic.connect() as client:
        copy = {"move": client.moved.items, "drop": client.moved.rest}.get(way, client[way].items)
        assert copy.distinct("_id") == list(range(20))


def test_a_retried_delete_takes_no_second_document(periodic):
    with periodic.connect() as client:
        jobs = client.queue.jobs.with_options(write_concern=JOURNALED)
        jobs.insert_many({"_id": key, "group": key // 2} for key in range(60))
        sessions = [client.start_session() for _ in range(30)]

        def delete_one_of_each_group():
            for group, session in enumerate(sessions):
                deletes = [{"q": {"group": group}, "limit": 1}]
                client.queue.command("delete", "jobs", deletes=deletes, txnNumber=Int64(1), session=session)

        delete_one_of_each_group()
        # This syncs one shard's log.
        jobs.insert_one({"_id": 60, "group": 30})
        lose_power(periodic)
        # The driver retries a read, and so replaces its broken connection without spoiling a session.
        assert jobs.find_one({"_id": 60})
        delete_one_of_each_group()
        assert sorted(job["group"] for job in jobs.find()) == list(range(31))


def test_copied_rows_are_durable_before_their_table_is_dropped(periodic):
    statements = [
        "CREATE KEYSPACE tables WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        *(f"CREATE TABLE tables.{name} (k int PRIMARY KEY)" for name in ("old", "new")),
        *(f"INSERT INTO tables.new (k) VALUES ({key})" for key in range(20)),
        "DROP TABLE tables.old",
    ]
    ports = ["--port", str(periodic.cql_port), "--document-port", str(periodic.port)]
    subprocess.run([BINARY, "shell", "--host", "127.0.0.1", *ports, "-e", ";".join(statements)], check=True)
    lose_power(periodic)
    with periodic.connect() as client:
        assert client.tables.new.count_documents({}) == 20
