# SPDX-License-Identifier: Apache-2.0
"""Takes nightly backups of files beside writers, to a folder and to S3, and compares the restore of each with a model.

Backups and restores alternate between going through the command and `--direct`. DRILL_NIGHTS and DRILL_SEED choose the run.
With THOLOS_THOROUGH=1, and in `tools/checks/recovery-drill`, it takes thirty nights.
"""

import collections
import concurrent.futures
import contextlib
import copy
import itertools
import json
import os
import pathlib
import random
import threading
import time

from command_line import Tools
from cql_frames import QUORUM, Connection
from nodes import PATIENT, wait_for
from object_storage import MinIO
from recovery import intercepting, kill_after

NIGHTS = int(os.environ.get("DRILL_NIGHTS", "30" if "THOLOS_THOROUGH" in os.environ else "4"))
SEED = int(os.environ.get("DRILL_SEED", "1"))
KEPT = 2
ACCOUNTS = 8
# The writer of `recent` deletes each row after so many later ones.
RECENT = 5
S3_SERIES = "s3://backups/nightly"
# The source of the files is down before the backup, or dies in it.
OUTAGES = ("down", "crash")
NIGHTLY = ["backup", "--files", "--incremental", "--keep", str(KEPT)]
SCHEMA = """CREATE KEYSPACE drill WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}; USE drill;
    CREATE TABLE t (p int, c int, v int, extra int, PRIMARY KEY (p, c)); CREATE TABLE hits (k int PRIMARY KEY, n counter);
    CREATE TABLE recent (k int PRIMARY KEY); CREATE TABLE beats (k int PRIMARY KEY, n counter)"""


def write(node, statements):
    Tools(node.folder, "drill", node).shell("-e", "; ".join(["CONSISTENCY QUORUM", "USE drill", *statements]))


class Model:
    """What was acknowledged before a backup began. A second one, from its end, limits the writes that it may have too."""

    def __init__(self):
        # By key: v, extra, and whether the row has a TTL.
        self.rows = {}
        self.hits = collections.Counter()
        self.transfers = 0
        # The steps of the writer of `recent`, and its increments: those that were acknowledged, and all.
        self.steps = 0
        self.beats = 0
        self.tried_beats = 0
        self.is_indexed = False
        # When the short TTLs have ended.
        self.expiry = 0

    def change(self, generator):
        """Makes a random change, and returns its statement."""
        p, c, v = generator.randrange(16), generator.randrange(5), generator.randrange(1000)
        kind = generator.choice(["insert"] * 5 + ["count", "delete"])
        if kind == "count":
            self.hits[p] += v
            return f"UPDATE hits SET n = n + {v} WHERE k = {p}"
        if kind == "delete":
            condition, gone = generator.choice([("", range(5)), (f"AND c = {c}", [c]), (f"AND c >= {c}", range(c, 5))])
            for each in gone:
                self.rows.pop((p, each), None)
            return f"DELETE FROM t WHERE p = {p} {condition}"
        ttl = generator.choice([0, 0, 0, 1, 100_000])
        self.rows[p, c] = (v, v, ttl > 0)
        if ttl == 1:
            del self.rows[p, c]
        return f"INSERT INTO t (p, c, v, extra) VALUES ({p}, {c}, {v}, {v}) USING TTL {ttl}"

    def alter(self, generator):
        if generator.random() < 0.3:
            self.hits.clear()
            return "TRUNCATE hits"
        if generator.random() < 0.4:
            self.is_indexed = not self.is_indexed
            return "CREATE INDEX by_v ON t (v) USING 'sai'" if self.is_indexed else "DROP INDEX by_v"
        self.rows = {key: (v, None, expires) for key, (v, _, expires) in self.rows.items()}
        return "ALTER TABLE t DROP extra; ALTER TABLE t ADD extra int"

    def check(self, node, later):
        wait_for(lambda: time.time() > self.expiry, "the short TTLs to end")
        query = Tools(node.folder, "drill", node).query
        rows = query("SELECT p, c, v, extra, ttl(v) AS rest FROM t")
        assert {(row["p"], row["c"]): (row["v"], row["extra"], row["rest"] is not None) for row in rows} == self.rows
        assert {row["k"]: row["n"] for row in query("SELECT * FROM hits")} == dict(self.hits)
        if self.is_indexed:
            found = query("SELECT p, c FROM t WHERE v < 500")
            assert {(row["p"], row["c"]) for row in found} == {key for key, row in self.rows.items() if row[0] < 500}
        recent = {row["k"] for row in query("SELECT k FROM recent")}
        assert set(range(max(later.steps - RECENT + 1, 0), self.steps)) <= recent
        assert recent <= set(range(self.steps - RECENT, later.steps + 1))
        assert self.beats <= sum(row["n"] for row in query("SELECT n FROM beats")) <= later.tried_beats
        with node.connect() as client:
            ledger = list(client.drill.ledger.find().sort("_id"))
            balances = {each["_id"]: each["balance"] for each in client.drill.accounts.find()}
        assert [each["_id"] for each in ledger] == list(range(len(ledger)))
        assert self.transfers <= len(ledger) <= later.transfers + 1
        assert balances == {k: sum((each["payee"] == k) - (each["payer"] == k) for each in ledger) for k in range(ACCOUNTS)}

    def transfer(self, client):
        payer, payee = random.Random(f"{SEED} {self.transfers}").sample(range(ACCOUNTS), 2)

        def body(session):
            for key, amount in (payer, -1), (payee, 1):
                client.drill.accounts.update_one({"_id": key}, {"$inc": {"balance": amount}}, session=session)
            client.drill.ledger.insert_one({"_id": self.transfers, "payer": payer, "payee": payee}, session=session)

        with client.start_session() as session:
            session.with_transaction(body)
        self.transfers += 1

    def step(self, connection):
        """A write may fail when a replica dies. The next call then repeats it, and an increment may have counted."""
        with contextlib.suppress(RuntimeError):
            connection.query(f"INSERT INTO drill.recent (k) VALUES ({self.steps})", QUORUM)
            connection.query(f"DELETE FROM drill.recent WHERE k = {self.steps - RECENT}", QUORUM)
            self.steps += 1
            self.tried_beats += 1
            connection.query(f"UPDATE drill.beats SET n = n + 1 WHERE k = {self.steps % 3}", QUORUM)
            self.beats += 1

    @contextlib.contextmanager
    def writing(self, node):
        stopping = threading.Event()

        def repeat(action, target):
            while not stopping.wait(0.1):
                action(target)

        with node.connect() as client, concurrent.futures.ThreadPoolExecutor() as threads:
            self.transfer(client)
            writers = [threads.submit(repeat, self.transfer, client), threads.submit(repeat, self.step, Connection(node.cql_port))]
            try:
                yield
            finally:
                stopping.set()
            for writer in writers:
                writer.result()


