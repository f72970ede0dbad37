# SPDX-License-Identifier: Apache-2.0
"""Writes one partition in Cassandra's format `nb`, with one clustering column and the column `v`, all of variable length."""

import struct
import zlib


def sized(content):
    return (bytes([len(content)]) if len(content) < 128 else struct.pack(">H", 0x8000 | len(content))) + content


def row_entry(clustering, path, value):
    """A row with one cell, which has a path if its column is not frozen."""
    cell = (b"\x0c" if value is None else b"\x08") + b"".join(sized(part) for part in (path, value) if part is not None)
    return b"\x24\0" + sized(clustering) + sized(b"\0\0" + (b"" if path is None else b"\x01") + cell)


def range_deletion(first, last):
    """It includes both bounds, and is later than all rows."""
    return b"".join(bytes([2, kind, 0, 1, 0]) + sized(bound) + sized(b"\0\x01\0") for kind, bound in ((1, first), (6, last)))


def write_sstable(folder, types, key, entries):
    """`types` are those of the partition key, the clustering column and `v`. In them, $ stands for Cassandra's package."""
    key_type, clustering_type, value_type = (
        sized(name.replace("$", "org.apache.cassandra.db.marshal.").encode()) for name in types
    )
    data = struct.pack(">H", len(key)) + key + struct.pack(">iq", 2**31 - 1, -(2**63)) + b"".join(entries) + b"\x01"
    partitioner = b"org.apache.cassandra.dht.Murmur3Partitioner"
    validation = struct.pack(">H", len(partitioner)) + partitioner + struct.pack(">d", 0.01)
    header = bytes(3) + key_type + b"\x01" + clustering_type + b"\0\x01" + sized(b"v") + value_type

    def checksum(content):
        return struct.pack(">I", zlib.crc32(content))

    count = struct.pack(">i", 2)
    contents = struct.pack(">4i", 0, 28, 3, 32 + len(validation))
    statistics = count + checksum(count) + contents + checksum(count + contents)
    statistics += validation + checksum(validation) + header + checksum(header)
    folder.mkdir()
    for name, content in [("Data.db", data), ("Digest.crc32", str(zlib.crc32(data)).encode()), ("Statistics.db", statistics)]:
        (folder / f"nb-1-big-{name}").write_bytes(content)
    return folder
