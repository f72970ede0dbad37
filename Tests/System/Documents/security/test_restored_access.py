# SPDX-License-Identifier: Apache-2.0
"""Users, grants and masks are part of what a restore brings back, and it gives nobody new access."""

import contextlib
import datetime
import json
import os
import random
import re
import subprocess

import pytest
from cassandra import InvalidRequest, Unauthorized
from logins import PASSWORD, driver, login_settings
from nodes import ROOT, wait_for
from pymongo.errors import OperationFailure
from secure_node import run_tool, tool_command
from seeds import seeds

CARDS = "CREATE TABLE shop.cards (id int PRIMARY KEY, number text)"
CARD = "INSERT INTO shop.cards (id, number) VALUES (1, '4111')"
MASK = "ALTER TABLE shop.cards ALTER number MASKED WITH DEFAULT"
VIEW = """CREATE MATERIALIZED VIEW shop.by_id AS SELECT * FROM shop.cards
    WHERE id IS NOT NULL AND number IS NOT NULL PRIMARY KEY (id, number)"""
APP = f"CREATE ROLE app WITH LOGIN = true AND PASSWORD = '{PASSWORD}'"


class Shop:
    """A node with logins and the keyspace `shop`, as its superuser sees it."""

    def __init__(self, node, folder, stack):
        self.node = node
        self.stack = stack
        self.backup = folder / "followed"
        self.password = ["--password-file", folder / "password"]
        self.client = stack.enter_context(node.connect(username="cassandra", password=PASSWORD))
        self.execute = self.session("cassandra")
        self.run("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")

    def session(self, user):
        return self.stack.enter_context(driver(self.node, user)).connect().execute

    def run(self, *statements):
        for statement in statements:
            self.execute(statement)

    def admin(self, *arguments, user="cassandra", code=0, complete=True):
        command = ["admin", "--user", user, *self.password, "--json", *arguments]
        if not complete:
            done = subprocess.run(tool_command(self.node, *command), capture_output=True, text=True, check=False)
            assert done.returncode == 1 and "is not complete" in done.stderr, done.stdout + done.stderr
            return json.loads(done.stdout)
        output = run_tool(self.node, *command, code=code)
        return output if code else json.loads(output)

    def follow(self, user="cassandra"):
        """Lets the follower save one more round, and returns its end."""
        known = set(self.backup.glob("history/*.segment"))
        command = tool_command(self.node, "admin", "--user", user, *self.password, "backup", "--follow", self.backup)
        with subprocess.Popen(command) as follower:
            try:
                new = wait_for(lambda: set(self.backup.glob("history/*.segment")) - known, "a round")
            finally:
                follower.kill()
        end = datetime.timedelta(microseconds=int(max(new).stem.split("-")[1]))
        return (datetime.datetime.fromtimestamp(0, datetime.UTC) + end).isoformat()

    def number(self, user="app", password=PASSWORD, table="cards"):
        """What a user reads of the card; None if the login or the read is refused."""
        login = ["--user", user, "--format", "json", "-e", f"SELECT number FROM shop.{table}"]
        environment = os.environ | {"THOLOS_PASSWORD": password}
        done = subprocess.run(
            tool_command(self.node, "shell", *login), env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0 or re.search("permission|password", done.stderr), done.stderr
        return None if done.returncode else json.loads(done.stdout)["number"]


@pytest.fixture
def new_shop(new_node, tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda: Shop(new_node(num_shards=1, **login_settings(tmp_path)).start(), tmp_path, stack)


def test_a_role_gets_only_what_it_had_before_and_after_the_time(new_shop):
    shop = new_shop()
    shop.run(CARDS, CARD, APP, "GRANT SELECT ON shop.cards TO app", "GRANT UNMASK ON shop.cards TO app", "CREATE ROLE leaver")
    shop.follow()
    shop.run("DROP ROLE leaver", "REVOKE UNMASK ON shop.cards FROM app", MASK)
    time = datetime.datetime.now(datetime.UTC).isoformat()
    shop.run("CREATE ROLE newcomer")
    shop.follow()
    fresh = new_shop()
    report = fresh.admin("restore", "--at", time, shop.backup, "--replace", complete=False)
    assert report["roles"] == ["app"] and report["accounts"][0]["details"] == ["gets LOGIN, SELECT on <table shop.cards>"]
    assert re.findall(r"role (\w+) changed", str(report["warnings"])) == ["app", "cassandra", "leaver", "newcomer"]
    assert report["plan"][0]["details"] == ["masks on number"] and fresh.number() == "****"
    report = fresh.admin("restore", "--at", "latest", shop.backup, "system_auth")
    assert (report["roles"], report["tables"]) == (["newcomer"], [])
    assert "no role leaver" in fresh.admin("restore", "--at", "latest", shop.backup, "system_auth.leaver", code=2)


def test_masks_and_grants_hold_in_existing_tables_and_their_views(new_shop):
    shop = new_shop()
    shop.run(CARDS, CARD, MASK, VIEW, APP)
    shop.admin("backup", shop.backup)
    shop.admin("snapshot", "-t", "masked", "shop")
    for command in ["restore", shop.backup], ["restoresnapshot", "-t", "masked"]:
        shop.run("DROP MATERIALIZED VIEW shop.by_id", "DROP TABLE shop.cards", CARDS, VIEW, "GRANT SELECT ON shop.by_id TO app")
        for options in [], ["--replace"]:
            shop.admin(*command, *options)
            wait_for(lambda: shop.execute("SELECT id FROM shop.by_id").one(), "the view's row")
            assert shop.number(table="by_id") == "****"


def test_a_materialized_view_that_widens_keeps_only_the_grants_of_its_time(new_shop):
    shop = new_shop()
    view = "CREATE MATERIALIZED VIEW shop.{} AS SELECT {} FROM shop.cards WHERE id > {} PRIMARY KEY (id)"
    later = {"more_columns": ("id", 0), "more_rows": ("*", 5), "same": ("*", 0)}
    shop.run(CARDS, CARD, APP, APP.replace("app", "early"), "CREATE ROLE staff", *(view.format(name, "*", 0) for name in later))
    grants = [f"GRANT SELECT ON shop.more_columns TO {role}" for role in ["early", "staff"]]
    shop.run(*grants)
    shop.admin("backup", shop.backup)
    for name, query in later.items():
        shop.run(f"DROP MATERIALIZED VIEW shop.{name}", view.format(name, *query), f"GRANT SELECT ON shop.{name} TO app")
    shop.run(*grants, "GRANT staff TO app")
    plan = shop.admin("restore", shop.backup, "shop", "--replace")["plan"]
    assert [shop.number(table=name) for name in later] == [None, None, "4111"]
    assert shop.number("early", table="more_columns") == "4111"
    statements = re.findall(r"again: (.*?)\)", str(plan))
    shop.run(*statements)
    assert len(statements) == 3 and [shop.number(table=name) for name in later] == ["4111"] * 3


@pytest.mark.parametrize("saves_roles", [True, False])
def test_a_view_with_another_pipeline_keeps_only_the_known_grants_of_its_time(new_shop, saves_roles):
    shop = new_shop()
    db = shop.client.shop
    db.cards.insert_one({"number": "4111"})
    for name in "changed", "same":
        db.command("create", name, viewOn="cards", pipeline=[])

    def reader(user):
        privileges = [{"resource": {"db": "shop", "collection": name}, "actions": ["find"]} for name in ["changed", "same"]]
        db.command("createRole", user, privileges=privileges, roles=[])
        db.command("createUser", user, pwd=PASSWORD, roles=[user])
        return shop.stack.enter_context(shop.node.connect(username=user, password=PASSWORD, authSource="shop")).shop

    early = reader("early")
    shop.admin("backup", shop.backup, *([] if saves_roles else ["shop"]))
    db.command("collMod", "changed", viewOn="cards", pipeline=[{"$unset": "number"}])
    late = reader("late")
    shop.run('GRANT SELECT ON shop.changed TO "shop.late"')
    plan = str(shop.admin("restore", shop.backup, "shop", "--replace")["plan"])
    assert late.same.find_one() and 'GRANT SELECT ON shop.changed TO "shop.late"' in plan
    refused = [late] if saves_roles else [early, late]
    for user, command in zip(refused, re.findall(r"again: (db.*?}\))", plan), strict=True):
        with pytest.raises(OperationFailure, match="not authorized"):
            user.changed.find_one()
        db.command(json.loads(command.removeprefix('db.getSiblingDB("shop").runCommand(')[:-1]))
    assert early.changed.find_one()["number"] == late.changed.find_one()["number"] == "4111"


@pytest.mark.parametrize("source", ["followed", "one view", "no time", "no roles", "snapshot"])
def test_later_grants_on_widened_views_and_their_readers_end(new_shop, source):
    shop = new_shop()
    db = shop.client.shop
    db.cards.insert_one({"number": "4111"})
    views = {"inner": "cards", "outer": "inner", "dropped": "cards", "plain": "cards"}
    for name, read in views.items():
        db.command("create", name, viewOn=read, pipeline=[])
    names = [*views, "joined"]

    def reader(user):
        privileges = [{"resource": {"db": "shop", "collection": name}, "actions": ["find"]} for name in names]
        db.command("createRole", user, privileges=privileges, roles=[])
        db.command("createUser", user, pwd=PASSWORD, roles=[user])
        return shop.stack.enter_context(shop.node.connect(username=user, password=PASSWORD, authSource="shop")).shop

    def exposing(user):
        for name in names:
            with contextlib.suppress(OperationFailure):
                if "4111" in str(user[name].find_one({}, {"_id": 0, "all._id": 0})):
                    yield name

    early = reader("early")
    if source in ("no time", "no roles"):
        shop.admin("backup", shop.backup, *(["shop"] if source == "no roles" else []))
        restore = ["restore", shop.backup]
    elif source != "snapshot":
        restore = ["restore", "--cluster-time", "--at", shop.follow(), shop.backup]
    else:
        restore = ["restoresnapshot", "-t", shop.admin("snapshot", "shop")["name"]]
    hide = {"$unset": "number"}
    for name in "inner", "dropped":
        db.command("collMod", name, viewOn="cards", pipeline=[hide])
    db.command("create", "joined", viewOn="cards", pipeline=[hide, {"$lookup": {"from": "outer", "pipeline": [], "as": "all"}}])
    late = reader("late")
    assert list(exposing(late)) == ["plain"]
    db.dropped.drop()
    db.plain.drop()
    report = shop.admin(*restore, *(["shop.dropped"] if source == "one view" else ["shop", "--replace"]))
    assert list(exposing(late)) == ([] if source == "one view" else ["plain"])
    assert list(exposing(early)) == {"followed": names, "no time": names, "one view": ["dropped"]}.get(source, ["plain"])
    ended = re.findall(r"loses a grant to shop.role:late on shop.(\w+)", str(report["plan"]))
    assert set(ended) == ({"dropped"} if source == "one view" else set(names) - {"plain"})


@pytest.mark.parametrize("source", ["history", "backup"])
def test_an_undone_drop_keeps_the_readers_of_a_view_unless_its_input_has_widened(new_shop, source):
    shop = new_shop()
    db = shop.client.shop
    db.cards.insert_one({"number": "4111"})
    db.command("create", "inner", viewOn="cards", pipeline=[])
    db.command("create", "outer", viewOn="inner", pipeline=[])
    if source == "history":
        restore = ["restore", "--cluster-time", "--at", shop.follow()]
    else:
        shop.admin("backup", shop.backup, "shop")
        restore = ["restore", shop.backup]
    db.command("collMod", "inner", viewOn="cards", pipeline=[{"$unset": "number"}])
    db.command("createRole", "app", privileges=[{"resource": {"db": "shop", "collection": "outer"}, "actions": ["find"]}], roles=[])
    db.command("createUser", "app", pwd=PASSWORD, roles=["app"])
    app = shop.stack.enter_context(shop.node.connect(username="app", password=PASSWORD, authSource="shop")).shop
    for options in [], ["--replace"]:
        db.outer.drop()
        shop.admin(*restore, "shop.outer", *options)
        assert list(app.outer.find_one()) == ["_id"]
    db.outer.drop()
    for name in "shop.inner", "shop.outer":
        shop.admin(*restore, name, "--replace")
    with pytest.raises(OperationFailure) as refusal:
        app.outer.find_one()
    assert refusal.value.code == 13
    db.outer.drop()
    db.command("updateRole", "app", privileges=[{"resource": {"db": "shop", "collection": "outer"}, "actions": ["find"]}])
    assert "loses a grant to shop.role:app" in str(shop.admin(*restore, "shop.outer")["plan"])


def test_read_write_cannot_uncover_a_masked_column(new_shop):
    shop = new_shop()
    shop.run(CARDS, CARD)
    shop.client.admin.command("createUser", "app", pwd=PASSWORD, roles=[{"role": "readWrite", "db": "shop"}])
    run = shop.session("app")
    run(MASK)
    for change in "ALTER number DROP MASKED", "ALTER number MASKED WITH mask_inner(9, 9)", "DROP number USING TIMESTAMP 1":
        with pytest.raises(Unauthorized, match="UNMASK"):
            run(f"ALTER TABLE shop.cards {change}")
    shop.run('GRANT ALTER ON shop.cards TO "admin.app"')
    run("ALTER TABLE shop.cards ALTER number DROP MASKED")
    assert shop.number() == "4111"


def test_members_and_roles_of_different_times_give_no_new_access(new_shop):
    shop = new_shop()
    shop.run(CARDS, CARD, APP, "CREATE ROLE staff", "GRANT staff TO app")
    early = shop.follow()
    shop.run("DROP ROLE app", "GRANT SELECT ON shop.cards TO staff")
    late = shop.follow()
    for time, name in (early, "app"), (late, "staff"):
        report = shop.admin(
            "restore", "--cluster-time", "--at", time, shop.backup, f"system_auth.{name}", "--replace", complete=False
        )
        assert "app is left without the role staff" in report["warnings"][0] and shop.number() is None
        shop.run("REVOKE SELECT ON shop.cards FROM staff", "GRANT staff TO app")


def test_each_row_of_the_manual_undoes_its_mistake_and_nothing_else(new_shop):
    commands = re.findall(r"^\|.*\| `(restore .*?)`", (ROOT / "docs/backup.md").read_text(), re.MULTILINE)
    shop = new_shop()
    bank = shop.client.bank
    shop.run("CREATE TABLE shop.orders (number int PRIMARY KEY) WITH cdc = true", "INSERT INTO shop.orders (number) VALUES (7)")
    shop.run(APP, "GRANT SELECT ON shop.orders TO app", APP.replace("app", "operator"))
    # These are the permissions that docs/security.md lists.
    shop.run(*(f"GRANT {each} ON ALL KEYSPACES TO operator" for each in ["CREATE", "ALTER", "MODIFY", "DROP", "SELECT"]))
    shop.run(*(f"GRANT {each} ON ALL MBEANS TO operator" for each in ["MODIFY", "SELECT"]))
    for collection in bank.accounts, bank.ledger, shop.client.shop.notes:
        collection.insert_one({"_id": 1})
    shop.follow()
    time = datetime.datetime.now(datetime.UTC).isoformat()
    for collection in bank.ledger, shop.client.shop.notes:
        collection.insert_one({"_id": 2})
    shop.follow()

    def undo(target=shop, user="operator"):
        return target.admin(*({"TIME": time, "FOLDER": shop.backup}.get(word, word) for word in commands.pop(0).split()), user=user)

    bank.accounts.delete_many({})
    undo()
    assert bank.old_accounts.distinct("_id") == [1]
    bank.accounts.drop()
    assert "grants" in undo()["plan"][0]["details"][0]
    assert (bank.accounts.distinct("_id"), bank.ledger.distinct("_id")) == ([1], [1, 2])
    shop.run("TRUNCATE shop.orders")
    undo()
    shop.client.drop_database(bank)
    undo()
    assert bank.accounts.distinct("_id") == bank.ledger.distinct("_id") == [1]
    shop.run("DROP ROLE app", "DROP ROLE operator")
    assert undo(user="cassandra")["roles"] == ["app"]
    assert shop.number(table="orders") == 7 and shop.client.shop.notes.distinct("_id") == [1, 2]
    fresh = new_shop()
    undo(fresh, "cassandra")
    assert fresh.number(table="orders") == 7 and commands == []


@pytest.mark.parametrize("seed", seeds(1, 10))
def test_random_accounts_read_what_they_read_at_the_time(new_shop, seed):
    draw, shop, states = random.Random(seed), new_shop(), []
    shop.run(CARDS, CARD, "CREATE ROLE staff", "GRANT SELECT ON shop.cards TO staff")
    changes = ["DROP ROLE {0}", "ALTER ROLE {0} WITH PASSWORD = '{1}'", "REVOKE staff FROM {0}", *["GRANT staff TO {0}"] * 3, MASK]
    changes += ["GRANT {2} ON shop.cards TO {3}", "REVOKE {2} ON shop.cards FROM {3}"] * 2

    def readers(site):
        return {(user, password): site.number(user, password) for user in "ab" for password in "xy"}

    def accounts(site):
        return {
            row.role: (row.salted_hash, row.member_of, list(site.execute(f"LIST ALL PERMISSIONS OF {row.role} NORECURSIVE")))
            for row in site.execute("SELECT * FROM system_auth.roles")
        }

    def rights(account):
        _, roles, grants = account or (None, None, [])
        return {f"the role {role}" for role in roles or []} | {f"{row.permission} on {row.resource}" for row in grants}

    for _ in range(3):
        for user in draw.choices("ab", k=8):
            values = user, draw.choice("xy"), draw.choice(["SELECT", "UNMASK"]), draw.choice([user, "staff"])
            shop.run(f"CREATE ROLE IF NOT EXISTS {user} WITH LOGIN = true AND PASSWORD = 'x'")
            with contextlib.suppress(InvalidRequest):
                shop.run(draw.choice(changes).format(*values))
        states.append((shop.follow(), readers(shop), accounts(shop).keys()))
    fresh = new_shop()
    for time, expected, names in states:
        fresh.run(*(f"DROP ROLE {name}" for name in accounts(fresh).keys() - names))
        before = accounts(fresh)
        plan = fresh.admin("restore", "--cluster-time", "--at", time, shop.backup, "shop", "system_auth", "--replace")["accounts"]
        assert readers(fresh) == expected
        changed = [name for name, state in accounts(fresh).items() if state != before.get(name)]
        assert {line["table"]: line["action"] for line in plan} == {
            f"system_auth.{name}": "replace" if name in before else "create" for name in changed
        }
        for line in plan:
            name = line["table"].split(".")[1]
            old, new = rights(before.get(name)), rights(accounts(fresh)[name])
            said = {text.split()[0]: set(text.split(" ", 1)[1].split(", ")) for text in line["details"]}
            password = {"its present password"} if name in before and before[name][0] != accounts(fresh)[name][0] else set()
            assert (said.get("gets", set()) - {"LOGIN"}, said.get("loses", set())) == (new - old, old - new | password)
            assert line.get("lost", 0) == len(old - new | password)
            assert line.get("revived") == (len(said.get("gets", [])) if name in before else None)


def test_the_plan_counts_undone_revokes_and_warns_of_ended_grants_only_after_a_drop(new_shop):
    shop = new_shop()
    shop.run(CARDS, APP, "GRANT SELECT ON shop.cards TO app")
    shop.admin("backup", shop.backup)
    restore = ["restore", shop.backup, "shop", "--replace"]
    assert [shop.admin(*restore)["plan"][0]["details"] for _ in range(2)] == [[], ["keeps its present grants"]]
    shop.run("REVOKE SELECT ON shop.cards FROM app")
    output = run_tool(shop.node, "admin", "--user", "cassandra", *shop.password, *restore, "system_auth", "--dry-run")
    assert "system_auth.app: loses 1 later revoke\n" in output
    shop.run("DROP TABLE shop.cards")
    assert "ended with a drop" in shop.admin(*restore)["plan"][0]["details"][0]


def test_a_user_from_an_earlier_restore_keeps_a_role_that_is_turned_back(new_shop):
    shop = new_shop()
    shop.run(CARDS, CARD, APP, "CREATE ROLE staff", "GRANT SELECT ON shop.cards TO staff", "GRANT staff TO app")
    shop.admin("backup", shop.backup)
    for mistake in "DROP ROLE app", "REVOKE SELECT ON shop.cards FROM staff":
        shop.run(mistake)
        shop.admin("restore", shop.backup, "system_auth", "--replace")
        assert shop.number() == "4111"


def test_the_plan_promises_no_grant_on_a_table_that_stays_missing(new_shop):
    shop = new_shop()
    shop.run(CARDS, APP, "GRANT SELECT ON shop.cards TO app")
    shop.admin("backup", shop.backup)
    for names, gets in ([], "gets LOGIN"), (["shop"], "gets LOGIN, SELECT on <table shop.cards>"):
        shop.run("DROP ROLE app", "DROP KEYSPACE IF EXISTS shop")
        assert shop.admin("restore", shop.backup, "system_auth.app", *names, complete=bool(names))["accounts"][0]["details"] == [
            gets
        ]


def test_a_restore_makes_no_cycle_of_roles(new_shop):
    shop = new_shop()
    shop.run("CREATE ROLE a", "CREATE ROLE b", "GRANT a TO b")
    shop.admin("backup", shop.backup)
    shop.run("REVOKE a FROM b", "GRANT b TO a")
    for name, members in ("system_auth.b", ["a"]), ("system_auth", ["b"]):
        shop.admin("restore", shop.backup, name, "--replace", complete=name == "system_auth")
        assert [row.role for row in shop.execute("SELECT * FROM system_auth.roles") if row.member_of] == members


def test_an_undone_drop_returns_the_grants_of_its_time_to_the_same_users(new_shop):
    shop = new_shop()
    shop.run(CARDS, CARD, *(APP.replace("app", name) for name in ["app", "wide", "late", "namesake"]), "CREATE ROLE staff")
    shop.run(*(f"GRANT SELECT ON shop.cards TO {name}" for name in ["app", "namesake", "staff"]))
    shop.run("GRANT SELECT ON KEYSPACE shop TO wide")
    restore = ["restore", "--cluster-time", "--at", shop.follow(), shop.backup, "shop", "--replace"]
    shop.run("GRANT SELECT ON shop.cards TO late", "DROP KEYSPACE shop", "GRANT staff TO late")
    shop.run("DROP ROLE namesake", APP.replace("app", "namesake"))
    report = shop.admin(*restore, complete=False)
    assert {line["table"]: line["details"] for line in report["accounts"] if "cassandra" not in line["table"]} == {
        "system_auth.app": ["gets SELECT on <table shop.cards>"],
        "system_auth.wide": ["gets SELECT on <keyspace shop>"],
    }
    assert "staff does not get its grants back" in str(report["warnings"])
    assert [shop.number(name) for name in ["app", "wide", "late", "namesake"]] == ["4111", "4111", None, None]
    shop.run("REVOKE SELECT ON shop.cards FROM app")
    assert shop.admin(*restore)["accounts"] == [] and shop.number() is None


def test_no_user_returns_from_a_time_at_which_the_follower_saved_none(new_shop):
    shop = new_shop()
    shop.run(CARDS, CARD, APP, "GRANT SELECT ON shop.cards TO app")
    shop.client.admin.command("createUser", "copier", pwd=PASSWORD, roles=["backup"])
    shop.admin("backup", shop.backup)
    shop.run("DROP ROLE app")
    shop.follow("copier")
    report = shop.admin("restore", "--at", "latest", shop.backup, "--replace", "--allow-older")
    assert "system_auth with --allow-older" in str(report["warnings"]) and shop.number() is None
    shop.admin("restore", shop.backup, "system_auth", "--allow-older")
    assert shop.number() == "4111"


def test_rounds_of_version_2_stay_readable(new_shop):
    """After the backup, `leaver` was dropped and `app` created."""
    shop = new_shop()
    report = shop.admin("restore", "--at", "latest", ROOT / "Tests/System/Documents/security/rounds-2")
    assert "leaver" not in report["roles"] and shop.number() == "4111"
