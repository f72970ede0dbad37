# The settings of a Tholos node, each with its default: tholos serve --config FILE
#
# Remove the "#" in front of a line to change it. Sizes are written like 32MiB and durations
# like 100ms or 10s. An unknown name or a value that isn't allowed is an error that names the
# line. Options of the command line win over this file.

## Who this node is

# The cluster's name, the same on all its nodes: others are refused, and clients are told it.
# cluster_name: Tholos

# The data center in which the node stands: replicas are placed, and drivers route, by it.
# data_center: datacenter1

# The rack there: replicas are spread over racks.
# rack: rack1

# A cassandra-rackdc.properties that names data center and rack in their place.
# Takes a text, or none.
# rackdc_file: none

## The cluster

# Nodes to ask for the cluster at first, as in 10.0.0.1,db2.example.org:7000; the first node of a
# cluster names itself. Without seeds a node is on its own.
# Takes a text, or none.
# seeds: none

# The address where other nodes reach this one.
# Takes a text, or rpc_address.
# listen_address: rpc_address

# The port where other nodes reach this one.
# Takes a whole number from 1 to 65535.
# storage_port: 7000

# Whether connections between nodes go under TLS, in which each side shows its certificate: the
# same on all nodes.
# Takes one of none, all.
# internode_encryption: none

# The node's certificate, for both sides of a connection, and those between it and the authority's:
# a file in PEM.
# Takes a text, or none.
# internode_certificate: none

# The private key of internode_certificate: a file in PEM.
# Takes a text, or none.
# internode_key: none

# The certificates of those who sign nodes' certificates: a file in PEM. Who has a certificate
# signed by them is taken for a node.
# Takes a text, or none.
# internode_authority: none

# How many tokens the node gets when it joins.
# Takes a whole number from 1 to 1536.
# num_tokens: 16

# The tokens that the node gets when it joins, in place of chosen ones.
# Takes a text, or none.
# initial_token: none

# The dead node whose place a new node takes.
# Takes a text, or none.
# replace_address_first_boot: none

# Whether this node repairs, now and then, the ranges of which it is the first replica, so that
# each is in sync within its table's gc_grace_seconds.
# Takes one of enabled, disabled.
# auto_repair: enabled

# Whether writes that a node misses are kept for it, as hints, until it is back.
# Takes true or false.
# hinted_handoff_enabled: true

# How long hints are kept for a node that is away; then it needs a repair.
# Takes a duration from 0ms to 30d, such as 100ms or 10s (units: ms, s, m, h, d).
# max_hint_window: 3h

# The most that is kept for one node; 0 is no bound.
# Takes a size from 0MiB to 1024GiB, such as 32MiB (units: B, KiB, MiB, GiB).
# max_hints_size_per_host: 1GiB

# The most bytes a second at which hints are delivered, shared by the other nodes; 0 is no bound.
# Takes a size from 0MiB to 1GiB, such as 32MiB (units: B, KiB, MiB, GiB).
# hinted_handoff_throttle: 4MiB

# How long a coordinator waits for replicas that read one partition.
# Takes a duration from 10ms to 10m, such as 100ms or 10s (units: ms, s, m, h, d).
# read_request_timeout: 5s

# How long a coordinator waits for replicas that scan. A page ends after half of it, full or not.
# Takes a duration from 10ms to 10m, such as 100ms or 10s (units: ms, s, m, h, d).
# range_request_timeout: 10s

# How long a coordinator waits for replicas that write.
# Takes a duration from 10ms to 10m, such as 100ms or 10s (units: ms, s, m, h, d).
# write_request_timeout: 2s

# How long a conditional write or a serial read goes on trying.
# Takes a duration from 10ms to 10m, such as 100ms or 10s (units: ms, s, m, h, d).
# cas_contention_timeout: 2s

## Data

# The folder of commit logs and SSTables; relative to where the node is started.
# data_directory: tholos-data

# How many shards, each with a thread, share the data; auto is one a core.
# Takes a whole number from 1 to 256, or auto.
# num_shards: auto

# Whether a table leaves a snapshot behind when it is dropped or truncated; see
# allow_auto_snapshot.
# Takes true or false.
# auto_snapshot: true

# How long such snapshots are kept, and take their room; none is until they are cleared.
# Takes a duration from 1m to 3650d, such as 10m or 30d (units: ms, s, m, h, d), or none.
# auto_snapshot_ttl: 30d

## CQL clients

# The address to listen on; 0.0.0.0 for all, then set broadcast_rpc_address too.
# rpc_address: 127.0.0.1

# The address that drivers are told to connect to.
# Takes a text, or rpc_address.
# broadcast_rpc_address: rpc_address

# The port of the CQL protocol; 0 lets the system choose.
# Takes a whole number from 0 to 65535.
# native_transport_port: 9042

# The port where a client's own port chooses the shard; 0 for none.
# Takes a whole number from 0 to 65535.
# native_transport_port_shard_aware: 19042

