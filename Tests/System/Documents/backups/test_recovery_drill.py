# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of docs/backup.md under a bank's load. `tools/checks/recovery-drill` does so on three nodes, at full size."""

import collections
import json
import os
import random
import re
import shlex
import shutil
import threading
import time

from bson import Timestamp
from nodes import BINARY, ROOT, connect, wait_for
from pymongo.errors import PyMongoError
from recovery import PATIENT, admin, contents, following, kill_after, now, text_of

ACCOUNTS = int(os.environ.get("DRILL_ACCOUNTS", "50"))
NODES = int(os.environ.get("DRILL_NODES", "1"))


class Page:
    """The page's commands in their order, with this run's folder and times."""

    def __init__(self, folder):
        self.folder = folder
        self.commands = re.findall(r"^ *\$ tholos admin (.*)", (ROOT / "docs/backup.md").read_text(), re.MULTILINE)

    def next(self, second=0):
        command = re.sub(r"2026-\S+", text_of(second * 1_000_000), self.commands.pop(0))
        return shlex.split(command.replace("/backups", str(self.folder)))


class Load:
    """Transfers between accounts, each with an entry in the ledger, while its `with` block runs."""

    def __init__(self, client):
        self.client = client
        self.stopping = threading.Event()
        self.count = 0

    def __enter__(self):
        self.thread = threading.Thread(target=self.run)
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()

    def run(self):
        def transfer(session):
            payer, payee = random.sample(range(ACCOUNTS), 2)
            for key, amount in (payer, -7), (payee, 7):
                self.client.bank.accounts.update_one({"_id": key}, {"$inc": {"balance": amount}}, session=session)
            self.client.bank.ledger.insert_one({"payer": payer, "payee": payee}, session=session)

        while not self.stopping.wait(0.02):
            try:
                with self.client.start_session() as session:
                    session.with_transaction(transfer)
                self.count += 1
            except PyMongoError:
                # A transaction may fail beside a drop.
                continue

    def choose_second(self):
        """A whole second amid transfers, and the bank at its start."""
        start = self.count
        wait_for(lambda: self.count > start, "a transfer")
        second = int(time.time()) + 1
        wait_for(lambda: now(self.client.bank) > text_of(second * 1_000_000), "that second")
        past = {"level": "snapshot", "atClusterTime": Timestamp(second, 0)}
        bank = self.client.bank
        state = {
            name: list(bank.cursor_command("find", name, sort={"_id": 1}, readConcern=past)) for name in ("accounts", "ledger")
        }
        moved = collections.Counter(entry["payee"] for entry in state["ledger"])
        moved.subtract(entry["payer"] for entry in state["ledger"])
        assert [account["balance"] for account in state["accounts"]] == [100 + 7 * moved[key] for key in range(ACCOUNTS)]
        return second, state


def start_cluster(new_node, count):
    nodes = [new_node(num_tokens=4, num_shards=1, auto_repair="disabled", **PATIENT) for _ in range(count)]
    for node in nodes:
        node.settings["seeds"] = f"127.0.0.1:{nodes[0].storage_port}" if count > 1 else None
        node.start()
    wait_for(lambda: count == 1 or all(node.admin("status").count("\nUN ") == count for node in nodes), "all nodes")
    return nodes


def test_the_drill_of_the_manual(new_node, tmp_path):
    page, folder = Page(tmp_path / "backups"), tmp_path / "backups/march"
    nodes = start_cluster(new_node, NODES)
    with connect(nodes) as client:
        client.bank.accounts.insert_many(({"_id": key, "balance": 100} for key in range(ACCOUNTS)), ordered=False)
        client.bank.create_collection("ledger")
        follow = page.next()
        command = [BINARY, "admin", "--port", nodes[0].admin_port, *follow]
        with Load(client) as load:
            kill_after(nodes[0], "backuprows", *follow)
            with following(command, folder) as wait_until_saved:
                wait_until_saved(now(client.bank))
            second, expected = load.choose_second()
            client.bank.accounts.delete_many({})
            changes = admin(nodes[1 % NODES], *page.next(second))["changes"]
            assert sum(line["deletes"] for line in changes) == ACCOUNTS
            admin(nodes[1 % NODES], *page.next(second))
            assert list(client.bank.old_accounts.find().sort("_id")) == expected["accounts"]
            client.bank.old_accounts.drop()
        with following(command, folder) as wait_until_saved:
            assert admin(nodes[-1], *page.next(second))["changes"][0]["inserts"] == ACCOUNTS
            replace = page.next(second)
            kill_after(nodes[-1], "restorerows", *replace)
            admin(nodes[1 % NODES], *replace)
            assert contents(client.bank) == expected

            with Load(client) as load:
                second, expected = load.choose_second()
                client.bank.accounts.drop()
            ledger = contents(client.bank)["ledger"]
            admin(nodes[-1], *page.next(second))
            assert contents(client.bank) == expected | {"ledger": ledger}
            client.drop_database("bank")
            admin(nodes[-1], "restore", "--at", text_of(second * 1_000_000), "bank", "--replace")
            assert contents(client.bank) == expected
            wait_until_saved(now(client.bank))

            with Load(client) as load:
                second, expected = load.choose_second()
                wait_until_saved(text_of(second * 1_000_000))
            for node in nodes:
                node.kill()
                shutil.rmtree(node.data)

    (listed,) = admin(None, *page.next())["backups"]
    assert listed["latest"][:19] >= text_of(second * 1_000_000)[:19], json.dumps(listed)
    nodes = start_cluster(new_node, NODES)
    restore = page.next(second)
    kill_after(nodes[0], "restorerows", *restore)
    admin(nodes[-1], *restore)
    with connect(nodes) as client:
        assert contents(client.bank) == expected
    assert page.commands == []
