# SPDX-License-Identifier: Apache-2.0
"""A cluster of three nodes and more, started by tools/cluster, as drivers see it."""

import json
import os
import random
import shutil
import socket
import subprocess
import threading
import time

import pytest
from cassandra import ConsistencyLevel, ReadTimeout, Unavailable, WriteTimeout
from cassandra.cluster import Cluster, NoHostAvailable
from cassandra.protocol import ErrorMessage
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import BatchStatement, SimpleStatement

from nodes import BINARY, wait_for
from indexed_table import analyze, fill
from cluster_nodes import NET, Nodes, admin


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    running = Nodes(tmp_path_factory.mktemp("cluster"))
    running.run("up", 3, "--shards", "2")
    yield running
    running.close()


@pytest.fixture(scope="module")
def each(nodes):
    """A session for each node."""
    sessions = [nodes.connect(i) for i in (1, 2, 3)]
    sessions[0].execute(
        "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    return sessions


def test_drivers_see_all_nodes_and_their_tokens(nodes):
    session = nodes.connect()
    hosts = session.cluster.metadata.all_hosts()
    assert sorted(host.address for host in hosts) == [f"{NET}.{i}" for i in (1, 2, 3)]
    tokens = session.cluster.metadata.token_map.ring
    assert len(set(tokens)) == 48
    versions = {row.schema_version for row in session.execute("SELECT schema_version FROM system.peers")}
    local = session.execute("SELECT schema_version FROM system.local").one()
    assert versions == {local.schema_version}


def test_replicas_find_the_rows_with_all_words(each):
    def run(statement, level=ConsistencyLevel.ALL):
        return list(each[0].execute(SimpleStatement(statement, consistency_level=level, fetch_size=3)))

    run("CREATE TABLE k.analyzed (id int PRIMARY KEY, v text)")
    run("CREATE INDEX ON k.analyzed (v) USING 'sai' WITH OPTIONS = {'index_analyzer': 'standard'}")
    for number in range(30):
        run(f"INSERT INTO k.analyzed (id, v) VALUES ({number}, 'Two{number % 2} three{number % 3}')")
    query = "SELECT id FROM k.analyzed WHERE v : 'three0 two0'"
    for level in (ConsistencyLevel.ONE, ConsistencyLevel.QUORUM):
        assert sorted(row.id for row in run(query, level)) == [0, 6, 12, 18, 24]
    assert run(f"EXPLAIN ANALYZE {query}", ConsistencyLevel.ONE)[0].rows_read == 5


def test_explain_analyze_has_the_figures_of_every_replica(nodes, each):
    def analyze(statement, level=ConsistencyLevel.ALL):
        rows = list(each[0].execute(SimpleStatement(f"EXPLAIN ANALYZE {statement}", consistency_level=level)))
        totals = [getattr(rows[0], name) for name in ("rows_read", "rows_filtered", "rows_returned", "tombstones", "sstables")]
        return totals, [row.rows_read for row in rows if row.operation == "Replica"]

    each[0].execute("CREATE TABLE k.explained (p int, c int, v int, PRIMARY KEY (p, c))")
    inserts = "".join(f"INSERT INTO k.explained (p, c, v) VALUES (0, {c}, {c % 4});" for c in range(21))
    analyze(f"BEGIN BATCH {inserts} APPLY BATCH")
    analyze("DELETE FROM k.explained WHERE p = 0 AND c = 20")
    for number in (1, 2, 3):
        admin(nodes, number, "flush", "k", "explained")
    assert analyze("SELECT * FROM k.explained WHERE p = 0") == ([20, 0, 20, 1, 3], [20, 20, 20])
    assert analyze("SELECT * FROM k.explained WHERE p = 0", ConsistencyLevel.ONE)[0][:4] == [20, 0, 20, 1]
    assert analyze("SELECT * FROM k.explained WHERE v = 1 ALLOW FILTERING") == ([20, 15, 5, 1, 3], [20, 20, 20])
    assert analyze("SELECT * FROM k.explained WHERE p = 0 AND c = 1") == ([1, 0, 1, 0, 3], [1, 1, 1])
    assert analyze("SELECT * FROM k.explained WHERE p = 0", ConsistencyLevel.SERIAL)[0][:4] == [20, 0, 20, 1]
    totals, _ = analyze("UPDATE k.explained SET v = 9 WHERE p = 0 AND c = 1 IF v = 1")
    assert totals[0] >= 1 and totals[4] >= 2
    assert analyze("SELECT * FROM k.explained WHERE p IN (0, 1) AND c IN (2, 3, 20)") == ([2, 0, 2, 1, 3], [2, 2, 2])
    assert analyze("SELECT * FROM k.explained WHERE p IN (0, 1, 0)") == ([20, 0, 20, 1, 3], [20, 20, 20])
    assert analyze("SELECT * FROM k.explained WHERE p IN (0, 1) AND v = 2 ALLOW FILTERING") == ([20, 15, 5, 1, 3], [20, 20, 20])


def test_replicas_with_other_files_agree_on_a_narrow_scan(nodes, each):
    def run(statement):
        return list(each[0].execute(SimpleStatement(statement, consistency_level=ConsistencyLevel.ALL)))

    run("CREATE TABLE k.narrow (p int, c int, a int, b int, PRIMARY KEY (p, c)) WITH compression = {'class': 'ColumnCompressor'}")
    insert, batch = each[0].prepare("INSERT INTO k.narrow (p, c, a, b) VALUES (0, ?, ?, ?)"), BatchStatement()
    for c in range(900):
        batch.add(insert, (c, c, c))
    batch.consistency_level = ConsistencyLevel.ALL
    each[0].execute(batch)
    admin(nodes, 2, "flush", "k", "narrow")
    run("UPDATE k.narrow SET a = 1 WHERE p = 0 AND c = 900")
    # Digests that differ would make the replicas read once more.
    assert [row.rows_read for row in run("EXPLAIN ANALYZE SELECT b FROM k.narrow") if row.operation == "Replica"] == [901] * 3
    assert [row.b for row in run("SELECT b FROM k.narrow")] == [*range(900), None]


def test_counters_count_once_whichever_node_is_asked(each):
    each[0].execute("CREATE TABLE k.counters (p int PRIMARY KEY, c counter)")
    adds = [session.prepare("UPDATE k.counters SET c = c + ? WHERE p = ?") for session in each]
    futures = [
        each[i % 3].execute_async(adds[i % 3], (i % 5, i % 4)) for i in range(900)
    ]
    for future in futures:
        future.result()
    wanted = [sum(i % 5 for i in range(900) if i % 4 == p) for p in range(4)]
    for session in each:
        read = session.prepare("SELECT c FROM k.counters WHERE p = ?")
        read.consistency_level = ConsistencyLevel.ALL
        assert [session.execute(read, (p,)).one().c for p in range(4)] == wanted


def test_rows_are_the_same_on_every_node(each):
    each[1].execute("CREATE TABLE k.t (p int, c int, s text static, v text, PRIMARY KEY (p, c))")
    insert = each[2].prepare("INSERT INTO k.t (p, c, v) VALUES (?, ?, ?)")
    for p in range(40):
        for c in range(10):
            each[2].execute(insert, (p, c, f"{p}.{c}"))
    each[0].execute("UPDATE k.t SET s = 'static' WHERE p = 3")
    for session in each:
        assert session.execute("SELECT count(*) FROM k.t").one()[0] == 400
        rows = list(session.execute("SELECT * FROM k.t WHERE p = 3"))
        assert [row.c for row in rows] == list(range(10))
        assert {row.s for row in rows} == {"static"}
        last = session.execute("SELECT c FROM k.t WHERE p = 3 ORDER BY c DESC LIMIT 3")
        assert [row.c for row in last] == [9, 8, 7]
        pages = session.execute(SimpleStatement("SELECT p, c, s FROM k.t", fetch_size=33))
        assert len({(row.p, row.c) for row in pages}) == 400
        assert len(list(session.execute("SELECT DISTINCT p FROM k.t"))) == 40
        assert len(list(session.execute("SELECT * FROM k.t WHERE p IN (1, 2) AND c > 5"))) == 8
        point = session.prepare("SELECT v FROM k.t WHERE p = ? AND c = ?")
        assert session.execute(point, (9, 9)).one().v == "9.9"


@pytest.mark.parametrize(
    "level", ["ONE", "TWO", "THREE", "QUORUM", "ALL", "LOCAL_ONE", "LOCAL_QUORUM", "EACH_QUORUM"]
)
def test_every_level_reads_what_it_wrote(each, level):
    each[0].execute("CREATE TABLE IF NOT EXISTS k.levels (p text PRIMARY KEY, v int)")
    number = ConsistencyLevel.name_to_value[level]
    write = "INSERT INTO k.levels (p, v) VALUES (%s, 1)"
    # Below a quorum another node's replica may still be without it.
    reader = each[1] if level not in ("ONE", "LOCAL_ONE", "TWO") else each[0]
    each[0].execute(SimpleStatement(write, consistency_level=number), (level,))
    read = SimpleStatement("SELECT v FROM k.levels WHERE p = %s", consistency_level=number)
    wait_for(lambda: reader.execute(read, (level,)).one() is not None)


def test_deletions_reach_every_node(each):
    each[0].execute("CREATE TABLE k.gone (p int, c int, PRIMARY KEY (p, c))")
    for c in range(10):
        each[0].execute("INSERT INTO k.gone (p, c) VALUES (1, %s)", (c,))
        each[0].execute("INSERT INTO k.gone (p, c) VALUES (2, %s)", (c,))
    each[1].execute("DELETE FROM k.gone WHERE p = 1")
    each[2].execute("DELETE FROM k.gone WHERE p = 2 AND c >= 5")
    for session in each:
        assert list(session.execute("SELECT * FROM k.gone WHERE p = 1")) == []
        assert len(list(session.execute("SELECT * FROM k.gone WHERE p = 2"))) == 5


def test_indexes_and_filters_answer_on_every_node(each):
    each[0].execute(
        "CREATE TABLE k.people (city int, id int, age int, name text, tags set<text>, mayor text static,"
        " PRIMARY KEY (city, id))"
    )
    for column in ["age", "tags", "mayor"]:
        each[0].execute(f"CREATE INDEX ON k.people ({column}) USING 'sai'")
    insert = each[1].prepare("INSERT INTO k.people (city, id, age, name, tags) VALUES (?, ?, ?, ?, ?)")
    insert.consistency_level = ConsistencyLevel.ALL
    numbers = range(1000)
    rows = [(n % 40, n, n % 90, f"n{n % 10}", {f"t{n % 7}"}) for n in numbers]
    for future in [each[i % 3].execute_async(insert, row) for i, row in enumerate(rows)]:
        future.result()
    for city in range(40):
        mayor = SimpleStatement(
            f"UPDATE k.people SET mayor = 'm{city % 4}' WHERE city = {city}",
            consistency_level=ConsistencyLevel.ALL,
        )
        each[2].execute(mayor)
    questions = {
        "age = 7": [n for n in numbers if n % 90 == 7],
        "age >= 10 AND age < 13": [n for n in numbers if 10 <= n % 90 < 13],
        "age = 7 AND tags CONTAINS 't0'": [n for n in numbers if n % 90 == 7 and n % 7 == 0],
        "mayor = 'm3'": [n for n in numbers if n % 4 == 3],
        "mayor = 'm3' AND age = 3": [n for n in numbers if n % 4 == 3 and n % 90 == 3],
        "name = 'n4' ALLOW FILTERING": [n for n in numbers if n % 10 == 4],
        "city = 3 AND name NOT IN ('n4') ALLOW FILTERING": [n for n in numbers if n % 40 == 3],
        "id = 77 ALLOW FILTERING": [77],
        "age = 100": [],
    }
    levels = [ConsistencyLevel.ONE, ConsistencyLevel.QUORUM, ConsistencyLevel.ALL]
    for session, level in zip(each, levels):
        for where, wanted in questions.items():
            for size in (7, 5000):
                statement = SimpleStatement(
                    f"SELECT id FROM k.people WHERE {where}", fetch_size=size, consistency_level=level
                )
                assert sorted(row.id for row in session.execute(statement)) == wanted, where
    assert len(list(each[0].execute("SELECT id FROM k.people WHERE age < 50 LIMIT 11"))) == 11
    assert each[1].execute("SELECT count(*) FROM k.people WHERE age < 50").one()[0] == 560


def test_replicas_at_quorum_are_sent_the_most_selective_restriction(each):
    fill(each[0], "k.skewed", count=600)
    for where, rejected in [
        ("deleted = false AND name = 'n2'", ["by_deleted"]),
        ("name = 'common' AND late = 3", ["by_name"]),
        ("plain = 0 AND name = 'n2' ALLOW FILTERING", []),
    ]:
        read, returned, details = analyze(each[1], "k.skewed", where)
        assert (read, returned, [detail.split()[0] for detail in details]) == (1, 1, rejected), where
    each[0].execute("DROP TABLE k.skewed")


def test_conditional_writes_have_one_winner(each):
    each[0].execute("CREATE TABLE k.cas (p int PRIMARY KEY, v int)")
    assert each[0].execute("INSERT INTO k.cas (p, v) VALUES (1, 0) IF NOT EXISTS").was_applied
    refused = each[1].execute("INSERT INTO k.cas (p, v) VALUES (1, 5) IF NOT EXISTS")
    assert not refused.was_applied and refused.one().v == 0
    applied, unknown = [], []
    serial = SimpleStatement(
        "SELECT v FROM k.cas WHERE p = 1", consistency_level=ConsistencyLevel.SERIAL
    )

    def count(session):
        done = 0
        while done < 15:
            update = "UPDATE k.cas SET v = %s WHERE p = 1 IF v = %s"
            try:
                now = session.execute(serial).one()
            except ReadTimeout:
                continue
            try:
                if session.execute(update, (now.v + 1, now.v)).was_applied:
                    done += 1
            except (WriteTimeout, ErrorMessage):
                # On a slow machine they get into each other's way; this one may have been applied.
                unknown.append(now.v)
        applied.append(done)

    threads = [threading.Thread(target=count, args=(session,)) for session in each]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert applied == [15, 15, 15]
    assert 45 <= each[2].execute(serial).one().v <= 45 + len(unknown)


def test_conditional_writes_that_share_a_round_see_each_other(each):
    each[0].execute("CREATE TABLE k.hot (p int PRIMARY KEY, owner int, seen list<int>)")
    claims = [each[0].execute_async("INSERT INTO k.hot (p, owner) VALUES (1, %s) IF NOT EXISTS", (n,)) for n in range(20)]
    results = [claim.result() for claim in claims]
    (winner,) = [n for n, result in enumerate(results) if result.was_applied]
    assert {result.one().owner for result in results if not result.was_applied} == {winner}
    appends = [each[0].execute_async("UPDATE k.hot SET seen = seen + [%s] WHERE p = 1 IF EXISTS", (n,)) for n in range(20)]
    assert all(append.result().was_applied for append in appends)
    serial = SimpleStatement("SELECT seen FROM k.hot WHERE p = 1", consistency_level=ConsistencyLevel.SERIAL)
    assert sorted(each[1].execute(serial).one().seen) == list(range(20))


def test_batches_lists_and_schema_changes_from_all_nodes(each):
    each[0].execute("CREATE TABLE k.mixed (p int PRIMARY KEY, l list<int>)")
    each[1].execute("INSERT INTO k.mixed (p, l) VALUES (1, [1, 2, 3])")
    each[2].execute("UPDATE k.mixed SET l[1] = 9 WHERE p = 1")
    assert each[0].execute("SELECT l FROM k.mixed WHERE p = 1").one().l == [1, 9, 3]
    each[0].execute(
        "BEGIN BATCH INSERT INTO k.mixed (p) VALUES (2); INSERT INTO k.mixed (p) VALUES (3);"
        " APPLY BATCH"
    )
    assert {row.p for row in each[1].execute("SELECT p FROM k.mixed")} == {1, 2, 3}
    threads = [
        threading.Thread(
            target=session.execute, args=(f"CREATE TABLE k.concurrent{i} (p int PRIMARY KEY)",)
        )
        for i, session in enumerate(each)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for session in each:
        for i in range(3):
            session.execute(f"INSERT INTO k.concurrent{i} (p) VALUES (1)")
    each[1].execute("TRUNCATE k.mixed")
    assert list(each[2].execute("SELECT * FROM k.mixed")) == []
    each[2].execute("DROP TABLE k.mixed")


def test_a_killed_node_costs_nothing_at_quorum_and_gets_its_hints(nodes, each):
    each[0].execute("CREATE TABLE k.load (p int PRIMARY KEY, v int)")
    session = nodes.connect()
    insert = session.prepare("INSERT INTO k.load (p, v) VALUES (?, ?)")
    insert.is_idempotent = True
    acknowledged, errors, times = {}, [], []
    is_over = threading.Event()

    def write():
        number = 0
        while not is_over.is_set():
            number += 1
            key = random.randrange(2000)
            try:
                session.execute(insert, (key, number))
                times.append(time.monotonic())
                acknowledged.setdefault(key, number)
            except Exception as error:
                errors.append(error)

    def wait_for_writes():
        count = len(times) + 100
        wait_for(lambda: errors or len(times) >= count)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        wait_for_writes()
        nodes.run("kill", 2)
        wait_for(lambda: all("\nDN " in admin(nodes, number, "status") for number in (1, 3)))
        wait_for_writes()
        nodes.run("start", 2)
        wait_for_writes()
    finally:
        is_over.set()
        thread.join()
    assert errors == []
    # No write has waited for its timeout.
    assert max(b - a for a, b in zip(times, times[1:])) < 8
    second = nodes.connect(2, level=ConsistencyLevel.ONE)
    first = nodes.connect(1, level=ConsistencyLevel.ONE)
    read = "SELECT p, v FROM k.load WHERE p = %s"

    def is_same():
        return all(
            second.execute(read, (key,)).one() == first.execute(read, (key,)).one()
            for key in list(acknowledged)[:300]
        )

    wait_for(is_same, seconds=40)

    def has_all():
        facts = [json.loads(admin(nodes, number, "--json", "netstats")) for number in (1, 3)]
        return not any(fact["hints"] for fact in facts)

    wait_for(has_all, seconds=40)
    assert "nothing differed" in admin(nodes, 1, "repair", "k", "load")

    def is_connected():
        try:
            return each[1].execute("SELECT key FROM system.local").one() is not None
        except NoHostAvailable:
            return False

    wait_for(is_connected)


def test_a_fourth_node_joins_with_its_rows(nodes, each):
    nodes.run("add", "--shards", "1")
    session = nodes.connect(4)
    assert session.execute("SELECT count(*) FROM k.t").one()[0] == 400
    for other in each:
        wait_for(lambda: len(list(other.execute("SELECT peer FROM system.peers"))) == 3)
        assert other.execute("SELECT count(*) FROM k.t").one()[0] == 400


def refused(nodes, number, *arguments, code):
    """What `tholos admin` says of what a node doesn't do: 1 if it can't, 2 if the arguments are wrong."""
    command = [BINARY, "admin", "--host", f"{nodes.net}.{number}", *arguments]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stderr


def test_cleanup_removes_what_the_fourth_node_owns_now(nodes, each):
    def owned(session, number):
        status = json.loads(admin(nodes, number, "--json", "status", "k"))
        members = status["data_centers"][0]["nodes"]
        return next(n["owns"] for n in members if n["address"] == f"{NET}.{number}")

    def partitions(number):
        stats = json.loads(admin(nodes, number, "--json", "tablestats", "k.t"))
        return stats["keyspaces"][0]["tables"][0]["partitions"]

    for number, session in enumerate(each, 1):
        admin(nodes, number, "compact", "k", "t")
        assert "Cleaned 1 table" in admin(nodes, number, "cleanup", "k", "t")
        share = owned(session, number)
        # Each node of three had everything; of four it has about three quarters.
        assert abs(partitions(number) / 40 - share) < 0.25
        assert partitions(number) < 40
    for session in each:
        assert session.execute("SELECT count(*) FROM k.t").one()[0] == 400


def test_a_node_moves_and_a_move_is_given_up_only_while_there_is_one(nodes, each):
    assert "Moved" in admin(nodes, 2, "move")
    for session in each:
        assert session.execute("SELECT count(*) FROM k.t").one()[0] == 400
    assert "nothing differed" in admin(nodes, 2, "repair", "k")
    assert "no operation in progress" in refused(nodes, 2, "abort", code=1)
    assert '"nonsense"' in refused(nodes, 2, "move", "nonsense", code=2)
    assert 'a data center "dc9"' in refused(nodes, 2, "rebuild", "dc9", code=2)
    assert "Fetched" in admin(nodes, 2, "rebuild", "--keyspace", "k")
    assert "Fetched" in admin(nodes, 2, "rebuild", "--keyspace", "k", "datacenter1")


def test_operators_see_the_cluster_and_repair_it(nodes, each):
    status = json.loads(admin(nodes, 1, "--json", "status", "k"))
    members = status["data_centers"][0]["nodes"]
    assert sorted(node["address"] for node in members) == [f"{NET}.{i}" for i in (1, 2, 3, 4)]
    assert all(node["is_up"] and node["state"] == "normal" for node in members)
    assert abs(sum(node["owns"] for node in members) - 3) < 0.01
    assert "nothing differed" in admin(nodes, 2, "repair", "k")
    whole = json.loads(admin(nodes, 2, "--json", "repair", "k", "t"))["ranges"]
    half = json.loads(admin(nodes, 2, "--json", "repair", "-st", "-9223372036854775808", "-et", "0", "k", "t"))["ranges"]
    assert 0 < half < whole
    rest = json.loads(admin(nodes, 2, "--json", "repair", "-st", "0", "-et", "-9223372036854775808", "k", "t"))["ranges"]
    assert 0 < rest
    assert "start_token and end_token have to differ" in refused(nodes, 2, "repair", "-st", "5", "-et", "5", code=2)
    assert "nothing differed" in admin(nodes, 2, "repair", "-pr", "-local", "k")
    assert "nothing differed" in admin(nodes, 2, "repair", "-hosts", f"{NET}.1,{NET}.2", "k")
    assert "has to be part of the repair" in refused(nodes, 2, "repair", "-hosts", f"{NET}.1,{NET}.3", code=2)
    assert '"dc9"' in refused(nodes, 2, "repair", "-dc", "dc9", code=2)
    assert "No token removals" in admin(nodes, 1, "removenode", "status")
    assert "Hinted handoff is running" in admin(nodes, 1, "statushandoff")
    assert "GossipingPropertyFileSnitch" in admin(nodes, 1, "describecluster")
    assert len(admin(nodes, 1, "getendpoints", "k", "t", "1").split()) == 3
    assert admin(nodes, 1, "statusbinary") == "running\n"
    assert "Mode: NORMAL" in admin(nodes, 3, "netstats")
    assert admin(nodes, 1, "gossipinfo").count("STATUS") == 4
    facts = json.loads(admin(nodes, 1, "--json", "describecluster"))
    assert [len(version["nodes"]) for version in facts["database_versions"]] == [4]
    assert f"{NET}.1" in facts["schema_versions"][0]["nodes"]


def test_a_node_that_came_repairs_its_ranges_by_itself(nodes, each):
    def facts():
        return json.loads(admin(nodes, 4, "--json", "netstats"))

    # What can't be proven at once, as on a busy machine, is repaired again after a minute.
    wait_for(lambda: facts()["repairs_done"] > 0 and facts()["repairs_overdue"] == 0, seconds=150)
    assert facts()["repairs_failed"] == 0


def test_a_decommissioned_node_leaves_its_rows_to_the_others(nodes, each):
    assert "Left the cluster" in admin(nodes, 4, "decommission")
    for session in each:
        assert session.execute("SELECT count(*) FROM k.t").one()[0] == 400
        wait_for(lambda: len(list(session.execute("SELECT peer FROM system.peers"))) == 2)
    assert len(admin(nodes, 1, "status").split("UN ")) == 4
    # It hears nothing of them, and would say that all are as they were.
    for command in ("status", "repair"):
        assert "has left the cluster" in refused(nodes, 4, command, code=1)
    assert [admin(nodes, number, "statusgossip") for number in (1, 4)] == ["running\n", "not running\n"]
    assert "Mode: DECOMMISSIONED" in admin(nodes, 4, "netstats")
    # Its tokens are others' now: it takes no clients any more.
    with pytest.raises(OSError):
        socket.create_connection((f"{NET}.4", 9042), timeout=5).close()


def test_without_a_quorum_the_error_says_so(nodes, each):
    each[0].execute("CREATE TABLE k.alone (p int PRIMARY KEY)")
    nodes.run("kill", 2)
    nodes.run("kill", 3)
    level = ConsistencyLevel.ALL
    session = nodes.connect(1, retry=FallthroughRetryPolicy())

    def is_unavailable():
        try:
            statement = SimpleStatement("SELECT * FROM k.alone WHERE p = 1", consistency_level=level)
            session.execute(statement)
        except Unavailable as error:
            assert error.required_replicas == 3
            return error.alive_replicas < 3
        except ReadTimeout:
            # Not noticed yet: the replicas don't answer in time.
            return False

    wait_for(is_unavailable, seconds=90)


def test_who_is_left_decides_when_most_voters_are_lost(nodes, each):
    def lost():
        centers = json.loads(admin(nodes, 1, "--json", "status"))["data_centers"]
        return [node["host_id"] for center in centers for node in center["nodes"] if not node["is_up"]]

    wait_for(lambda: len(lost()) == 2, seconds=90)
    assert "is down too" in refused(nodes, 1, "resetvoters", lost()[0], code=1)
    assert "are the voters now" in admin(nodes, 1, "resetvoters", *lost())
    nodes.connect(1).execute("CREATE TABLE k.later (p int PRIMARY KEY)")


def test_drivers_see_where_a_node_stands_whichever_they_ask(tmp_path):
    net = "127.0.78"
    (tmp_path / "rackdc.properties").write_text("dc=lisbon\nrack=r7\n")
    (tmp_path / "tholos.yaml").write_text(f"rackdc_file: {tmp_path}/rackdc.properties\n")
    nodes = Nodes(tmp_path / "cluster", net)
    try:
        nodes.run("up", 2, "--config", tmp_path / "tholos.yaml", "--shards", "1")
        with Cluster([f"{net}.1"]) as cluster:
            session = cluster.connect()
            hosts = cluster.metadata.all_hosts()
            assert {(h.address, h.datacenter, h.rack) for h in hosts} == {
                (f"{net}.{i}", "lisbon", "r7") for i in (1, 2)
            }
            own = session.execute("SELECT listen_address, listen_port FROM system.local").one()
            assert own.listen_address in (f"{net}.1", f"{net}.2") and own.listen_port == 7000
    finally:
        nodes.close()


def test_a_second_data_center_gets_its_rows_by_a_rebuild(tmp_path):
    (tmp_path / "second.yaml").write_text("data_center: second\nrack: r1\n")
    nodes = Nodes(tmp_path / "cluster", "127.0.80")
    try:
        nodes.run("up", 1, "--shards", "1")
        first = nodes.connect(1, level=ConsistencyLevel.LOCAL_QUORUM)
        first.execute("CREATE KEYSPACE k WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}")
        first.execute("CREATE TABLE k.t (p int PRIMARY KEY)")
        insert = first.prepare("INSERT INTO k.t (p) VALUES (?)")
        for p in range(200):
            first.execute(insert, (p,))
        for _ in range(2):
            nodes.run("add", "--config", tmp_path / "second.yaml", "--shards", "1")
        first.execute(
            "ALTER KEYSPACE k WITH replication ="
            " {'class': 'NetworkTopologyStrategy', 'datacenter1': 1, 'second': 2}"
        )
        for number in (2, 3):
            assert "Fetched" in admin(nodes, number, "rebuild", "datacenter1")
        for number in (2, 3):
            # One replica is enough there, and each node has everything.
            second = nodes.connect(number, level=ConsistencyLevel.LOCAL_ONE)
            assert second.execute("SELECT count(*) FROM k.t").one()[0] == 200
        everywhere = SimpleStatement(
            "INSERT INTO k.t (p) VALUES (200)", consistency_level=ConsistencyLevel.EACH_QUORUM
        )
        first.execute(everywhere)
        assert second.execute("SELECT p FROM k.t WHERE p = 200").one().p == 200
    finally:
        nodes.close()


def can_part():
    """Whether this machine lets us make network namespaces."""
    if not shutil.which("ip"):
        return False
    # Several processes collect this file at once.
    name = f"tholos-probe-{os.getpid()}"
    made = subprocess.run(["ip", "netns", "add", name], capture_output=True).returncode == 0
    if made:
        subprocess.run(["ip", "netns", "del", name], check=True)
    return made


@pytest.mark.skipif(not can_part(), reason="needs network namespaces")
def test_a_node_that_is_cut_off_has_no_quorum_until_it_is_back(tmp_path):
    nodes = Nodes(tmp_path / "cluster", "10.79.81")
    try:
        nodes.run("up", 3, "--apart", "--shards", "1")
        first, third = nodes.connect(1), nodes.connect(3, retry=FallthroughRetryPolicy())
        first.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
        first.execute("CREATE TABLE k.t (p int PRIMARY KEY)")
        nodes.run("partition", 3)
        first.execute("INSERT INTO k.t (p) VALUES (1)")
        with pytest.raises((ReadTimeout, Unavailable)):
            third.execute("SELECT p FROM k.t WHERE p = 1")
        nodes.run("heal")

        def is_back():
            try:
                return third.execute("SELECT p FROM k.t WHERE p = 1").one() is not None
            except (ReadTimeout, Unavailable):
                return False

        wait_for(is_back, seconds=60)
    finally:
        nodes.close()


def test_another_program_with_a_nodes_former_process_id_is_left_alone(tmp_path):
    (tmp_path / "node1").mkdir()
    with subprocess.Popen(["sleep", "600"]) as other:
        (tmp_path / "node1" / "pid").write_text(f"{other.pid}\n")
        Nodes(tmp_path).run("down")
        is_left_alone = other.poll() is None
        other.kill()
    assert is_left_alone


@pytest.mark.parametrize("command, code", [("status", 1), ("add", 1), ("kill 2", 1), ("--help", 0), ("nonsense", 2)])
def test_without_a_cluster_it_is_said_how_to_have_one(tmp_path, command, code):
    done = Nodes(tmp_path).attempt(*command.split())
    assert done.returncode == code
    assert "up" in (done.stdout if code == 0 else done.stderr)


def test_nodes_speak_under_tls(tmp_path):
    run = Nodes(tmp_path / "cluster", "127.0.79").run
    try:
        run("up", "2", "--tls", "--shards", "2")
        with Cluster(["127.0.79.2"]) as cluster:
            session = cluster.connect()
            session.execute(
                "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}"
            )
            session.execute("CREATE TABLE k.t (p int PRIMARY KEY, v text)")
            insert = session.prepare("INSERT INTO k.t (p, v) VALUES (?, ?)")
            insert.consistency_level = ConsistencyLevel.ALL
            for p in range(50):
                session.execute(insert, (p, "v" * 3000))
            count = SimpleStatement("SELECT count(*) FROM k.t", consistency_level=ConsistencyLevel.ALL)
            assert session.execute(count).one()[0] == 50
        # What is no TLS is answered with an alert, and no word of the cluster.
        with socket.create_connection(("127.0.79.1", 7000), timeout=5) as raw:
            raw.sendall(b"THOLOS" * 10)
            answer = raw.recv(100)
            assert not answer or answer[0] == 0x15
    finally:
        run("clean")
