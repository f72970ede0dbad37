# SPDX-License-Identifier: Apache-2.0
"""The query shapes of compare-queries. Each makes a command from a number, which chooses its values.

No shape that writes reads what another one writes, so its first results do not depend on the others.
"""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from query_data import CASELESS, CATEGORIES, JOB_KINDS, Data, Document, identifier, moment, scattered, score, slug

Make = Callable[[int], Document]
NEWEST = {"createdAt": -1}
COUNTED = {"$group": {"_id": 1, "n": {"$sum": 1}}}
COLUMNS = {"$project": {"_id": 1, "title": 1, "slug": 1, "status": 1, "author": 1, "createdAt": 1}}


class Shape(NamedTuple):
    make: Make
    # Whether the server may choose the documents, so that only their number is compared.
    is_free: bool = False
    # How many connections send it at once.
    workers: int = 1
    # The lowest ratio that passes on one node.
    floor: float = 0.5


Shapes = dict[str, Make | Shape]


def find(collection: str, query: Document, **options: Any) -> Document:
    return {"find": collection, "filter": query, **options}


def first(collection: str, query: Document, **options: Any) -> Document:
    return find(collection, query, limit=1, singleBatch=True, **options)


def aggregate(collection: str, *stages: Document) -> Document:
    return {"aggregate": collection, "pipeline": list(stages), "cursor": {}}


def count(collection: str, query: Document) -> Document:
    """What a driver sends for `countDocuments`."""
    return aggregate(collection, {"$match": query}, COUNTED)


def update(collection: str, changes: list[tuple[Document, Document]], **options: bool) -> Document:
    return {"update": collection, "updates": [{"q": query, "u": change, **options} for query, change in changes]}


def modify(collection: str, query: Document, **options: Any) -> Document:
    return {"findAndModify": collection, "query": query, **options}


def join(collection: str, local: str, foreign: str, output: str, **options: Any) -> Document:
    return {"$lookup": {"from": collection, "localField": local, "foreignField": foreign, "as": output, **options}}


def join_by_expression(collection: str, local: str, foreign: str, output: str, *stages: Document) -> Document:
    equal = {"$match": {"$expr": {"$and": [{"$eq": ["$" + foreign, "$$key"]}]}}}
    return {"$lookup": {"from": collection, "let": {"key": "$" + local}, "pipeline": [equal, *stages], "as": output}}


def page(order: Document, size: int = 20) -> list[Document]:
    return [{"$sort": order}, {"$limit": size}]


