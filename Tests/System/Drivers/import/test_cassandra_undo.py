# SPDX-License-Identifier: Apache-2.0
"""`tholos import --undo` takes back a run of `--repair`."""

import random
import re
import resource
import shlex
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest
from cassandra_fixtures import FIXTURES
from dual_writes import COLUMNS, LAST_RUN, REPAIR, ago, error, move_fixture, random_write, sides_fixture  # noqa: F401
from nodes import BINARY
from seeds import seeds

AT_ONCE = ("--repair", "--ignore-write-times", "--writes-stopped", "--force")


def contents(move):
    """The target's values, and the seconds at which they and their rows expire."""
    values = [move.rows(query)[1] for query in ("SELECT JSON * FROM t", "SELECT * FROM counts")]
    now = time.time()
    lifetimes = move.rows(f"SELECT {', '.join(f'toJson(ttl({name}))' for name in [*COLUMNS, 's'])}, ttl() FROM t")[1]
    # A marker that the undo has removed from a row with values lingers for a second.
    seconds = [word for row in lifetimes for word in re.findall(r"\d+|null", str(row[:-1]))]
    seconds += ["null" if row[-1] in (None, 1) else str(row[-1]) for row in lifetimes]
    return values, [{"null": -100, "0": 0}.get(word) if word in ("null", "0") else int(word) + now for word in seconds]


