# SPDX-License-Identifier: Apache-2.0
"""Collations of commands, collections and indexes."""

import pytest
from pymongo.errors import DuplicateKeyError, OperationFailure

CASELESS = {"locale": "en", "strength": 2}


@pytest.mark.parametrize(
    ("collation", "expected"),
    [
        ({"locale": "simple"}, ["10", "9", "Z", "a", "ä"]),
        ({"locale": "de"}, ["10", "9", "a", "ä", "Z"]),
        ({"locale": "sv", "numericOrdering": True}, ["9", "10", "a", "Z", "ä"]),
    ],
)
def test_sort_follows_the_locale(db, collation, expected):
    db.words.insert_many({"word": word} for word in sorted(expected))
    assert [each["word"] for each in db.words.find(sort=[("word", 1)], collation=collation)] == expected


def test_commands_and_indexes_inherit_the_collation_of_the_collection(db):
    users = db.create_collection("users", collation=CASELESS)
    users.create_index("name", unique=True)
    users.insert_one({"name": "Ann"})
    with pytest.raises(DuplicateKeyError):
        users.insert_one({"name": "ANN"})
    assert users.update_one({"name": "ann"}, {"$set": {"seen": True}}).modified_count == 1
    assert users.count_documents({"name": "ann"}, collation={"locale": "simple"}) == 0


def test_an_index_serves_strings_only_under_its_own_collation(db):
    db.users.create_index("name", collation=CASELESS)
    plans = [db.users.find({"name": "a"}, collation=each).explain()["queryPlanner"]["winningPlan"] for each in (CASELESS, None)]
    assert [plan["stage"] for plan in plans] == ["FETCH", "COLLSCAN"]


def test_an_unknown_locale_is_refused(db):
    with pytest.raises(OperationFailure, match="xx") as caught:
        db.users.find_one(collation={"locale": "xx"})
    assert caught.value.code == 2
