# SPDX-License-Identifier: Apache-2.0
"""What `$search` must answer, computed from the documents alone, and random documents and operators to try it with."""

import math

WORDS = [f"{a}{b}{c}" for a in "bdk" for b in ("al", "or", "un") for c in ("", "e", "ta", "st")]
KINDS = ["red", "green", "blue"]
DEFINITION = {"mappings": {"dynamic": True, "fields": {"kind": {"type": "token"}}}}


def words(draw, count):
    """The first words are much commoner than the last."""
    return [WORDS[int(len(WORDS) * draw.random() ** 3)] for _ in range(count)]


def document(draw, id):
    made = {"_id": id, "kind": draw.choice(KINDS), "n": draw.randrange(100)}
    if draw.random() < 0.9:
        made["body"] = " ".join(words(draw, draw.choice([1, 3, 8, 20, 70]))) + " " * (9000 if draw.random() < 0.01 else 0)
    if draw.random() < 0.5:
        titles = [" ".join(words(draw, draw.randint(1, 3))) for _ in range(draw.choice([1, 1, 3]))]
        made["title"] = titles if len(titles) > 1 else titles[0]
    if draw.random() < 0.002:
        # The index has no positions for so frequent a word.
        made["body"] = " ".join([*words(draw, 9), *[WORDS[0]] * 1025])
    return made


def operator(draw, depth=0):
    kind = draw.choice(["text", "phrase"] * 3 + ["equals", "in", "range", "exists"] + ["compound"] * (4 - 2 * depth))
    path = draw.choice(["body", "body", "title", ["body", "title"]])
    low = draw.randrange(100)
    if kind == "compound":
        roles = draw.sample(["must", "should", "should", "filter", "mustNot"], draw.randint(1, 3))
        made = {role: [operator(draw, depth + 1) for _ in range(draw.randint(1, 2))] for role in roles}
        made["minimumShouldMatch"] = draw.randint(0, len(made.get("should", [])))
    else:
        made = {
            "text": {
                "query": " ".join(words(draw, draw.randint(1, 4))),
                "path": path,
                "matchCriteria": draw.choice(["any", "all"]),
            },
            "phrase": {
                "query": " ".join(words(draw, draw.choice([2, 2, 3]))),
                "path": path,
                "slop": draw.choice([0, 0, 0, 1, 3, 101]),
            },
            "equals": draw.choice([{"path": "kind", "value": draw.choice(KINDS)}, {"path": "n", "value": float(low)}]),
            "in": {"path": "n", "value": draw.sample(range(100), 20)},
            "range": {"path": "n", "gte": low, "lt": low + 30},
            "exists": {"path": "title"},
        }[kind]
    if draw.random() < 0.2:
        made["score"] = {draw.choice(["boost", "constant"]): {"value": draw.choice([0.5, 3])}}
    return {kind: made}


def stored_length(length):
    """Lucene keeps the four leading bits of what exceeds 24."""
    shift = max((length - 24).bit_length() - 4, 0) if length > 24 else 0
    return length if shift == 0 else 24 + ((length - 24) >> shift << shift)


def positions(value):
    """The words of a string or a list of them, by their positions. There are 100 free ones between two strings."""
    found = {}
    for text in value if isinstance(value, list) else [value]:
        found |= enumerate(text.split(), max(found, default=-101) + 101)
    return found


def phrase_frequency(text, words, slop):
    """With a slop, a window moves over the occurrences, always by the word that lags most or that shares its place with another."""
    if slop == 0:
        return sum(all(text.get(start + offset) == word for offset, word in enumerate(words)) for start in text)
    left = [[place for place, own in text.items() if own == word] for word in words]
    rarest, total = min(map(len, left)), 0
    while all(left):
        places = [each[0] for each in left]
        starts = [place - offset for offset, place in enumerate(places)]
        shared = [number for number, place in enumerate(places) if place in places[:number]]
        if not shared and (distance := max(starts) - min(starts)) <= slop:
            total += 1 / (1 + distance)
        del left[shared[0] if shared else starts.index(min(starts))][0]
    return min(total, rarest)


class Corpus:
    def __init__(self, documents):
        self.documents = documents
        self.texts = {
            path: {id: positions(each[path]) for id, each in documents.items() if path in each} for path in ("body", "title")
        }

    def scores(self, operator):
        """The score of each match, by its `_id`."""
        ((kind, options),) = operator.items()
        if kind == "compound":
            found = self.compound(options)
        elif kind in ("text", "phrase"):
            paths = options["path"] if isinstance(options["path"], list) else [options["path"]]
            found = self.add([getattr(self, kind)(self.texts[path], options) for path in paths])
        else:
            found = {id: 1 for id, each in self.documents.items() if self.has_value(kind, options, each)}
        score = options.get("score", {})
        factor = score.get("boost", {"value": 1})["value"]
        return {id: score["constant"]["value"] if "constant" in score else factor * value for id, value in found.items()}

    @staticmethod
    def has_value(kind, options, document):
        value = document.get(options["path"])
        if kind == "range":
            return options["gte"] <= value < options["lt"]
        return value is not None if kind == "exists" else value in (options["value"] if kind == "in" else [options["value"]])

    @staticmethod
    def add(parts):
        total = {}
        for part in parts:
            for id, score in part.items():
                total[id] = total.get(id, 0) + score
        return total

    @staticmethod
    def bm25(texts, words, frequency):
        counts = [sum(word in text.values() for text in texts.values()) for word in words]
        weight = sum(math.log(1 + (len(texts) - count + 0.5) / (count + 0.5)) for count in counts)
        average = sum(map(len, texts.values())) / max(len(texts), 1)
        found = {id: count for id, text in texts.items() if (count := frequency(text))}
        return {id: weight * f / (f + 1.2 * (0.25 + 0.75 * stored_length(len(texts[id])) / average)) for id, f in found.items()}

    def text(self, texts, options):
        parts = [
            self.bm25(texts, [word], lambda text, word=word: [*text.values()].count(word)) for word in options["query"].split()
        ]
        needs_all = options.get("matchCriteria") == "all"
        return {id: score for id, score in self.add(parts).items() if not needs_all or all(id in part for part in parts)}

    def phrase(self, texts, options):
        words = options["query"].split()
        return self.bm25(texts, words, lambda text: phrase_frequency(text, words, options.get("slop", 0)))

    def compound(self, options):
        must, should, filters, excluded = (
            [self.scores(clause) for clause in options.get(role, [])] for role in ("must", "should", "filter", "mustNot")
        )
        least = max(options.get("minimumShouldMatch", 0), bool(should and not must and not filters))
        total = self.add(must + should)
        return {
            id: total.get(id, 0)
            for id in self.documents
            if all(id in part for part in must + filters)
            and not any(id in part for part in excluded)
            and sum(id in part for part in should) >= least
        }
