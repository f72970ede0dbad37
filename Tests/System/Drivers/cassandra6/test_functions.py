# SPDX-License-Identifier: Apache-2.0
"""The functions of Cassandra 6."""

import random
from decimal import ROUND_HALF_UP, Decimal

import pytest
from cassandra import InvalidRequest

RESULTS = {
    "length(t)": 4,
    "length('')": 0,
    "length(absent)": None,
    "octet_length(t)": 8,
    "octet_length(n)": 8,
    "format_bytes(n)": "2.5 MiB",
    "format_bytes(n, 'kib')": "2560 KiB",
    "format_bytes(n, 'GiB', 'B')": "2814749767106560 B",
    "format_bytes((int) 1024)": "1024 B",
    "format_bytes((text) '1025')": "1 KiB",
    "format_bytes((varint) 9223372036854775807, 'GiB', 'B')": "9223372036854776000 B",
    "format_bytes(absent)": None,
    "format_time(n)": "43.69 m",
    "format_time((int) 1000)": "1 s",
    "format_time((tinyint) 0)": "0 ms",
    "format_time(n, 'µs', 's')": "2.62 s",
}
REFUSALS = {
    "length(n)": "requires a text argument",
    "format_bytes(t)": "whole number from 0",
    "format_bytes(-n)": "whole number from 0",
    "format_time((varint) 9223372036854775808)": "whole number from 0",
    "format_time(n, 'weeks')": "Unsupported unit 'weeks'",
    "format_time(n, null)": "Unsupported unit 'null'",
}


def test_lengths_and_formats(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, n bigint, t text, absent text)")
    session.execute("INSERT INTO t (k, n, t) VALUES (length('a'), 2621440, 'éé😀')")
    row = session.execute(f"SELECT {', '.join(f'{call} AS c{i}' for i, call in enumerate(RESULTS))} FROM t WHERE k = 1").one()
    assert dict(zip(RESULTS, row)) == RESULTS
    for call, message in REFUSALS.items():
        with pytest.raises(InvalidRequest, match=message):
            session.execute(f"SELECT {call} FROM t")


def test_a_format_rounds_the_exact_value_half_up(session):
    source = random.Random(6)
    numbers = [1005, 1125, *(1000 + 5 * source.randrange(11000) for _ in range(60))]
    calls = ", ".join(f"format_time((int) {number}) AS c{i}" for i, number in enumerate(numbers))
    rounded = (Decimal(number / 1000).quantize(Decimal("0.01"), ROUND_HALF_UP).normalize() for number in numbers)
    assert list(session.execute(f"SELECT {calls} FROM system.local").one()) == [f"{value:f} s" for value in rounded]
