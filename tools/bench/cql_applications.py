# SPDX-License-Identifier: Apache-2.0
"""The workloads of compare-cql-applications. Each loads a table, and knows the right answer to each of its requests."""

import functools
import random
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from applications import expect

# So many requests of one kind run at once.
CONCURRENCY = 16
TEXT = "a line of a message " * 10


class Request(NamedTuple):
    statement: str
    values: Sequence[object] = ()
    rows: Sequence[tuple[object, ...]] = ()


class Workload:
    """A table of about `size` rows, which statements call `$table`. Making a request updates the expected state."""

    definition: str
    conditional_operations: tuple[str, ...] = ()

    def __init__(self, session: Any, table: str, size: int) -> None:
        self.session = session
        self.size = size
        self.chance = random.Random(size)
        self.prepare = functools.cache(lambda statement: session.prepare(statement.replace("$table", table)))
        session.execute(f"CREATE TABLE {table} {self.definition}")
        self.load()

    def run(self, requests: Iterable[Request]) -> None:
        """Sends the requests at once, and checks their rows."""
        started = [(each, self.session.execute_async(self.prepare(each.statement), each.values)) for each in requests]
        for request, future in started:
            expect(request.statement, list(future.result()), list(request.rows))

    def write_all(self, statement: str, values: Sequence[object], keys: range) -> None:
        """Runs a statement that ends with `IN ?` for all keys."""
        for start in range(0, len(keys), 1000):
            self.run([Request(statement, [*values, list(keys[start : start + 1000])])])

    def load(self) -> None:
        raise NotImplementedError

    def operations(self) -> list[Callable[[], Request]]:
        raise NotImplementedError

    def final_check(self) -> Iterable[Request]:
        raise NotImplementedError


class Queue(Workload):
    """One partition of waiting jobs, behind as many deleted ones."""

    definition = "(queue int, id int, body text, PRIMARY KEY (queue, id))"

    def load(self) -> None:
        self.head = self.size
        self.end = 2 * self.size
        self.write_all("UPDATE $table SET body = ? WHERE queue = 0 AND id IN ?", [TEXT], range(self.end))
        self.write_all("DELETE FROM $table WHERE queue = 0 AND id IN ?", [], range(self.head))

    def operations(self) -> list[Callable[[], Request]]:
        return [self.enqueue, self.read_head, self.dequeue]

    def enqueue(self) -> Request:
        self.end += 1
        return Request("INSERT INTO $table (queue, id, body) VALUES (0, ?, ?)", [self.end - 1, TEXT])

    def read_head(self) -> Request:
        return Request("SELECT id, body FROM $table WHERE queue = 0 LIMIT 1", rows=[(self.head, TEXT)])

    def dequeue(self) -> Request:
        self.head += 1
        return Request("DELETE FROM $table WHERE queue = 0 AND id = ?", [self.head - 1])

    def final_check(self) -> Iterable[Request]:
        yield Request("SELECT count(*), min(id), max(id) FROM $table", rows=[(self.end - self.head, self.head, self.end - 1)])


