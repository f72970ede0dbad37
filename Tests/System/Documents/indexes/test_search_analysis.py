# SPDX-License-Identifier: Apache-2.0
"""The terms of search indexes: folding, languages, word breaks, `autocomplete` and numbers, and the rebuild of older indexes."""

import contextlib
import operator
import random
import unicodedata

import pytest
from bson import Int64
from nodes import connect, wait_for
from pymongo.errors import OperationFailure

AUTOCOMPLETE = {"type": "autocomplete"}
LONG_ID = 1190000000000000001


def indexed(collection, values, mapping):
    collection.insert_many({"_id": id, "t": value} for id, value in enumerate(values))
    collection.create_search_index({"definition": {"mappings": {"fields": {"t": mapping}} if mapping else {"dynamic": True}}})
    return collection


def found(collection, kind, **options):
    order = [{"$set": {"score": {"$meta": "searchScore"}}}, {"$sort": {"score": -1, "_id": 1}}]
    return [each["t"] for each in collection.aggregate([{"$search": {kind: {"path": "t", **options}}}, *order])]


def language(name):
    return {"type": "string", "analyzer": f"lucene.{name}"}


def test_autocomplete_folds_all_letters(db):
    plain = {"Málaga": "malaga", "Łódź": "lodz", "Tromsø": "tromso", "Diyarbakır": "diyarbakir", "Gießen": "giessen"}
    plain |= {"Œuvre": "oeuvre", "İzmir": "izmir", "Ｔｏｋｙｏ": "tok", "ﬁord": "fio", "Ge\u0301nes": "genes"}
    plain |= {"Άθως": "αθωσ", "서울시": "서울"}
    places = indexed(db.c, plain, AUTOCOMPLETE)
    for text, typed in plain.items():
        assert found(places, "autocomplete", query=typed) == found(places, "autocomplete", query=text) == [text]
    assert found(indexed(db.exact, plain, AUTOCOMPLETE | {"foldDiacritics": False}), "autocomplete", query="lodz") == []


@pytest.mark.parametrize(
    ("name", "families"),
    [
        ("spanish", ["información informacion informaciones", "policía policia", "deberá deber", "gruesa grueso", "año", "ano"]),
        ("portuguese", ["música musica", "informação informacao informações informacoes", "hipótese hipóteses", "mão mãos"]),
        ("french", ["hôtel hotel hôtels", "École ecole", "aimée aimee aimé aimer", "envoyé envoyer", "cœur coeur"]),
        ("german", ["München muenchen munchen", "Straße strasse", "Häuser haeuser Haus", "Statue Statuen", "Bauer", "Baur"]),
        ("italian", ["arriverà arrivare", "caffè caffé caffe"]),
    ],
)
def test_a_language_finds_the_forms_of_a_word_with_and_without_accents(db, name, families):
    texts = indexed(db.c, " ".join(families).split(), language(name))
    for family in map(str.split, families):
        for word in family:
            assert sorted(found(texts, "text", query=word)) == sorted(family)


@pytest.mark.parametrize(
    ("name", "text", "typed"),
    [
        ("french", "première qualité à Paris", "premiere qualite a paris"),
        ("german", "Bücher für Kinder", "buecher fuer kinder"),
        ("spanish", "necesitaría más café", "necesitaria mas cafe"),
        ("italian", "Sarà più qualità per Sara", "piu qualita per sara"),
        ("portuguese", "chegarão notícias", "chegarao noticias"),
        ("italian", "Arriverà più qualità per Sara", "arrivera piu qualita per sara"),
    ],
)
def test_a_whole_text_is_found_with_and_without_its_accents(db, name, text, typed):
    plain = "".join(each for each in unicodedata.normalize("NFD", text) if not unicodedata.combining(each))
    texts = indexed(db.c, [text, plain], language(name))
    for query in text, typed:
        for kind, options in ("phrase", {}), ("text", {"matchCriteria": "all"}):
            assert sorted(found(texts, kind, query=query, **options)) == sorted([text, plain])


def test_a_range_is_exact_beside_long_tokens_or_refused(db):
    start = "x" * 1024
    tokens = indexed(db.c, [start[1:], start, start + "b", start + "a", "y"], {"type": "token"})
    assert found(tokens, "range", gt=start) == [start + "b", start + "a", "y"]
    assert found(tokens, "range", lte=start) == [start[1:], start]
    with pytest.raises(OperationFailure, match="range.gt has 1025 bytes, but a bound may have 1024"):
        found(tokens, "range", gt=start + "a")