@pytest.mark.parametrize("seed", seeds(1))
def test_undone_repairs_from_a_wrong_source_leave_all_values_and_ttls(move, seed):
    generator = random.Random(seed)
    move.both(
        f"CREATE TABLE t (p int, c int, s list<int> static, {', '.join(map(' '.join, COLUMNS.items()))}, PRIMARY KEY (p, c))",
        "CREATE TABLE counts (p int, c int, n counter, s counter static, PRIMARY KEY (p, c))",
    )

    def write(count, sides):
        for _ in range(count):
            statement = random_write(generator)
            for side in generator.choice(sides):
                side.execute(statement)

    write(400, [[move.source], [move.target], [move.source, move.target]])
    values, expiries = contents(move)
    # The first run leaves newer values and hidden writes to the second, which changes some cells again.
    output = move.run("--repair", "--writes-stopped", "--force", code=1)
    write(40, [[move.source]])
    output += "\n" + move.run(*AT_ONCE)
    move.assert_equal("SELECT JSON * FROM t")
    commands = sorted(set(re.findall("to undo this run: tholos (.*)", output)), reverse=True)
    assert len(commands) == 2
    for command in commands * 2:
        done = subprocess.run([BINARY, *shlex.split(command)], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
    restored = contents(move)
    assert restored[0] == values and restored[1] == pytest.approx(expiries, abs=10, rel=0)


def test_the_writes_of_clients_after_the_repair_stay_and_are_named(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int, w int, l list<int>)", "CREATE TABLE u (p int PRIMARY KEY, n counter)")
    move.target.execute(f"UPDATE t USING TIMESTAMP {ago(90)} SET v = 1, w = 1, l = [1, 2] WHERE p IN (1, 2, 3, 4, 5, 6)")
    move.source.execute(f"UPDATE t USING TIMESTAMP {ago(60)} SET v = 2, w = 2, l = [2, 3] WHERE p IN (4, 5, 6, 7)")
    move.target.execute("UPDATE u SET n = n + 10 WHERE p IN (1, 2, 3)")
    move.source.execute("UPDATE u SET n = n + 3 WHERE p IN (2, 3, 4, 5)")
    move.run(*AT_ONCE)
    for statement in [
        "UPDATE t SET v = 9 WHERE p IN (1, 7)",
        "DELETE FROM t WHERE p = 2",
        "UPDATE t SET l = [0] + l, l = l + [9] WHERE p = 3",
        "UPDATE t SET v = 2 WHERE p = 4",
        "UPDATE t SET l = l - [2], w = null WHERE p = 5",
        "UPDATE u SET n = n + 1 WHERE p IN (1, 2, 4)",
        "DELETE FROM u WHERE p = 3",
    ]:
        move.target.execute(statement)
    (file,) = move.undo_files()
    before = move.rows("SELECT * FROM t")
    assert "plan: k.t: p = 6: restore" in move.undo(file, "--dry-run", code=1) and move.rows("SELECT * FROM t") == before
    assert sorted(re.findall("k.(.*): a later change of (.*) stays", move.undo(file, code=1))) == [
        ("t: p = 1", "v"),
        ("t: p = 2", "l, v, w"),
        ("t: p = 4", "v"),
        ("t: p = 5", "l, w"),
        ("t: p = 7", "v"),
        ("u: p = 3", "n"),
    ]
    rows = [(1, 9, 1, [1, 2]), (3, 1, 1, [0, 1, 2, 9]), (4, 2, 1, [1, 2]), (5, 1, None, [3]), (6, 1, 1, [1, 2]), (7, 9, None, None)]
    assert sorted(move.rows("SELECT p, v, w, l FROM t")[1]) == rows
    assert sorted(move.rows("SELECT * FROM u")[1]) == [(1, 11), (2, 11), (4, 1)]
    move.target.execute("UPDATE t SET l = l - [0, 1] WHERE p IN (3, 6)")
    move.target.execute("DELETE FROM t WHERE p = 1")
    before = [move.rows(f"SELECT * FROM {table}") for table in "tu"]
    move.undo(file, code=1)
    assert [move.rows(f"SELECT * FROM {table}") for table in "tu"] == before


@pytest.mark.parametrize("is_applied", [True, False])
def test_a_killed_repair_and_a_killed_undo_count_no_increment_twice(move, is_applied):
    move.both("CREATE TABLE u (p int PRIMARY KEY, n counter)")
    move.target.execute(f"UPDATE u SET n = n + 10 WHERE p IN {tuple(range(60))}")
    move.source.execute(f"UPDATE u SET n = n + 3 WHERE p IN {tuple(range(20, 80))}")
    before = move.rows("SELECT * FROM u")[1]

    def killed(start, count):
        batches = []

        def ask(request):
            batches.extend([request] * (b"BATCH" in request))
            if len(batches) < count:
                return request
            process.kill()
            return request if is_applied else request.replace(b"BATCH", b"BOTCH")

        with move.relayed(lambda _, reply: reply, side="host", ask=ask), start() as process:
            output = process.communicate()[0]
        assert process.returncode == -signal.SIGKILL
        return output

    assert "to undo this run" in killed(lambda: move.start(*AT_ONCE), 60)
    (file,) = move.undo_files()
    killed(lambda: move.start_undo(file), 40)
    assert move.rows("SELECT * FROM u")[1] != before
    output = move.undo(file)
    assert "its repair was killed" in output and "the present total decides" in output
    assert move.rows("SELECT * FROM u")[1] == before
    move.target.execute("UPDATE u SET n = n - 7 WHERE p = 30")
    assert "an earlier undo has finished" in move.undo(file) and (30, 3) in move.rows("SELECT * FROM u")[1]


def test_a_failed_increment_of_a_counter_that_has_changed_since_is_left_to_the_user(move):
    move.both("CREATE TABLE u (p int PRIMARY KEY, n counter)", "UPDATE u SET n = n + 3 WHERE p = 1")
    move.target.execute("UPDATE u SET n = n + 7 WHERE p = 1")
    with move.relayed(lambda request, reply: error(request, 0, b"lost") if b"BATCH" in request else reply, side="host"):
        move.run(*AT_ONCE)
    move.target.execute("UPDATE u SET n = n + 1 WHERE p = 1")
    assert "n from 10 to 3, and the row has changed since" in move.undo(*move.undo_files(), code=1)
    assert move.rows("SELECT * FROM u")[1] == [(1, 4)]


@pytest.mark.parametrize("failed", ["repair", "undo"])
def test_an_unconfirmed_increment_is_judged_by_all_replicas(move, failed):
    move.both("CREATE TABLE u (p int PRIMARY KEY, n counter)", "UPDATE u SET n = n + 3 WHERE p = 1")
    move.target.execute("UPDATE u SET n = n + 7 WHERE p = 1")

    def failing(part):
        return move.relayed(lambda request, reply: error(request, 0x2200, b"down") if part in request else reply, side="host")

    if failed == "repair":
        with failing(b"BATCH"):
            move.run(*AT_ONCE)
    else:
        move.run(*AT_ONCE)
        with failing(b"BATCH"):
            move.undo(*move.undo_files(), code=3)
    # A statement is followed by its consistency level, and ALL is 5.
    with failing(b"LIMIT 1\x00\x05"):
        assert "only all replicas can tell" in move.undo(*move.undo_files(), code=3)
        assert "the present total decides" in move.undo(*move.undo_files(), "--force")
    assert move.rows("SELECT * FROM u")[1] == [(1, 10)]


def test_a_repair_of_counters_warns_of_a_missing_replica(move):
    move.both("CREATE TABLE u (p int PRIMARY KEY, n counter)")
    move.source.execute("UPDATE u SET n = n + 3 WHERE p = 1")
    assert "will count twice" not in move.run(*AT_ONCE, "--dry-run", code=1)
    at_all = b"LIMIT 1\x00\x05"
    with move.relayed(lambda request, reply: error(request, 0x2200, b"down") if at_all in request else reply, side="host"):
        assert "will count twice" in move.run(*AT_ONCE)
    move.assert_equal("SELECT * FROM u")


def test_compact_tables_streams_and_spellings_of_decimals_are_restored(move):
    move.both(
        "CREATE TABLE a (p int, c int, v int, PRIMARY KEY (p, c)) WITH COMPACT STORAGE",
        "CREATE TABLE b (p int, c int, PRIMARY KEY (p, c)) WITH COMPACT STORAGE",
        "CREATE TABLE c (p int PRIMARY KEY, s set<decimal>, l list<int>) WITH cdc = true AND default_time_to_live = 9000",
    )
    for side, own, spelling in [(move.target, 1, "1.5"), (move.source, 2, "1.50")]:
        side.execute(f"INSERT INTO a (p, c, v) VALUES (1, {own}, 1)")
        side.execute(f"INSERT INTO b (p, c) VALUES (1, {own})")
        side.execute(f"INSERT INTO c (p, s, l) VALUES (0, {{{spelling}}}, [{own}]) USING TTL 0")
        side.execute(f"INSERT INTO c (p, l) VALUES ({own}, [1]) USING TTL 0")
    queries = ["SELECT * FROM a", "SELECT * FROM b", "SELECT JSON p, s, l, ttl(s), ttl(l), ttl() FROM c"]
    before = [move.rows(query)[1] for query in queries]
    move.run(*AT_ONCE)
    move.undo(*move.undo_files())
    assert [move.rows(query)[1] for query in queries] == before


def test_an_undo_warns_of_purged_tombstones_and_of_future_write_times(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int) WITH gc_grace_seconds = 0")
    move.insert(["INSERT INTO t (p, v) VALUES (1, 1)"])
    move.source.execute(f"UPDATE t USING TIMESTAMP {ago(-86400)} SET v = 2 WHERE p = 1")
    move.run(*AT_ONCE)
    output = move.undo(*move.undo_files())
    assert "older than gc_grace_seconds" in output and "p = 1: the repair's write time is in the future" in output
    assert move.rows("SELECT * FROM t")[1] == [(1, 1)]


def test_an_undo_checks_its_tables_and_its_file(move):
    for table in "ab":
        move.both(f"CREATE TABLE {table} (p int PRIMARY KEY, v text, w int)")
        move.target.execute(f"UPDATE {table} SET v = 'only here', w = 1 WHERE p IN (1, 2, 3)")
    (move.folder / "saved").mkdir()
    move.run(*AT_ONCE, "--undo-folder", "saved")
    (file,) = (move.folder / "saved").iterdir()
    whole = file.read_bytes()
    assert file.stat().st_mode & 0o077 == 0
    move.target.execute("TRUNCATE b")
    assert "k.b is not the repaired table" in move.undo(file, code=2) and not move.rows("SELECT * FROM a")[1]
    file.write_bytes(whole.replace(b"only here", b"only hare", 1))
    assert "cannot read 1 record" in move.undo(file, "--exclude", "k.b", code=1) and len(move.rows("SELECT * FROM a")[1]) == 2
    generator = random.Random(1)
    for _ in range(10):
        damaged = bytearray(whole[: generator.choice([len(whole), generator.randrange(1, len(whole))])])
        damaged[generator.randrange(len(damaged))] ^= 1 << generator.randrange(8)
        (move.folder / "copy").write_bytes(damaged)
        with move.start_undo("copy", "--dry-run", "--force") as process:
            assert re.search("is damaged|not an undo file|has no end", process.communicate()[0]) and process.returncode in range(4)
    move.target.execute("ALTER TABLE b DROP w")
    move.undo(file, "--force", code=1)
    assert sorted(move.rows("SELECT * FROM b")[1]) == [(p, "only here") for p in (1, 2, 3)]
    for options, text in [(("--repair",), "--repair does not apply"), (("--consistency", "ONE"), "use a quorum")]:
        assert text in move.undo(file, *options, code=2)
    assert "--force does not apply" in move.run("--force", code=2)


def test_a_repair_changes_only_what_it_has_saved(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v text)")
    move.target.execute(f"UPDATE t SET v = '{'a' * 1000}' WHERE p IN {tuple(range(10))}")
    before = move.rows("SELECT * FROM t")[1]
    # Python ignores the signal of a file that is too large, and the command inherits that.
    command = [BINARY, "import", "--host", move.host, "--from", f"cassandra://{move.address}/k", *AT_ONCE]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=move.folder, restore_signals=False
    ) as process:
        resource.prlimit(process.pid, resource.RLIMIT_FSIZE, (7000, 7000))
        assert "cannot save what it changes" in process.communicate()[0] and process.returncode == 3
    assert 0 < len(move.rows("SELECT * FROM t")[1]) < 10
    move.undo(*move.undo_files())
    assert move.rows("SELECT * FROM t")[1] == before


