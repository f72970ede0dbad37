# SPDX-License-Identifier: Apache-2.0
"""Nodes on disks that can be filled, and the manual's cure for a full one."""

import errno
import os
import random
import shlex
import shutil
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

from cql_frames import Connection
from nodes import Node, wait_for

UNSHARE = ["unshare", "--map-root-user", "--mount"]


def can_mount() -> bool:
    return bool(shutil.which("unshare")) and not subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode


def on_small_disk(node: Node, size: int, copy_of: Path | None = None) -> Node:
    """Gives a node a disk in memory, which only it sees and which ends with its process. It may begin as a copy of a folder."""
    node.data.mkdir(mode=0o700)
    copy = f'cp -a {shlex.quote(str(copy_of))}/. "$0" && ' if copy_of else ""
    node.prefix = [*UNSHARE, "sh", "-c", f'mount -t tmpfs -o size={size},mode=700 tmpfs "$0" && {copy}exec "$@"', str(node.data)]
    return node


def data_folder(node: Node) -> Path:
    """The data folder as the running node sees it."""
    return Path(f"/proc/{node.started.pid}/root{node.data}")


def free_bytes(node: Node) -> int:
    return shutil.disk_usage(data_folder(node)).free


def take_all_space(node: Node) -> None:
    """Fills the disk to its last byte, as another program could."""
    with (data_folder(node) / "ballast").open("ab") as file:
        while free := free_bytes(node):
            try:
                os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, free)
            except OSError as error:
                # The node may have written since the free bytes were counted.
                if error.errno != errno.ENOSPC:
                    raise


@dataclass
class Recovery:
    rows: int
    free_when_full: int
    free_afterwards: int


def fill_and_recover(node: Node, deleted_percent: int, value_size: int, table_options: str = "") -> Recovery:
    """Fills a lone node until it refuses writes, deletes rows and compacts. Raises unless it then takes writes and has the rest."""
    cql = Connection(node.cql_port)
    cql.query("CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}")
    cql.query(f"CREATE TABLE shop.items (id int PRIMARY KEY, body blob) {table_options}")
    insert = cql.prepare("INSERT INTO shop.items (id, body) VALUES (?, ?)")

    def row(number: int) -> tuple[bytes, bytes]:
        return struct.pack(">i", number), random.Random(number).randbytes(value_size)

    stored: list[int] = []
    errors: list[str | None] = []
    while not any(error and "disk" in error for error in errors):
        first = stored[-1] + 1 if stored else 0
        errors = cql.pipeline(insert, map(row, range(first, first + 16)))
        stored += [first + offset for offset, error in enumerate(errors) if not error]
    free_when_full = free_bytes(node)

    deleted = [(struct.pack(">i", number),) for number in stored if number % 100 < deleted_percent]
    refusals = set(cql.pipeline(cql.prepare("DELETE FROM shop.items WHERE id = ?"), deleted)) - {None}
    assert not refusals, f"deletions were refused: {refusals}"
    node.admin("compact", "shop", "items")
    free_afterwards = free_bytes(node)
    wait_for(lambda: cql.pipeline(insert, [row(-1)]) == [None], "the node to take writes again")
    kept = [number for number in stored if number % 100 >= deleted_percent]
    # A scan would warn of its tombstones.
    lists = (", ".join(map(str, stored[first : first + 100])) for first in range(0, len(stored), 100))
    found = {number for each in lists for number in cql.numbers(f"SELECT id FROM shop.items WHERE id IN ({each})")}
    assert found == set(kept), f"missing: {sorted(set(kept) - found)[:20]}; unexpected: {sorted(found - set(kept))[:20]}"
    return Recovery(len(stored), free_when_full, free_afterwards)