class Drill:
    def __init__(self, new_node, minio, folder):
        self.new_node, self.minio, self.folder = new_node, minio, folder
        self.generator = random.Random(SEED)
        self.model = Model()
        self.nodes = []
        # The replica that gave the last backup most of its files.
        self.source = None
        # For each night whose backups are kept: their addresses, and the models from their starts and ends.
        self.kept = []
        self.environment = minio.environment | minio.variables
        self.locations = f"[{folder}, {S3_SERIES}]"
        # Each series gets both ways in turn, and its restores meet both kinds of backup.
        self.backup_ways = itertools.cycle([["--direct"], [], [], ["--direct"]])
        self.restore_ways = itertools.cycle([["--direct"], ["--direct"], [], []])
        for _ in range(3):
            self.join()
        self.target = minio.equip(new_node(num_shards=1, auto_snapshot="false", backup_locations=self.locations)).start()
        Tools(folder.parent, "drill", self.nodes[0]).shell("-e", SCHEMA)
        with self.nodes[0].connect() as client:
            client.drill.accounts.insert_many({"_id": k, "balance": 0} for k in range(ACCOUNTS))
            client.drill.create_collection("ledger")

    def join(self):
        # Nothing but the backup itself may bring a stale replica up to date.
        node = self.new_node(num_tokens=2, auto_repair="disabled", hinted_handoff_enabled="false", **PATIENT)
        self.nodes.append(node)
        node.settings |= {"seeds": f"127.0.0.1:{self.nodes[0].storage_port}", "backup_locations": self.locations}
        self.start(self.minio.equip(node))

    def start(self, node):
        node.start()
        for each in self.nodes:
            wait_for(lambda each=each: each.admin("status").count("\nUN ") == len(self.nodes), "all nodes to be up")

    def run(self, night, event):
        generator, absent = self.generator, self.source if event in ("stale", *OUTAGES) else None
        if event == "join":
            self.join()
        node = generator.choice([each for each in self.nodes if each is not absent])
        if generator.random() < 0.5:
            write(node, [self.model.alter(generator)])
        if self.source and generator.random() < 0.5:
            self.source.admin("compact", "drill")
        if event in ("stale", "down"):
            assert absent.terminate() == 0
        write(node, [self.model.change(generator) for _ in range(50)])
        self.model.expiry = time.time() + 1
        if event == "stale":
            self.start(absent)
        if event == "kill":
            for series in self.folder, S3_SERIES:
                step, *way = generator.choice([["backuppiece"], ["backupupload", "--direct"]])
                kill_after(node, step, *NIGHTLY, *way, f"{series}/{night}", environment=self.environment)
            node.kill()
            self.start(node)
        with self.model.writing(node):
            self.kept.append([self.back_up(node, f"{series}/{night}", event) for series in (self.folder, S3_SERIES)])
        if event in OUTAGES:
            self.start(absent)

    def back_up(self, node, address, event):
        def note(answer):
            sources.append(json.loads(answer).get("address"))
            if event == "crash" and sources[-1]:
                self.source.kill()
            return answer

        sources, before = [], copy.deepcopy(self.model)
        with intercepting(node, "backupfiles", edit=note) as port:
            report = self.minio.admin(None, "--port", str(port), *NIGHTLY, *next(self.backup_ways), address)
        assert ["some replicas did not answer" in text for text in report["warnings"]] == [True] * (event in OUTAGES), report
        if event not in OUTAGES:
            (self.source,) = (each for each in self.nodes if next(filter(None, sources)) == f"127.0.0.1:{each.storage_port}")
        return address, before, copy.copy(self.model)

    def read(self, address):
        """A file of a backup."""
        if address.startswith("s3://"):
            return self.minio.request("GET", address.removeprefix("s3://backups/")).stdout
        return pathlib.Path(address).read_bytes()

    def store(self, address, data):
        """Replaces a file of a backup, or deletes it."""
        if address.startswith("s3://"):
            self.minio.request("PUT" if data else "DELETE", address.removeprefix("s3://backups/"), data)
        elif data:
            pathlib.Path(address).write_bytes(data)
        else:
            pathlib.Path(address).unlink()

    def expect_refusal_after_damage(self, address, command):
        manifest = json.loads(self.read(f"{address}/manifest.json"))
        names = sorted(file["name"] for table in manifest["tables"].values() for file in table["sstables"])
        path = f"{address.rpartition('/')[0]}/sstables/{manifest['pool']}/{self.generator.choice(names)}"
        whole, before = self.read(path), self.target.admin("describecluster")
        damaged = bytearray(whole)
        damaged[self.generator.randrange(len(whole))] ^= 1
        self.store(path, self.generator.choice([b"", whole[:-1], bytes(damaged)]))
        assert f"{path} is damaged" in self.minio.admin(self.target, *command, code=1)
        # It has the version of the schema, and a restore changes that before any row.
        assert self.target.admin("describecluster") == before
        self.store(path, whole)

    def restore_oldest(self):
        for address, model, later in self.kept.pop(0):
            way = next(self.restore_ways)
            command = ["restore", address, "drill", "--replace", *way]
            self.expect_refusal_after_damage(address, command)
            if self.generator.random() < 0.3:
                kill_after(self.target, "restoredownload" if way else "restoreunit", *command, environment=self.environment)
                self.target.kill()
                self.target.start()
            self.minio.admin(self.target, *command)
            model.check(self.target, later)


def test_every_kept_backup_restores_what_the_model_allows(new_node, tmp_path):
    with MinIO(tmp_path) as minio:
        drill = Drill(new_node, minio, tmp_path / "nightly")
        events = ["kill", "stale", "crash", *drill.generator.choices(["kill", "stale", *OUTAGES, "none", "none"], k=NIGHTS)]
        events.insert(max(3, NIGHTS // 2), "join")
        for night, event in enumerate(events[:NIGHTS]):
            print(f"seed {SEED}, night {night}: {event}")
            drill.run(night, event)
            # Each backup is restored on its last day, when the most files have been deleted around it.
            if len(drill.kept) == KEPT:
                drill.restore_oldest()
        while drill.kept:
            drill.restore_oldest()
        for series in str(drill.folder), S3_SERIES:
            assert len(minio.admin(None, "listbackups", series)["backups"]) == min(KEPT, NIGHTS)