class TimeSeries(Workload):
    """The readings of ten sensors, with a TTL. As many older ones have expired."""

    definition = """(sensor int, at int, value int, PRIMARY KEY (sensor, at)) WITH CLUSTERING ORDER BY (at DESC)
        AND default_time_to_live = 86400 AND compaction = {'class': 'TimeWindowCompactionStrategy'}"""
    SENSORS = range(1, 11)

    def load(self) -> None:
        self.counts = dict.fromkeys(self.SENSORS, self.size // len(self.SENSORS))
        write = "UPDATE $table USING TTL ? SET value = ? WHERE sensor = ? AND at IN ?"
        for sensor, count in self.counts.items():
            self.write_all(write, [1, sensor, sensor], range(-count, 0))
            self.write_all(write, [86400, sensor, sensor], range(count))

    def operations(self) -> list[Callable[[], Request]]:
        return [self.append, self.read_latest, self.sum_window]

    def append(self) -> Request:
        sensor = self.chance.choice(self.SENSORS)
        self.counts[sensor] += 1
        return Request("INSERT INTO $table (sensor, at, value) VALUES (?, ?, ?)", [sensor, self.counts[sensor] - 1, sensor])

    def read_latest(self) -> Request:
        sensor = self.chance.choice(self.SENSORS)
        rows = [(self.counts[sensor] - age, sensor) for age in range(1, 21)]
        return Request("SELECT at, value FROM $table WHERE sensor = ? LIMIT 20", [sensor], rows)

    def sum_window(self) -> Request:
        sensor = self.chance.choice(self.SENSORS)
        start = self.chance.randint(0, self.counts[sensor] - 50)
        statement = "SELECT min(at), sum(value) FROM $table WHERE sensor = ? AND at >= ? AND at < ?"
        return Request(statement, [sensor, start, start + 50], [(start, 50 * sensor)])

    def final_check(self) -> Iterable[Request]:
        statement = "SELECT sensor, count(*) FROM $table WHERE sensor IN ? GROUP BY sensor"
        yield Request(statement, [list(self.SENSORS)], list(self.counts.items()))


class Inboxes(Workload):
    """Many inboxes of five messages, and a huge one in which every other message is deleted."""

    definition = "(owner int, id int, subject text, body text, PRIMARY KEY (owner, id))"

    def load(self) -> None:
        self.owners = range(1, self.size // 50)
        self.delivered = 0
        write = "UPDATE $table SET subject = 'hello', body = ? WHERE "
        self.write_all(write + "id IN (1, 2, 3, 4, 5) AND owner IN ?", [TEXT], self.owners)
        self.write_all(write + "owner = 0 AND id IN ?", [TEXT], range(self.size))
        self.write_all("DELETE FROM $table WHERE owner = 0 AND id IN ?", [], range(1, self.size, 2))

    def operations(self) -> list[Callable[[], Request]]:
        return [self.deliver, self.page_huge, self.count_small]

    def deliver(self) -> Request:
        self.delivered += 1
        return Request("INSERT INTO $table (owner, id, subject, body) VALUES (0, ?, 'new', ?)", [self.size + self.delivered, TEXT])

    def page_huge(self) -> Request:
        last = self.chance.randrange(40, self.size, 2)
        rows = [(last - 2 * age, "hello") for age in range(20)]
        return Request("SELECT id, subject FROM $table WHERE owner = 0 AND id <= ? ORDER BY id DESC LIMIT 20", [last], rows)

    def count_small(self) -> Request:
        return Request("SELECT count(*) FROM $table WHERE owner = ?", [self.chance.choice(self.owners)], [(5,)])

    def final_check(self) -> Iterable[Request]:
        yield Request("SELECT count(*) FROM $table", rows=[((self.size + 1) // 2 + self.delivered + 5 * len(self.owners),)])


class Workflows(Workload):
    """Each partition has a lease (row 0), a workflow with a large map (row 1), and tasks behind deleted ones."""

    definition = "(shard int, id int, version int, state text, activities map<int, text>, PRIMARY KEY (shard, id))"
    conditional_operations = ("advance",)
    ADVANCE = """BEGIN BATCH
        UPDATE $table SET version = 0 WHERE shard = ? AND id = 0 IF version = 0;
        UPDATE $table SET version = ?, activities[0] = ? WHERE shard = ? AND id = 1 IF version = ?;
        INSERT INTO $table (shard, id, state) VALUES (?, ?, 'task');
        APPLY BATCH"""

    def load(self) -> None:
        self.versions = [0] * CONCURRENCY
        self.activities = dict.fromkeys(range(self.size // 50), TEXT)
        for shard in range(CONCURRENCY):
            self.write_all("UPDATE $table SET version = 0, state = 'running' WHERE shard = ? AND id IN ?", [shard], range(2))
            self.run([Request("UPDATE $table SET activities = ? WHERE shard = ? AND id = 1", [self.activities, shard])])
            self.write_all("DELETE FROM $table WHERE shard = ? AND id IN ?", [shard], range(2, self.size // CONCURRENCY))

    def operations(self) -> list[Callable[[], Request]]:
        return [self.advance, self.read_task]

    def advance(self) -> Request:
        # The partitions take turns, so concurrent batches do not contend.
        shard = sum(self.versions) % CONCURRENCY
        self.versions[shard] += 1
        version = self.versions[shard]
        return Request(self.ADVANCE, [shard, version, str(version), shard, version - 1, shard, self.size + version], [(True,)])

    def read_task(self) -> Request:
        statement = "SELECT id, state FROM $table WHERE shard = ? AND id > 1 LIMIT 1"
        return Request(statement, [self.chance.randrange(CONCURRENCY)], [(self.size + 1, "task")])

    def final_check(self) -> Iterable[Request]:
        for shard, version in enumerate(self.versions):
            row = (version, self.activities | {0: str(version)})
            yield Request("SELECT version, activities FROM $table WHERE shard = ? AND id = 1", [shard], [row])
            yield Request("SELECT count(*) FROM $table WHERE shard = ? AND id > 1", [shard], [(version,)])


WORKLOADS: dict[str, type[Workload]] = {"queue": Queue, "series": TimeSeries, "inboxes": Inboxes, "workflows": Workflows}
