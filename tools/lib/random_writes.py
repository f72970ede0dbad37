# SPDX-License-Identifier: Apache-2.0
"""Random writes of every kind, and the events that a server's change stream gives for them."""

from __future__ import annotations

import datetime
import random
from typing import Any

from bson import Decimal128, Int64, Timestamp, json_util
from pymongo.errors import OperationFailure

Command = dict[str, Any]
# One command, or those of a transaction.
Step = dict[str, Any]

IDS = range(12)
# Each collection, and whether it shows images.
COLLECTIONS = {"shown": True, "plain": False}
SCALARS = ["n", "m", "s", "new", "doc.x", "doc.y", "doc.deep.z", "doc.0", "fresh.a.b", "list.0", "list.2", "list.7", "rows.1.k"]
CONTAINERS = ["doc", "doc.deep", "list", "rows", "rows.0", "rows.4.tags", "fresh"]
ARRAYS = ["list", "list", "rows.0.tags", "doc.list", "empty", "missing"]


class Writes:
    """Draws the steps of one seed."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)

    def pick(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def number(self) -> Any:
        small = self.random.randrange(4)
        return self.pick(small, small, small, Int64(small), small + 0.5, Decimal128(str(small)))

    def numbers(self) -> list[int]:
        return [self.random.randrange(5) for _ in range(self.random.randrange(6))]

    def text(self) -> str:
        return "".join(self.pick("a", "é", "z") for _ in range(self.pick(0, 3, 40, 200)))

    def value(self) -> Any:
        return self.pick(self.number(), self.number(), self.text(), None, self.numbers(), {"x": self.number(), "y": self.text()})

    def document(self) -> Command:
        rows = [{"k": k, "v": self.random.randrange(3), "tags": self.numbers()} for k in range(self.pick(1, 3, 4))]
        doc = {"x": self.number(), "y": self.text(), "deep": {"z": 1, "text": self.text()}, "0": 0, "a.b": self.number()}
        return {"n": self.number(), "m": 1, "s": self.text(), "doc": doc, "list": self.numbers(), "rows": rows, "empty": []}

    def push(self) -> Any:
        modifiers = [{}, {"$position": self.pick(0, 1, -1, 9)}, {"$slice": self.pick(-3, 2, 50)}, {"$sort": self.pick(1, -1)}]
        return self.pick(self.number(), {"$each": self.numbers()} | self.pick(*modifiers))

    def operator(self) -> tuple[str, str, Any]:
        scalar, array, any_path = self.pick(*SCALARS), self.pick(*ARRAYS), self.pick(*SCALARS, *CONTAINERS)
        named = ["s", "m", "new", "doc.x", "fresh.a"]
        chosen: tuple[str, str, Any] = self.pick(
            ("$set", scalar, self.value()),
            ("$set", "doc", self.document()["doc"]),
            ("$set", array, self.numbers()),
            ("$unset", any_path, 1),
            ("$setOnInsert", scalar, self.value()),
            (self.pick("$inc", "$mul"), self.pick("n", "m", "doc.x", "list.1", "rows.0.v", "fresh.count"), self.number()),
            (self.pick("$min", "$max"), scalar, self.number()),
            ("$bit", self.pick("m", "rows.0.v", "bits"), {self.pick("and", "or", "xor"): self.random.randrange(8)}),
            ("$rename", self.pick(*named), self.pick(*named)),
            ("$push", array, self.push()),
            ("$push", array, self.push()),
            ("$addToSet", array, self.pick(self.random.randrange(7), {"$each": self.numbers()})),
            ("$pop", array, self.pick(1, -1)),
            ("$pull", array, self.pick(self.random.randrange(5), {"$gt": 2})),
            ("$pullAll", array, self.numbers()),
            (self.pick("$set", "$inc", "$max"), self.pick("list.$[]", "rows.$[].v", "rows.$[].tags.$[]"), self.random.randrange(3)),
        )
        return chosen

    def stage(self) -> Command:
        chosen: Command = self.pick(
            {"$set": {self.pick("n", "s", "new", "doc.x", "doc.deep.z", "rows.v", "fresh.a"): {"$literal": self.value()}}},
            {"$unset": self.pick("m", "s", "doc.y", "doc.deep", "rows.tags", ["n", "list"])},
            {"$set": {"list": {"$slice": ["$list", self.pick(1, 3, -2)]}}},
            {"$set": {"rows": {"$slice": ["$rows", self.pick(1, 2)]}}},
            {"$set": {"list": {"$concatArrays": ["$list", self.numbers()]}}},
            {"$replaceWith": {"$mergeObjects": [{"_id": "$_id", self.pick("m", "empty", "new"): 0}, "$$ROOT"]}},
            {"$replaceWith": {"$literal": self.document()}},
            {"$replaceWith": {"$mergeObjects": [{"_id": "$_id"}, {"$literal": self.document()}]}},
        )
        return chosen

    def update(self) -> Command:
        """A statement on one document."""
        query: Command = {"_id": self.pick(*IDS)}
        kind = self.random.randrange(20)
        if kind < 2:
            return {"q": query, "u": self.document(), "upsert": True}
        if kind < 6:
            return {"q": query, "u": [self.stage() for _ in range(self.pick(1, 1, 2))]}
        if kind == 6:
            return {"q": query | {"rows.v": self.random.randrange(3)}, "u": {"$set": {self.pick("rows.$.v", "rows.$.w"): 2}}}
        if kind == 7:
            change = {self.pick("$set", "$max"): {"rows.$[r].v": self.random.randrange(3)}}
            return {"q": query, "u": change, "arrayFilters": [{"r.k": {"$gte": self.random.randrange(4)}}]}
        if kind == 8:
            return {"q": query, "u": {"$currentDate": {"at": self.pick(True, {"$type": "timestamp"})}}}
        operators: Command = {}
        for name, path, operand in (self.operator() for _ in range(self.pick(1, 1, 2, 3))):
            operators.setdefault(name, {})[path] = operand
        return {"q": query, "u": operators, "upsert": kind == 9}

    def command(self) -> Command:
        name, kind, count = self.pick(*COLLECTIONS), self.random.randrange(20), self.pick(1, 1, 1, 3, 8)
        if kind < 2:
            return {"insert": name, "documents": [{"_id": self.pick(*IDS)} | self.document() for _ in range(count)]}
        if kind == 2:
            return {"delete": name, "deletes": [{"q": {"_id": self.pick(*IDS)}, "limit": 1}]}
        if kind == 3:
            many = {"q": {"_id": {"$gte": self.pick(*IDS)}}, "u": {"$set": {"many": self.value()}}, "multi": True}
            return {"update": name, "updates": [many]}
        if kind == 4:
            statement = self.update()
            return {"findAndModify": name, "query": statement.pop("q"), "update": statement.pop("u")} | statement
        return {"update": name, "updates": [self.update() for _ in range(count)]}

    def steps(self, count: int) -> list[Step]:
        """Steps with at least `count` statements."""
        inserts = [{"insert": name, "documents": [{"_id": key} | self.document() for key in IDS]} for name in COLLECTIONS]
        steps: list[Step] = [{"commands": [insert], "transaction": False} for insert in inserts]
        while count > 0:
            is_transaction = self.random.randrange(6) == 0
            commands = [self.command() for _ in range(self.pick(1, 2, 4) if is_transaction else 1)]
            if is_transaction and self.random.randrange(3) == 0:
                commands.append({"insert": "shown", "documents": [{"_id": -1, "message": self.text()}]})
                commands.append({"delete": "shown", "deletes": [{"q": {"_id": -1}, "limit": 1}]})
            steps.append({"commands": commands, "transaction": is_transaction})
            count -= sum(len(command.get("updates") or command.get("documents") or [command]) for command in commands)
        return steps


def run(db: Any, step: Step, session: Any) -> None:
    """Random statements often fail, and then have no event."""
    try:
        if not step["transaction"]:
            db.command(step["commands"][0])
            return
        with session.start_transaction():
            for command in step["commands"]:
                db.command(command, session=session)
    except OperationFailure:
        pass


def without_times(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: without_times(each) for name, each in value.items()}
    return type(value).__name__ if isinstance(value, (datetime.datetime, Timestamp)) else value


def comparable(event: Command) -> dict[str, str]:
    """Each field of an event as text that keeps types and order, but no times, tokens and generated ids."""
    # MongoDB reports this for a pipeline that leaves `_id` out, though the document keeps it.
    if "_id" in (removed := event.get("updateDescription", {}).get("removedFields", [])):
        removed.remove("_id")
    # Neither server promises their order.
    removed.sort()
    # After a pipeline that moves fields, MongoDB's image has them in another order than its stored document.
    if event["operationType"] == "update" and event.get("fullDocument"):
        event["fullDocument"] = dict(sorted(event["fullDocument"].items()))
    generated = {"_id", "lsid", "txnNumber", "collectionUUID"}
    exact = json_util.CANONICAL_JSON_OPTIONS
    return {
        name: "present" if name in generated else json_util.dumps(without_times(value), json_options=exact)
        for name, value in event.items()
    }


def events_of(client: Any, steps: list[Step]) -> list[list[dict[str, str]]]:
    """Runs the steps in a new database, and only then reads the events of each, so that most images are of past versions."""
    db = client.random_writes
    client.drop_database(db)
    for name, has_images in (COLLECTIONS | {"marks": False}).items():
        db.create_collection(name, changeStreamPreAndPostImages={"enabled": has_images})
    with db.watch() as stream:
        start = stream.resume_token
    with client.start_session() as session:
        for step in steps:
            run(db, step, session)
            db.marks.insert_one({})
    options = {"full_document": "whenAvailable", "full_document_before_change": "whenAvailable", "show_expanded_events": True}
    found: list[list[dict[str, str]]] = []
    with db.watch(resume_after=start, **options) as stream:
        for step in steps:
            events = []
            while (event := stream.next())["ns"]["coll"] != "marks":
                events.append(event)
            # An update of many documents takes them in any order.
            if any(statement.get("multi") for command in step["commands"] for statement in command.get("updates", [])):
                events.sort(key=lambda event: (event["ns"]["coll"], event["documentKey"]["_id"]))
            found.append([comparable(event) for event in events])
    return found
