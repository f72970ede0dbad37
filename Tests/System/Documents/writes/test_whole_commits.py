# SPDX-License-Identifier: Apache-2.0
"""In a cluster, a read that has seen one write of a commit is followed only by reads that see its other writes."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

from nodes import connect

# The parts of such a commit are applied in several batches.
COUNT, COMMITS = 600, 2


def test_a_reader_sees_all_of_a_commit_once_it_has_seen_a_part(cluster):
    with connect(cluster, localThresholdMS=5000) as client:
        parts, is_over = client.whole_commits.parts, threading.Event()
        parts.create_index("key")
        parts.insert_many(({"_id": n, "key": n, "version": 0} for n in range(COUNT)), ordered=False)

        def read(field):
            versions = []
            for n in itertools.cycle(range(0, COUNT, COUNT // 8)):
                is_last = is_over.is_set()
                versions.append(parts.find_one({field: n})["version"])
                if is_last:
                    return [version for version, _ in itertools.groupby(versions)]
                is_over.wait(0.005)

        def commit(session):
            parts.update_many({}, {"$inc": {"version": 1}}, session=session)

        with ThreadPoolExecutor(2) as pool, client.start_session() as session:
            readers = [pool.submit(read, field) for field in ("_id", "key")]
            try:
                for _ in range(COMMITS):
                    session.with_transaction(commit)
            finally:
                is_over.set()
        client.drop_database("whole_commits")
        assert [reader.result() for reader in readers] == [list(range(COMMITS + 1))] * 2
