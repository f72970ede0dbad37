# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The set-up that the repair, bootstrap and decommission benchmarks share. Source it from the repository's root.

tholos=${THOLOS_BINARY:-$PWD/.build/release/tholos}

# Usage: on NODE ADMIN-COMMAND...
on() { "$tholos" admin --host "$THOLOS_CLUSTER_NET.$1" "${@:2}"; }

# Usage: cql NODE STATEMENTS
cql() { "$tholos" shell "$THOLOS_CLUSTER_NET.$1" -e "$2"; }

# Usage: ticks NODE...
# Prints the CPU time of the nodes' processes, in hundredths of a second.
ticks() {
    local node
    for node in "$@"; do cat "/proc/$(cat "$THOLOS_CLUSTER/node$node/pid")/stat"; done | awk '{ t += $14 + $15 } END { print t }'
}

# Usage: start_loaded NETWORK NODES REPLICAS ROWS
# Starts the nodes, fills the table r.t and flushes it. They are removed when the script exits.
start_loaded() {
    local node
    folder=$(mktemp -d)
    export THOLOS_CLUSTER=$folder/cluster THOLOS_CLUSTER_NET=${THOLOS_CLUSTER_NET:-$1} THOLOS_BINARY=$tholos
    trap 'tools/cluster clean >/dev/null; rm -rf "$folder"' EXIT
    tools/cluster up "$2" --shards 1
    awk -v rows="$4" 'BEGIN {
        srand(1); print "id,v"
        for (i = 0; i < rows; i++) { v = ""; while (length(v) < 80) v = v sprintf("%08x", rand() * 4294967295); print i "," v }
    }' >"$folder/rows.csv"
    cql 1 "CREATE KEYSPACE r WITH replication = {'class': 'SimpleStrategy', 'replication_factor': $3};
        CREATE TABLE r.t (id int PRIMARY KEY, v text)" >/dev/null
    "$tholos" import --host "$THOLOS_CLUSTER_NET.1" r.t "$folder/rows.csv" | tail -n 1
    for node in $(seq 1 "$2"); do on "$node" flush; done
}