@pytest.mark.parametrize(("name", "word"), [("italian", "città"), ("spanish", "niño")])
def test_a_decomposed_accent_is_the_same_letter(db, name, word):
    forms = [word, unicodedata.normalize("NFD", word)]
    texts = indexed(db.c, forms, language(name))
    for query in forms:
        assert sorted(found(texts, "text", query=query)) == sorted(forms)


def test_french_nouns_are_no_stop_words(db):
    texts = indexed(db.c, ["robe d'été", "avions de ligne", "barre de son"], language("french"))
    assert [len(found(texts, "text", query=word)) for word in ("été", "avions", "son", "de")] == [1, 1, 1, 0]
    assert found(texts, "wildcard", query="Ét*", allowAnalyzedField=True) == ["robe d'été"]


def test_flags_joined_emoji_and_hebrew_acronyms_are_words(db):
    family = "👩\u200d👧"
    texts = indexed(db.c, ["Oslo 🇳🇴🇸🇪", "🇴🇸", 'צה"ל', 'חו"ל', family, "👩 👧", 'é"a', '"שלום"'], {"type": "string"})
    flags = {"🇳🇴": "Oslo 🇳🇴🇸🇪", "🇸🇪": "Oslo 🇳🇴🇸🇪", "🇴🇸": "🇴🇸"}
    for query, text in (flags | {'צה"ל': 'צה"ל', family: family, "a": 'é"a', "שלום": '"שלום"'}).items():
        assert found(texts, "text", query=query) == [text]


def test_autocomplete_heeds_short_words_and_their_order(db):
    texts = ["Vitamin A", "Vitamin C", "iPhone 64 Plus", "iPhone 6 Plus", "chocolate milk", "milk chocolate"]
    names = indexed(db.c, texts, AUTOCOMPLETE)
    assert found(names, "autocomplete", query="vitamin c", tokenOrder="sequential") == ["Vitamin C"]
    assert found(names, "autocomplete", query="iphone 6 p", tokenOrder="sequential") == ["iPhone 6 Plus"]
    assert found(names, "autocomplete", query="vitamin c") == ["Vitamin C", "Vitamin A"]
    assert found(names, "autocomplete", query="milk choc") == ["milk chocolate", "chocolate milk"]
    films = indexed(db.films, ["Top Gun", "Gun Top"], AUTOCOMPLETE | {"minGrams": 4})
    assert found(films, "autocomplete", query="top g") == ["Top Gun"]
    assert found(films, "autocomplete", query="top") == found(films, "autocomplete", query="tops", fuzzy={}) == []


def test_the_phrases_of_autocomplete_do_not_count_as_written_words(db):
    names = indexed(db.c, ["red wine"], AUTOCOMPLETE)
    clauses = [{"autocomplete": {"path": "t", "query": f"red wine of year{number}"}} for number in range(250)]
    assert len(list(names.aggregate([{"$search": {"compound": {"should": clauses}}}]))) == 1


def test_autocomplete_finds_what_grams_across_spaces_would(db):
    draw = random.Random(1)

    def words(count):
        return ["".join(draw.choices("ab", k=draw.randint(1, 4))) for _ in range(count)]

    def having(parts):
        return {text for text in texts for part in parts if len(part) >= 4 and f" {part}" in f" {text}"}

    texts = sorted({" ".join(words(4)) for _ in range(60)})
    collection = indexed(db.c, texts, AUTOCOMPLETE | {"minGrams": 4})
    for _ in range(60):
        typed = words(draw.randint(1, 3))
        query = " ".join(typed)
        assert set(found(collection, "autocomplete", query=query, tokenOrder="sequential")) == having([query]), query
        runs = [" ".join(typed[start:end]) for start in range(3) for end in range(4)]
        assert set(found(collection, "autocomplete", query=query)) == having(runs), query


@pytest.mark.parametrize("mapping", [None, {"type": "number", "representation": "int64"}])
def test_numbers_are_compared_exactly(db, mapping):
    draw = random.Random(1)
    centers = [0, 2**53, -(2**53), LONG_ID, -LONG_ID, 2**63 - 1, -(2**63)]
    numbers = [Int64(min(max(center + step, -(2**63)), 2**63 - 1)) for center in centers for step in (-513, -1, 0, 1, 2, 258)]
    numbers += map(float, centers)
    collection = indexed(db.c, numbers, mapping)
    for number in numbers:
        assert found(collection, "equals", value=number) == [each for each in numbers if each == number]
        name, test = draw.choice([("gt", operator.gt), ("gte", operator.ge), ("lt", operator.lt), ("lte", operator.le)])
        assert found(collection, "range", **{name: number}) == [each for each in numbers if test(each, number)]
    assert found(collection, "in", value=[LONG_ID, 2**53 + 1]) == [2**53 + 1, LONG_ID]