def test_an_undo_waits_for_its_repair(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY)")
    move.target.execute(f"INSERT INTO t (p) VALUES (1) USING TIMESTAMP {ago(60)}")
    with move.start(*REPAIR) as process:
        assert any("to undo this run" in line for line in process.stdout)
        process.send_signal(signal.SIGSTOP)
        try:
            assert "wait until it ends" in move.undo(*move.undo_files(), code=2)
        finally:
            process.send_signal(signal.SIGCONT)
        process.communicate()
    move.run(*LAST_RUN)
    assert "restored 1 row in 1 table" in move.undo(*move.undo_files())


def test_an_undo_outdates_the_keys_of_its_tables(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int)", "CREATE TABLE u (p int PRIMARY KEY, v int)")
    move.source.execute("UPDATE t SET v = 1 WHERE p = 1")
    move.run(*REPAIR, "--writes-stopped")
    (file,) = move.undo_files()
    assert "without --keys" in move.undo(file)
    assert re.findall("(.*): comparing all rows, since an undo", move.run(*LAST_RUN)) == ["k.t"]
    move.assert_equal("SELECT * FROM t")
    assert "an earlier undo has finished" in move.undo(file)
    assert "comparing all rows" not in move.run(*LAST_RUN)


def test_a_stopped_repair_starts_over_after_its_undo(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int)", "CREATE TABLE u (p int PRIMARY KEY, v int)")
    move.source.execute("UPDATE t SET v = 1 WHERE p = 1")
    move.target.execute(f"UPDATE u SET v = 1 WHERE p IN {tuple(range(11))}")
    assert "stopped at k.u" in move.run(*AT_ONCE[:-1], code=3)
    move.undo(*move.undo_files())
    assert "starting over" in move.run(*AT_ONCE)
    move.assert_equal("SELECT * FROM t")


