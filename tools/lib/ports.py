# SPDX-License-Identifier: Apache-2.0
"""Ports for nodes, which no other test process on this machine is given.

THOLOS_FIRST_PORT makes them start at that one instead of 10000.
"""

import contextlib
import os
import socket
from collections.abc import Iterator

BLOCK_SIZE = 50
# Below the range from which the system takes the ports of outgoing connections: a killed node must get its own back.
# A run needs only the first few thousand, which the checks of releases (from 17000 on) leave alone.
BLOCKS = range(int(os.environ.get("THOLOS_FIRST_PORT", "10000")), 32_700, BLOCK_SIZE)
# Fixed ports of the tests and of other servers.
RESERVED = {27017}
LOCKS: list[socket.socket] = []


def is_bound(probe: socket.socket, address: str | tuple[str, int]) -> bool:
    with contextlib.suppress(OSError):
        probe.bind(address)
        return True
    return False


def candidates() -> Iterator[int]:
    for first in BLOCKS:
        # An abstract socket is a lock that ends with its process.
        lock = socket.socket(socket.AF_UNIX)
        if is_bound(lock, f"\0tholos-test-ports-{first}"):
            LOCKS.append(lock)
            yield from (port for port in range(first, first + BLOCK_SIZE) if port not in RESERVED)
        else:
            lock.close()


CANDIDATES = candidates()


def free_port() -> int:
    for port in CANDIDATES:
        with socket.socket() as probe:
            if is_bound(probe, ("127.0.0.1", port)):
                return port
    raise AssertionError(f"no port is free in {BLOCKS}")
