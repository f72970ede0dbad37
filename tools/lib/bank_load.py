# SPDX-License-Identifier: Apache-2.0
"""Transfers in transactions, audits of their total, and a change stream that follows them."""

import random
import threading
from collections.abc import Callable
from typing import Any

import pymongo
from pymongo.errors import PyMongoError

ACCOUNTS = 20
BALANCE = 100


class Bank:
    """Every snapshot has the same total, and the stream has each committed transfer once, whole and in order."""

    def __init__(self, hosts: list[str], threads: int, pause: float, **options: Any) -> None:
        """All nodes must be up: the first stream of a database needs them. `options` go to pymongo."""
        self.client: Any = pymongo.MongoClient(hosts, socketTimeoutMS=15_000, serverSelectionTimeoutMS=15_000, **options)
        self.accounts: Any = self.client.bank.accounts
        self.pause = pause
        self.faults: list[str] = []
        self.acknowledged: list[str] = []
        self.audits = 0
        self.stopping = threading.Event()
        self.replay = {key: {"_id": key, "balance": BALANCE, "version": 0} for key in range(ACCOUNTS)}
        # The transfer of each event.
        self.marks: list[str] = []
        self.accounts.create_index("balance")
        self.accounts.insert_many(self.replay.values())
        with self.accounts.watch() as stream:
            self.token = stream.resume_token
        jobs = [self.transfer] * threads + [self.audit, self.follow]
        self.threads = [threading.Thread(target=self.repeat, args=(job,), daemon=True) for job in jobs]
        for thread in self.threads:
            thread.start()

    def repeat(self, job: Callable[[], object]) -> None:
        while not self.stopping.wait(self.pause):
            try:
                job()
            except PyMongoError:
                # Any request may fail while nodes do.
                self.stopping.wait(0.2)
            except Exception as error:
                self.faults.append(f"{job.__name__} stopped: {error!r}")
                raise

    def transfer(self) -> None:
        mark, amount = f"{random.getrandbits(64):x}", random.randint(1, 10)
        keys = random.sample(range(ACCOUNTS), 2)

        def move(session: Any) -> None:
            for key, change in zip(keys, (-amount, amount), strict=True):
                # The balance is computed here, so that a lost update changes the total.
                balance = self.accounts.find_one(key, session=session)["balance"] + change
                update = {"$set": {"balance": balance, "mark": mark}, "$inc": {"version": 1}}
                self.accounts.update_one({"_id": key}, update, session=session)

        with self.client.start_session() as session:
            session.with_transaction(move)
        self.acknowledged.append(mark)

    def audit(self) -> None:
        with self.client.start_session(snapshot=True) as session:
            plans = {
                "key": [self.accounts.find_one(key, session=session) for key in range(ACCOUNTS)],
                "index": list(self.accounts.find({}, hint="balance_1", batch_size=5, session=session)),
                "scan": list(self.accounts.find({}, batch_size=5, session=session)),
            }
        for plan, found in plans.items():
            total = sum(account["balance"] for account in found)
            if (len(found), total) != (ACCOUNTS, ACCOUNTS * BALANCE):
                self.faults.append(f"a snapshot by {plan} has {len(found)} accounts and a total of {total}")
        self.audits += 1

    def follow(self) -> int:
        """Resumes the stream on any node, reads up to its present end, and returns the number of events."""
        before = len(self.marks)
        with self.accounts.watch(resume_after=self.token, max_await_time_ms=500) as stream:
            while len(self.marks) < before + 1000 and (event := stream.try_next()):
                account = self.replay[event["documentKey"]["_id"]]
                fields = event["updateDescription"]["updatedFields"]
                if fields["version"] != account["version"] + 1:
                    self.faults.append(f"the stream has {fields} after {account}")
                account.update(fields)
                self.marks.append(fields["mark"])
                self.token = stream.resume_token
        return len(self.marks) - before

    def check(self) -> list[str]:
        """Stops the load, and returns all violations. The cluster must be healthy."""
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        self.audit()
        while self.follow():
            pass
        transfers = self.marks[::2]
        if transfers != self.marks[1::2] or len(set(transfers)) < len(transfers):
            self.faults.append("the stream has a transfer in part, apart, or twice")
        if lost := set(self.acknowledged) - set(transfers):
            self.faults.append(f"{len(lost)} acknowledged transfers are not in the stream")
        if {account["_id"]: account for account in self.accounts.find()} != self.replay:
            self.faults.append("the replay of the stream differs from the accounts")
        if not self.acknowledged:
            self.faults.append("no transfer was committed")
        self.client.close()
        return self.faults
