# SPDX-License-Identifier: Apache-2.0
"""A long or narrow link in front of a loopback port. It needs neither root nor netem."""

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Callable


class Link:
    """Passes the connections to `port` on to `target`. Only the bytes towards the target are counted, delayed and limited.

    A node sends only on connections that it has opened, so `delay` is the round trip to the node behind the link.
    """

    def __init__(self, target: int) -> None:
        self.target = target
        # In seconds, and in bytes a second for all connections together; 0 for no limit.
        self.delay = 0.0
        self.rate = 0
        self.bytes = 0
        self.free_at = 0.0
        self.lock = threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        start(self.accept)

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                start(self.serve, self.listener.accept()[0])

    def serve(self, near: socket.socket) -> None:
        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as far:
            for end in near, far:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            line: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
            threads = [start(self.take, near, line), start(pass_back, far, near)]
            with contextlib.suppress(OSError):
                for due, data in iter(line.get, (0, b"")):
                    time.sleep(max(due - time.monotonic(), 0))
                    far.sendall(data)
                far.shutdown(socket.SHUT_RDWR)
            for thread in threads:
                thread.join()

    def take(self, source: socket.socket, line: "queue.SimpleQueue[tuple[float, bytes]]") -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(32 << 10 if self.rate else 1 << 20):
                with self.lock:
                    self.bytes += len(data)
                    due = self.free_at = max(self.free_at, time.monotonic()) + (len(data) / self.rate if self.rate else 0)
                time.sleep(max(due - time.monotonic(), 0))
                line.put((due + self.delay, data))
        line.put((0, b""))


def pass_back(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def start(function: Callable[..., object], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