def test_the_options_of_numbers_are_obeyed(db):
    def numbers(name, **options):
        return found(indexed(db[name], [2, 2.25, 2.75, Int64(3)], {"type": "number", **options}), "range", gt=2.1)

    assert numbers("rounded", representation="int64") == [2.75, 3]
    assert numbers("doubles", indexIntegers=False) == [2.25, 2.75]
    assert numbers("integers", indexDoubles=False) == [3]
    with pytest.raises(OperationFailure, match="indexIntegers or indexDoubles"):
        numbers("none", indexIntegers=False, indexDoubles=False)
    with pytest.raises(OperationFailure, match="two types for numbers"):
        indexed(db.both, [1], [{"type": "number", "indexDoubles": False}, {"type": "numberFacet"}])


def test_a_facet_counts_numbers_as_they_are_indexed(db):
    numbers = indexed(db.c, [2.75, LONG_ID, LONG_ID + 1], {"type": "number", "representation": "int64"})
    facets = {"f": {"type": "number", "path": "t", "boundaries": [0, 3, LONG_ID + 1, LONG_ID + 2]}}
    counted = numbers.aggregate([{"$searchMeta": {"facet": {"operator": {"exists": {"path": "t"}}, "facets": facets}}}]).next()
    assert [bucket["count"] for bucket in counted["facet"]["f"]["buckets"]] == [0, 2, 1]


def test_a_listed_index_has_the_version_of_its_definition(db):
    collection = indexed(db.c, ["a"], None)
    first = collection.list_search_indexes().next()["latestDefinitionVersion"]
    collection.update_search_index("default", {"mappings": {"fields": {"t": AUTOCOMPLETE}}})
    listed = collection.list_search_indexes().next()
    second = listed["latestDefinitionVersion"]
    assert (first["version"], second["version"]) == (0, 1) and first["createdAt"] <= second["createdAt"]
    (detail,) = listed["statusDetail"]
    assert (detail["mainIndex"]["definitionVersion"], detail["mainIndex"]["definition"]) == (second, listed["latestDefinition"])


@pytest.mark.parametrize("count", [1, 2])
def test_an_older_index_is_rebuilt_and_answers_meanwhile(new_node, tmp_path, count):
    nodes = [new_node(feature_level=9, num_tokens=4, num_shards=1, auto_repair="disabled") for _ in range(count)]
    for node in nodes:
        if count > 1:
            node.settings["seeds"] = f"127.0.0.1:{nodes[0].storage_port}"
        node.start()
    wait_for(lambda: count == 1 or all(node.admin("status").count("\nUN ") == count for node in nodes), "the nodes")
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect([node])) for node in nodes]
        hotels = indexed(clients[0].shop.c, ["hôtel"] * 300, language("french"))
        with pytest.raises(OperationFailure, match="feature level 10"):
            indexed(clients[0].shop.ids, [1], {"type": "number", "representation": "int64"})
        for node, client in zip(nodes, clients, strict=True):
            node.admin("flush")
            client.admin.command("setParameter", ttlMonitorSleepSecs=1)
        assert found(hotels, "text", query="hotel") == []
        before = hotels.list_search_indexes().next()
        cursor = hotels.aggregate([{"$search": {"text": {"path": "t", "query": "hôtel"}}}], batchSize=2)
        if count == 1:
            nodes[0].admin("backup", tmp_path / "backup", "shop")
        nodes[0].admin("raisefeaturelevel")

        def is_rebuilt():
            assert [each["queryable"] for each in hotels.list_search_indexes()] == [True]
            assert len(found(hotels, "text", query="hôtel")) == 300
            return found(hotels, "text", query="hotel")

        wait_for(is_rebuilt, "the new analyzer")
        assert len(found(hotels, "text", query="hotel")) == len(list(cursor)) == 300
        assert hotels.list_search_indexes().next() == before
        if count == 1:
            nodes[0].admin("restore", tmp_path / "backup", "shop", "--as=copy")
            wait_for(lambda: len(found(clients[0].copy.c, "text", query="hotel")) == 300, "the restored index")
        hotels.drop_search_index("default")
        assert list(hotels.list_search_indexes()) == []