# The largest request; a larger one is refused.
# Takes a size from 64KiB to 256MiB, such as 32MiB (units: B, KiB, MiB, GiB).
# native_transport_max_frame_size: 16MiB

# How many clients may be connected at once; more are refused.
# Takes a whole number from 1 to 1000000.
# native_transport_max_concurrent_connections: 8192

# What the requests of all clients may take of the memory until they are answered. Each shard has
# its part, beyond which a connection has one in work at a time, and long ones wait. auto is a
# sixteenth of the machine's memory.
# Takes a size from 1MiB to 1024GiB, such as 32MiB (units: B, KiB, MiB, GiB), or auto.
# native_transport_max_request_data_in_flight: auto

## Document clients

# The address on which MongoDB drivers and tools are served. There is no authentication: any other
# than a loopback address is open to whoever reaches it. loopback is rpc_address if that is one,
# and else 127.0.0.1.
# Takes a text, or loopback.
# document_address: loopback

# The port of MongoDB's wire protocol; 0 for none. If the default is taken, the node runs without
# it; if a port that was set is taken, the node doesn't start. The limits on CQL's connections and
# request data apply to this port separately.
# Takes a whole number from 0 to 65535.
# document_port: 27017

## Administration

# The address on which tholos admin is answered, without asking who it is: another than a loopback
# address is open to whoever reaches it. loopback is rpc_address if that is one, and else
# 127.0.0.1.
# Takes a text, or loopback.
# admin_address: loopback

# The port on which tholos admin is answered; 0 for none.
# Takes a whole number from 0 to 65535.
# admin_port: 7780

## Limits of statements

# The longest text of a statement.
# Takes a size from 1KiB to 256MiB, such as 32MiB (units: B, KiB, MiB, GiB).
# cql_statement_size_max: 16MiB

# How many prepared statements are kept; clients prepare a dropped one again.
# Takes a whole number from 10 to 1000000.
# prepared_statements_max: 10000

# A batch over several partitions that is larger warns its client.
# Takes a size from 1KiB to 256MiB, such as 32MiB (units: B, KiB, MiB, GiB).
# batch_size_warn_threshold: 5KiB

# A batch over several partitions that is larger is refused.
# Takes a size from 1KiB to 256MiB, such as 32MiB (units: B, KiB, MiB, GiB).
# batch_size_fail_threshold: 50KiB

# An unlogged batch over more partitions than this warns its client.
# Takes a whole number from 0 to 1000000.
# unlogged_batch_across_partitions_warn_threshold: 10

## Writing

# group acknowledges a write once it is on disk; periodic at once, and what came since the last
# sync is lost if the machine stops.
# Takes one of group, periodic.
# commitlog_sync: group

# The time between syncs when commitlog_sync is periodic.
# Takes a duration from 1ms to 1m, such as 100ms or 10s (units: ms, s, m, h, d).
# commitlog_sync_period: 1s

# The size at which a commit log goes on in a new file. A CQL write may have half of that, and
# 16MiB at most.
# Takes a size from 1MiB to 1GiB, such as 32MiB (units: B, KiB, MiB, GiB).
# commitlog_segment_size: 32MiB

# What all memtables of the node may hold before the largest is flushed; three times as much while
# flushes are behind.
# Takes a size from 8MiB to 64GiB, such as 32MiB (units: B, KiB, MiB, GiB).
# memtable_space: 256MiB

## Reading and compacting

# The memory for decompressed blocks of SSTables, over all shards.
# Takes a size from 0MiB to 1024GiB, such as 32MiB (units: B, KiB, MiB, GiB).
# block_cache_size: 256MiB

# What answers of 64 KiB and more, and shorter ones that clients leave unread, may take of the
# memory until they are sent. Beyond it pages end early, and with 250 MB more reads are refused as
# overloaded. auto is an eighth of the machine's memory, and 512MiB at most.
# Takes a size from 1MiB to 1024GiB, such as 32MiB (units: B, KiB, MiB, GiB), or auto.
# answer_space: auto

# How many rows and deletions a read may pass for one page, which then ends if it has a row.
# Takes a whole number from 1000 to 1099511627776.
# page_work_max: 100000

# A read that passes more deletions than this for one page warns its client.
# Takes a whole number from 0 to 1099511627776.
# tombstone_warn_threshold: 1000

# How many threads compact at once; auto is one a core, and at least two. Each shard may have its
# part of so many compactions under way, and at least two, which take turns on these threads.
# Takes a whole number from 1 to 64, or auto.
# concurrent_compactors: auto

# The most MiB a second that compactions work through; 0 is no bound. They yield to requests
# without one.
# Takes a whole number from 0 to 100000, such as 64 or 64MiB/s.
# compaction_throughput: 0

# The most MiB a second at which a node that joins or is rebuilt takes over SSTables of others; 0
# is no bound.
# Takes a whole number from 0 to 100000, such as 64 or 64MiB/s.
# stream_throughput: 0

# With less free space on the disk, only deletions and reads are served.
# Takes a size from 0MiB to 1024GiB, such as 32MiB (units: B, KiB, MiB, GiB).
# disk_reserve: 256MiB
