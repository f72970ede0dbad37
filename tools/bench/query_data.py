# SPDX-License-Identifier: Apache-2.0
"""The collections of compare-queries, with the indexes that their applications declare.

A document depends only on its number and the size. Fields that a shape sorts by have no ties.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

from bson import ObjectId
from pymongo import IndexModel

Document = dict[str, Any]
CASELESS = {"locale": "en", "strength": 2}
CATEGORIES = 20
JOB_KINDS = 10
TEXT = "A few sentences stand in for what a user wrote. " * 4

INDEXES = {
    # NodeBB keeps its hashes, sets and sorted sets in one collection.
    "objects": [
        IndexModel([("_key", 1), ("score", -1)]),
        IndexModel([("_key", 1), ("value", -1)], unique=True, sparse=True),
        IndexModel("expireAt", expireAfterSeconds=0),
    ],
    # Agenda's own index, and one for the jobs that it keeps unique.
    "jobs": [
        IndexModel([("name", 1), ("nextRunAt", 1), ("priority", -1), ("lockedAt", 1), ("disabled", 1)]),
        IndexModel("data.key"),
    ],
    # Mongoose, Prisma and Django make one index for each field that is marked, in the order of the model.
    "posts": [
        *(IndexModel(field) for field in ["deleted", "status", "author", "title", "tags", "createdAt", "updatedAt"]),
        IndexModel("slug", unique=True),
        IndexModel([("category", 1), ("createdAt", -1)]),
    ],
    "users": [
        *(IndexModel(field) for field in ["active", "country", "name"]),
        IndexModel("email", unique=True),
        IndexModel("name", name="caseless_name", collation=CASELESS),
        IndexModel("resetToken", sparse=True),
    ],
    "comments": [IndexModel("author"), IndexModel([("post", 1), ("createdAt", -1)])],
    "products": [IndexModel("tags")],
}


def moment(seconds: int) -> datetime:
    return datetime(2024, 1, 1) + timedelta(seconds=seconds)


def identifier(number: int) -> ObjectId:
    """Ascends with the number, as a driver's do with time."""
    return ObjectId(f"{1_700_000_000 + number:08x}{number:016x}")


def scattered(number: int, count: int) -> int:
    """A number below `count`. Those of the first `count` numbers all differ."""
    return (number * 2_654_435_761 + 13) % count


def score(number: int) -> float:
    return 1.7e12 + 1000 * number


def slug(number: int) -> str:
    return f"notes.{number // 10}/part-{number % 10}"


class Data:
    """`size` documents in each of objects, jobs and posts, and fewer comments (1/3), users (1/10) and products (1/15)."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.user_count = size // 10
        self.forum_post_count = size // 5
        self.forum_user_count = size // 20

    def objects(self) -> Iterator[Document]:
        for n in range(self.forum_post_count):
            topic, user = n // 20, scattered(n, self.forum_user_count)
            yield {"_key": f"post:{n}", "pid": n, "tid": topic, "uid": user, "content": TEXT, "timestamp": score(n)}
            for key in ["posts:pid", f"tid:{topic}:posts", f"cid:{topic % CATEGORIES}:pids"]:
                yield {"_key": key, "value": str(n), "score": score(n)}
        for n in range(self.forum_user_count):
            yield {"_key": f"user:{n}", "uid": n, "username": f"user{n}", "postcount": 4, "joindate": score(n)}
            yield {"_key": "username:sorted", "value": f"user{n}:{n}", "score": 0.0}
            yield {"_key": "users:reputation", "value": str(n), "score": float(n % 500)}
            yield {"_key": f"tag:{n % 5}:pids", "value": str(n * 4), "score": score(n * 4)}

    def jobs(self) -> Iterator[Document]:
        """Of each kind, 80 % have finished, 10 % are due before `moment(size)` and 10 % after it. A few are locked."""
        for n in range(self.size):
            job: Document = {"name": f"kind{n % JOB_KINDS}", "type": "normal", "priority": n % 3 * 10, "lockedAt": None}
            job["data"] = {"key": f"key{n}", "to": f"user{n % self.user_count}@example.org"}
            if n < self.size * 0.8:
                job |= {"nextRunAt": None, "lastRunAt": moment(n), "lastFinishedAt": moment(n + 1)}
                job |= {"failedAt": moment(n + 1), "failCount": 1} if n % 97 == 0 else {}
            else:
                job["nextRunAt"] = moment(n + self.size // 10)
                job |= {"lockedAt": moment(self.size)} if n % 101 == 0 else {"disabled": True} if n % 103 == 0 else {}
            yield job

    def posts(self) -> Iterator[Document]:
        for n in range(self.size):
            yield {
                "title": f"Title {scattered(n, self.size)}",
                "slug": slug(n),
                "deleted": n % 50 == 49,
                "status": "review" if n % 1000 == 7 else "draft" if n % 11 == 0 else "published",
                "author": identifier(scattered(n, self.user_count)),
                "category": n % CATEGORIES,
                "tags": [f"common{n % 7}", f"rare{n % (self.size // 30)}"],
                "views": scattered(n, self.size),
                "createdAt": moment(n),
                "updatedAt": moment(self.size + scattered(n, self.size)),
                "body": TEXT,
            }

    def users(self) -> Iterator[Document]:
        for n in range(self.user_count):
            user = {"name": f"User{n}", "email": f"user{n}@example.org", "active": n % 20 != 0, "country": f"country{n % 50}"}
            yield user | ({"resetToken": f"token{n}"} if n % 100 == 0 else {})

    def comments(self) -> Iterator[Document]:
        """Ten for each of the newest posts."""
        for n in range(self.size // 3):
            post, author = self.size - 1 - n // 10, scattered(n, self.user_count)
            yield {"post": identifier(post), "author": identifier(author), "createdAt": moment(self.size + n), "text": TEXT[:48]}

    def products(self) -> Iterator[Document]:
        """Each has six of 1,000 tags."""
        for n in range(self.size // 15):
            yield {"name": f"Product {n}", "tags": [f"tag{scattered(6 * n + k, 1000):03}" for k in range(6)]}

    def documents(self, collection: str) -> Iterator[Document]:
        for number, document in enumerate(getattr(self, collection)()):
            yield {"_id": identifier(number)} | document