def nodebb(data: Data) -> Shapes:
    def pid(n: int) -> int:
        return scattered(n, data.forum_post_count - 100)

    def category(n: int) -> str:
        return f"cid:{n % CATEGORIES}:pids"

    def members(query: Document, direction: int = -1, **options: Any) -> Document:
        return find("objects", query, projection={"_id": 0, "_key": 0}, sort={"score": direction}, **options)

    def rank(n: int) -> Document:
        own = {"_key": "users:reputation", "score": float(min(data.forum_user_count, 500) - 20 + n % 10)}
        return count("objects", {"$or": [own | {"score": {"$gt": own["score"]}}, own | {"value": {"$gt": str(n)}}]})

    def by_prefix(n: int) -> Document:
        query = {"_key": "username:sorted", "value": {"$gte": f"user{n + 10}", "$lt": f"user{n + 11}"}}
        return find("objects", query, projection={"_id": 0, "value": 1}, sort={"value": 1}, limit=20)

    def combined(keys: list[str], *stages: Document) -> Document:
        grouped = {"$group": {"_id": {"value": "$value"}, "total": {"$sum": "$score"}, "n": {"$sum": 1}}}
        shown = {"$project": {"_id": 0, "value": "$_id.value"}}
        return aggregate("objects", {"$match": {"_key": {"$in": keys}}}, grouped, *stages, *page({"total": -1}), shown)

    values, topics = {"_id": 0, "value": 1}, data.forum_post_count // 20
    return {
        "object": lambda n: first("objects", {"_key": f"post:{pid(n)}"}, projection={"_id": 0}),
        "objects": lambda n: find("objects", {"_key": {"$in": [f"post:{pid(n) + k}" for k in range(20)]}}, projection={"_id": 0}),
        "topic_page": lambda n: members({"_key": f"tid:{scattered(n, topics)}:posts"}, 1, limit=20),
        "recent": lambda n: members({"_key": "posts:pid"}, limit=20),
        "deep_page": lambda n: members({"_key": "posts:pid"}, skip=data.forum_post_count // 10 + n, limit=20),
        "recent_of_sets": lambda n: members({"_key": {"$in": [category(n + k) for k in range(10)]}}, limit=20),
        "range_by_score": lambda n: members({"_key": "posts:pid", "score": {"$gte": score(pid(n)), "$lte": score(pid(n) + 50)}}),
        "range_by_prefix": by_prefix,
        "score": lambda n: first("objects", {"_key": "posts:pid", "value": str(pid(n))}, projection={"_id": 0, "score": 1}),
        "are_members": lambda n: find(
            "objects", {"_key": "posts:pid", "value": {"$in": [str(pid(n) + k) for k in range(50)]}}, projection=values
        ),
        "member_of_sets": lambda n: find(
            "objects", {"_key": {"$in": [category(k) for k in range(CATEGORIES)]}, "value": str(pid(n))}, projection={"_id": 0}
        ),
        "all_members": lambda n: find("objects", {"_key": category(n)}, projection=values),
        "cardinality": lambda n: count("objects", {"_key": category(n)}),
        "count_by_score": lambda n: count("objects", {"_key": "posts:pid", "score": {"$gte": score(data.size // 6 + n)}}),
        "rank": rank,
        "union": lambda n: combined([f"tid:{scattered(n + k, topics)}:posts" for k in range(10)]),
        "intersection": lambda n: combined([category(n), f"tag:{n % 5}:pids"], {"$match": {"n": 2}}),
        "scan_keys": lambda n: {"distinct": "objects", "key": "_key", "query": {"_key": {"$regex": f"^tid:{n + 1}:"}}},
        "increment": lambda n: modify(
            "objects", {"_key": f"user:{n % data.forum_user_count}"}, update={"$inc": {"postcount": 1}}, new=True, upsert=True
        ),
        "add_members": lambda n: update(
            "objects",
            [({"_key": f"uid:{n}:read", "value": str(k)}, {"$set": {"score": score(k)}}) for k in range(100)],
            upsert=True,
        ),
    }


def agenda(data: Data) -> Shapes:
    now, order = moment(data.size), {"nextRunAt": 1, "priority": -1}

    def runnable(kind: int) -> Document:
        free = [{"lockedAt": {"$eq": None}, "nextRunAt": {"$lte": now}}, {"lockedAt": {"$lte": moment(data.size - 600)}}]
        return {"$and": [{"name": f"kind{kind}", "disabled": {"$ne": True}}, {"$or": free}]}

    def due(kind: int) -> Document:
        return {"name": f"kind{kind}", "nextRunAt": {"$lte": now}, "lockedAt": None}

    def finished(n: int, kind: int) -> int:
        return scattered(n, data.size // 20) * JOB_KINDS + kind

    lock = {"update": {"$set": {"lockedAt": now}}, "sort": order, "new": True}
    return {
        "next_job": lambda n: first("jobs", runnable(n % JOB_KINDS), sort=order),
        "queue_size": lambda n: count("jobs", due(n % JOB_KINDS)),
        "running": lambda n: find("jobs", {"name": f"kind{n % JOB_KINDS}", "lockedAt": {"$ne": None}}),
        "upcoming": lambda n: find(
            "jobs", {"name": {"$in": ["kind1", "kind2", "kind3"]}, "nextRunAt": {"$gt": now}}, sort={"nextRunAt": 1}, limit=20
        ),
        "names": lambda n: {"distinct": "jobs", "key": "name"},
        "by_data": lambda n: find("jobs", {"name": "kind0", "data.key": f"key{finished(n, 0)}"}),
        "failures": lambda n: aggregate(
            "jobs", {"$match": {"failedAt": {"$exists": True}}}, {"$group": {"_id": "$name", "n": {"$sum": "$failCount"}}}
        ),
        "lock_next": lambda n: modify("jobs", runnable(n % 2), **lock),
        "lock_next_workers": Shape(lambda n: modify("jobs", due(2), **lock), workers=8),
        "take_next": lambda n: modify("jobs", due(3), sort=order, remove=True),
        "save_unique": lambda n: modify(
            "jobs", {"name": "kind4", "data.key": f"key{finished(n, 4)}"}, update={"$set": {"priority": n}}, upsert=True, new=True
        ),
        "cancel": lambda n: {
            "delete": "jobs",
            "deletes": [{"q": {"name": "kind5", "data.key": f"key{finished(n, 5)}"}, "limit": 0}],
        },
    }


def mongoose(data: Data) -> Shapes:
    def post(n: int) -> int:
        return scattered(n, data.size - 100)

    def user(n: int) -> int:
        return scattered(n, data.user_count - 100)

    def changed(n: int) -> Document:
        return {"$gte": moment(data.size + post(n)), "$lt": moment(data.size + post(n) + 10)}

    def after(n: int) -> Document:
        at = moment(post(n))
        return {"$or": [{"createdAt": {"$lt": at}}, {"createdAt": at, "_id": {"$lt": identifier(post(n))}}]}

    def either(n: int) -> Document:
        return {"$or": [{"slug": slug(post(n))}, {"title": f"Title {post(n)}"}]}

    def upserts(n: int) -> Document:
        # Half of the addresses exist.
        names = [f"new{n}.{k}" if k % 2 else f"user{scattered(500 * n + k // 2, data.user_count)}" for k in range(1000)]
        return update("users", [({"email": f"{name}@example.org"}, {"$set": {"synced": n}}) for name in names], upsert=True)

    live, author = {"deleted": False}, join("users", "author", "_id", "by")
    latest = {"$group": {"_id": "$category", "title": {"$first": "$title"}}}
    by_category = {"$group": {"_id": "$category", "views": {"$sum": "$views"}}}
    return {
        "by_id": lambda n: first("posts", {"_id": identifier(post(n))}),
        "flag_and_name": lambda n: find("posts", live | {"title": f"Title {post(n)}"}),
        "newest_with_flag": lambda n: find("posts", live, sort=NEWEST, limit=10),
        "newest_of_status": lambda n: find("posts", {"status": ["published", "review"][n % 2]}, sort=NEWEST, limit=10),
        "newest_of_author": lambda n: find("posts", live | {"author": identifier(user(n))}, sort=NEWEST, limit=10),
        "newest_of_tag": lambda n: find("posts", {"tags": f"common{n % 7}", "deleted": {"$ne": True}}, sort=NEWEST, limit=10),
        "feed": lambda n: find("posts", {"author": {"$in": [identifier(user(n) + k) for k in range(30)]}}, sort=NEWEST, limit=20),
        "in_with_sort": lambda n: find("posts", {"category": {"$in": [n % 10, 12, 15, 18]}}, sort=NEWEST, limit=20),
        "narrow_range": lambda n: find("posts", live | {"updatedAt": changed(n)}),
        "range_sorted_by_id": lambda n: find("posts", {"updatedAt": changed(n)}, sort={"_id": 1}, limit=20),
        "resume_by_id": lambda n: find("posts", live | {"_id": {"$gt": identifier(post(n))}}, sort={"_id": 1}, limit=50),
        "page_after": lambda n: find("posts", after(n), sort=NEWEST, limit=20),
        "deep_skip": lambda n: find("posts", {}, sort=NEWEST, skip=data.size // 30 + n, limit=20),
        "or_of_two": lambda n: find("posts", either(n)),
        "or_with_flag": lambda n: find("posts", live | either(n)),
        "id_or_slug": lambda n: find("posts", {"$or": [{"_id": identifier(post(n))}, {"slug": slug(n)}]}),
        "or_sorted": lambda n: find("posts", {"$or": [{"category": n % 10}, {"status": "review"}]}, sort=NEWEST, limit=20),
        "range_of_tags": Shape(lambda n: find("products", {"tags": {"$gte": f"tag{300 + n}"}}, hint="tags_1"), floor=0.7),
        "count_range_of_tags": Shape(lambda n: count("products", {"tags": {"$gte": f"tag{300 + n}"}}), floor=0.7),
        "all_tags": lambda n: find("posts", {"tags": {"$all": [f"common{n % 7}", f"rare{n}"]}}),
        "prefix": lambda n: find("posts", {"slug": {"$regex": "^" + re.escape(f"notes.{post(n) // 10}/")}}),
        "quoted_prefix": lambda n: find("posts", {"slug": {"$regex": f"^\\Qnotes.{post(n) // 10}/\\E"}}),
        "search": lambda n: find("users", {"name": {"$regex": f"ser{user(n)}$", "$options": "i"}}),
        "caseless_login": lambda n: first("users", {"name": f"USER{user(n)}"}, collation=CASELESS),
        "reset_token": lambda n: find("users", {"resetToken": f"token{n % 10 * 100}", "active": False}),
        "populate": lambda n: find("users", {"_id": {"$in": [identifier(user(n + k)) for k in range(20)]}}),
        "populate_many": lambda n: find("comments", {"post": {"$in": [identifier(data.size - 1 - n - k) for k in range(20)]}}),
        "exists": Shape(lambda n: first("posts", live | {"category": n % 9}, projection={"_id": 1}), is_free=True),
        "count_by_index": lambda n: count("posts", {"status": "draft"}),
        "count_two_fields": lambda n: count("posts", live | {"category": n % 9}),
        "estimated_count": lambda n: {"count": "posts"},
        "distinct": lambda n: {"distinct": "posts", "key": "category"},
        "distinct_filtered": lambda n: {"distinct": "posts", "key": "tags", "query": {"author": identifier(user(n))}},
        "first_of_each": lambda n: aggregate("posts", {"$sort": {"category": 1} | NEWEST}, latest),
        "match_on_group_key": lambda n: aggregate("posts", by_category, {"$match": {"_id": n % CATEGORIES}}),
        "match_on_renamed": lambda n: aggregate("posts", {"$project": {"by": "$author"}}, {"$match": {"by": identifier(user(n))}}),
        "lookup_then_page": lambda n: aggregate("posts", author, *page(NEWEST, 10)),
        "page_then_lookup": lambda n: aggregate("posts", {"$match": live}, *page(NEWEST), author, {"$unwind": "$by"}),
        "latest_comments": lambda n: aggregate(
            "posts", *page(NEWEST), join("comments", "_id", "post", "comments", pipeline=page(NEWEST, 3))
        ),
        "page_and_total": lambda n: aggregate(
            "posts", {"$match": {"status": "review"}}, {"$facet": {"page": page(NEWEST), "total": [{"$count": "n"}]}}
        ),
        "tag_cloud": lambda n: aggregate(
            "posts",
            {"$match": {"createdAt": {"$gte": moment(data.size - 1000)}}},
            {"$unwind": "$tags"},
            {"$group": {"_id": "$tags", "n": {"$sum": 1}}},
            *page({"n": -1, "_id": 1}),
        ),
        "sample": Shape(lambda n: aggregate("posts", {"$sample": {"size": 10}}), is_free=True),
        "update_by_slug": lambda n: update("posts", [({"slug": slug(post(n))}, {"$inc": {"likes": 1}})]),
        "update_many": lambda n: update("posts", [(live | {"author": identifier(user(n))}, {"$set": {"seen": n}})], multi=True),
        "bulk_upsert": upserts,
    }


def prisma(data: Data) -> Shapes:
    """Prisma sends every read as a pipeline, and every condition as an expression that also excludes a missing field."""

    def present(field: str, condition: Document) -> Document:
        return {"$and": [condition, {"$ne": ["$" + field, "$$REMOVE"]}]}

    def test(field: str, value: object, operator: str = "$eq") -> Document:
        return present(field, {operator: ["$" + field, {"$literal": value}]})

    def among(field: str, values: list[Any]) -> Document:
        return present(field, {"$or": [{"$eq": ["$" + field, {"$literal": value}]} for value in values]})

    def where(*conditions: Document) -> Document:
        return {"$match": {"$expr": {"$and": list(conditions)}}}

    def posts(*stages: Document) -> Document:
        return aggregate("posts", *stages, COLUMNS)

    def user(n: int) -> object:
        return identifier(scattered(n, data.user_count))

    def with_counts(n: int) -> Document:
        joined = join_by_expression("posts", "_id", "author", "posts")
        return aggregate(
            "users", where(among("_id", [user(n + k) for k in range(10)])), joined, {"$project": {"n": {"$size": "$posts"}}}
        )

    one, counted = {"$limit": 1}, {"$group": {"_id": None, "n": {"$sum": 1}}}
    return {
        "unique_by_id": lambda n: posts(where(test("_id", identifier(scattered(n, data.size)))), one),
        "unique_by_field": lambda n: posts(where(test("slug", slug(scattered(n, data.size)))), one),
        "many": lambda n: posts(where(test("deleted", False), test("author", user(n))), *page(NEWEST)),
        "newest": lambda n: posts(where(test("status", "published")), *page(NEWEST)),
        "include": lambda n: posts(where(among("author", [user(n + k) for k in range(10)]))),
        "or": lambda n: posts(where({"$or": [test("slug", slug(n)), test("title", f"Title {n}")]})),
        "range": lambda n: posts(where(test("createdAt", moment(n * 50), "$gte"), test("createdAt", moment(n * 50 + 30), "$lt"))),
        "take_and_skip": lambda n: posts({"$sort": {"_id": 1}}, {"$skip": 20 * n}, {"$limit": 20}),
        "count": lambda n: aggregate("posts", where(test("status", "review")), {"$project": {"_id": 1}}, counted),
        "group_by": lambda n: aggregate(
            "posts",
            where(test("category", n % CATEGORIES)),
            {"$group": {"_id": {"status": "$status"}, "views": {"$sum": "$views"}}},
        ),
        "relation_count": with_counts,
    }


def django(data: Data) -> Shapes:
    """django-mongodb-backend puts its joins first, then the filter as an expression, the columns, the order and the slice."""

    def where(condition: Document) -> Document:
        return {"$match": {"$expr": condition}}

    def user(n: int) -> object:
        return identifier(scattered(n, data.user_count))

    def recent(n: int) -> Document:
        return where({"$gte": ["$createdAt", moment(data.size - 200 - n)]})

    related = [join_by_expression("users", "author", "_id", "user"), {"$unwind": "$user"}]
    has_comment = join_by_expression("comments", "_id", "post", "any", {"$project": {"_id": 1}}, {"$limit": 1})
    counted: list[Document] = [{"$group": {"_id": None, "n": {"$sum": 1}}}, {"$project": {"_id": 0, "n": {"$ifNull": ["$n", 0]}}}]
    return {
        "get": lambda n: aggregate("users", where({"$eq": ["$email", f"user{n}@example.org"]}), {"$limit": 21}),
        "values_page": lambda n: aggregate("posts", where({"$eq": ["$category", n % CATEGORIES]}), COLUMNS, *page(NEWEST)),
        "admin_list": lambda n: aggregate("posts", COLUMNS, *page({"_id": -1}, 100)),
        "count": lambda n: aggregate("posts", where({"$eq": ["$category", n % CATEGORIES]}), *counted),
        "prefetch": lambda n: aggregate("comments", where({"$in": ["$author", [user(n + k) for k in range(20)]]})),
        "select_related": lambda n: aggregate("posts", *related, where({"$eq": ["$slug", slug(n)]}), {"$limit": 21}),
        "related_page": lambda n: aggregate("posts", *related, where({"$eq": ["$status", "review"]}), *page(NEWEST)),
        "filter_on_related": lambda n: aggregate("posts", *related, recent(n), where({"$eq": ["$user.active", False]})),
        "exists_subquery": lambda n: aggregate("posts", has_comment, recent(n), {"$match": {"any": {"$ne": []}}}, COLUMNS),
        "annotate": lambda n: aggregate("users", {"$group": {"_id": {"country": "$country"}, "n": {"$sum": 1}}}),
    }


def all_shapes(data: Data) -> dict[str, Shape]:
    return {
        f"{application.__name__}.{name}": shape if isinstance(shape, Shape) else Shape(shape)
        for application in (nodebb, agenda, mongoose, prisma, django)
        for name, shape in application(data).items()
    }