def test_the_later_repair_of_a_table_is_undone_first(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int)")
    for statement in ("UPDATE t SET v = 1 WHERE p = 1", "DELETE FROM t WHERE p = 1"):
        move.source.execute(statement)
        move.run(*AT_ONCE)
    first, second = move.undo_files()
    assert f"{second.name} first" in move.undo(first, code=2)
    assert "warning: a later repair" in move.undo(first, "--force")
    move.undo(second)
    assert "--force repeats it" in move.undo(first) and move.rows("SELECT * FROM t")[1] == [(1, 1)]
    move.undo(first, "--force")
    assert not move.rows("SELECT * FROM t")[1]


@pytest.mark.parametrize(("kind", "added"), [("counter", 10), ("list<int>", [1, 2])])
def test_no_undo_doubles_what_a_later_repair_has_brought_back(move, kind, added):
    move.both(f"CREATE TABLE t (p int PRIMARY KEY, v {kind})")
    for side in (move.target, move.source):
        side.execute(f"UPDATE t SET v = v + {added} WHERE p = 1")
        move.run(*AT_ONCE)
    first, second = move.undo_files()
    assert f"{second.name} first, or leave the table out" in move.undo(first, "--force", code=2)
    move.assert_equal("SELECT * FROM t")
    move.undo(second)
    move.undo(first)
    assert move.rows("SELECT * FROM t")[1] == [(1, added)]


