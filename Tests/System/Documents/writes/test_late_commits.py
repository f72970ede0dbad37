# SPDX-License-Identifier: Apache-2.0
"""A driver of a replica set repeats a commit without a token. It must not be told to run a committed transaction again."""

import pytest
from pymongo.errors import OperationFailure
from raw_transactions import TRANSIENT, Raw
from shifted_clock import ShiftedClock


def test_a_forgotten_commit_is_never_called_aborted(new_node, tmp_path):
    node, clock = new_node(document_replica_set="rs0", num_shards=1), ShiftedClock(tmp_path)
    node.prefix = clock.prefix
    lost = Raw()
    with node.start().connect(replicaSet="rs0") as client, client.start_session() as session:
        session.start_transaction()
        client.shop.payments.insert_one({"amount": 5}, session=session)
        session.commit_transaction()
        assert lost.insert(client.shop.payments, {"amount": 6}, startTransaction=True)["n"] == 1
        node.kill()
        with node.start().connect(replicaSet="rs0") as other:
            assert lost.commit(other)["errorLabels"] == TRANSIENT
        node.terminate()
        clock.shift(4 * 3600)
        (node.data / "expiry-clock").unlink(missing_ok=True)
        node.start().admin("compact")
        # This gives the client a recent cluster time.
        assert client.shop.payments.count_documents({}) == 1
        with pytest.raises(OperationFailure, match="not known whether") as raised:
            session.commit_transaction()
        assert not raised.value.has_error_label("TransientTransactionError")