def test_an_undo_in_another_cluster_does_not_count_for_the_repaired_one(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int)", "CREATE TABLE u (p int PRIMARY KEY, n counter)")
    move.target.execute("UPDATE t SET v = 5 WHERE p = 1")
    move.target.execute("UPDATE u SET n = n + 5 WHERE p = 1")
    move.run(*AT_ONCE)
    for host, options in [(move.address, ["--force"]), (move.host, [])] * 2:
        move.host = host
        move.undo(*move.undo_files(), *options)
    assert move.rows("SELECT * FROM t") == move.rows("SELECT * FROM u") == [[(1, 5)], [(1, 5)]]


def test_a_type_may_gain_a_field_before_the_undo(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, s set<frozen<point>>, m map<frozen<point>, int>)")
    for side, own in [(move.target, 1), (move.source, 2)]:
        side.execute(f"INSERT INTO t (p, s, m) VALUES (1, {{{{x: {own}}}}}, {{{{x: 0}}: {own}}})")
    ((before,),) = move.rows("SELECT JSON * FROM t")[1]
    move.run(*AT_ONCE)
    move.target.execute("ALTER TYPE point ADD z int")
    move.undo(*move.undo_files())
    ((after,),) = move.rows("SELECT JSON * FROM t")[1]
    assert re.sub(r', \\?"z\\?": null', "", after) == before


def test_an_exclusion_that_matches_nothing_is_reported(move):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int)")
    move.source.execute("UPDATE t SET v = 1 WHERE p = 1")
    assert "warning: --exclude t matches nothing" in move.run(*AT_ONCE, "--exclude", "t")
    assert "--exclude t matches nothing" in move.undo(*move.undo_files(), "--exclude", "t", code=2)
    move.assert_equal("SELECT * FROM t")


def test_a_repair_in_a_read_only_folder_saves_its_changes_in_the_temporary_one(move, tmp_path, monkeypatch):
    move.both("CREATE TABLE t (p int PRIMARY KEY, v int)")
    move.source.execute("UPDATE t SET v = 1 WHERE p = 1")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    # Not even root can create a file in a removed folder.
    (tmp_path / "removed").mkdir()
    monkeypatch.chdir(tmp_path / "removed")
    (tmp_path / "removed").rmdir()
    move.folder = Path()
    assert "cannot save what it changes" in move.run(*AT_ONCE, "--undo-folder", ".", code=3)
    assert f"saving the changes in {tmp_path}" in move.run(*AT_ONCE)
    assert "restored 1 row" in move.undo(*tmp_path.glob("*.undo"))


def test_files_of_version_1_are_read(move):
    move.both("CREATE TABLE a (p int PRIMARY KEY, n counter)")
    move.both("CREATE TABLE b (p text, c int, s int static, l list<int>, m map<int, text>, PRIMARY KEY (p, c))")
    # The state after the repair, and after an undo that was killed once it had incremented row 2.
    move.target.execute("UPDATE a SET n = n + 3 WHERE p = 1")
    move.target.execute("UPDATE a SET n = n + 10 WHERE p = 2")
    move.target.execute("INSERT INTO b (p, c, s, l) VALUES ('added', 1, 2, [2]) USING TIMESTAMP 6")
    for name in ("version-1.undo", "version-1.undo.progress"):
        shutil.copy(FIXTURES / name, move.folder)
    move.undo("version-1.undo", "--force")
    assert sorted(move.rows("SELECT * FROM a")[1]) == [(1, 10), (2, 10)]
    assert move.rows("SELECT p, c, s, l, m, writetime() FROM b")[1] == [("deleted", 1, 1, [1, 1], {1: "a"}, 6)]
