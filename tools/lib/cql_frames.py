# SPDX-License-Identifier: Apache-2.0
"""Raw frames of CQL's protocol, for requests that no driver sends and for loads that a Python driver is too slow for."""

import itertools
import socket
import struct
from collections.abc import Iterable, Sequence

ERROR, READY, AUTHENTICATE, SUPPORTED, RESULT, AUTH_SUCCESS = 0x00, 0x02, 0x03, 0x06, 0x08, 0x10
STARTUP, OPTIONS, QUERY, PREPARE, EXECUTE, REGISTER, BATCH, AUTH_RESPONSE = 0x01, 0x05, 0x07, 0x09, 0x0A, 0x0B, 0x0D, 0x0F
PROTOCOL_ERROR, OVERLOADED = 0x000A, 0x1001
ONE, QUORUM, ALL = 1, 4, 5
HEADER = struct.Struct(">BBhBi")


def frame(opcode: int, body: bytes = b"", version: int = 4, flags: int = 0, stream: int = 1, length: int | None = None) -> bytes:
    return HEADER.pack(version, flags, stream, opcode, len(body) if length is None else length) + body


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def string(text: str) -> bytes:
    return struct.pack(">H", len(text.encode())) + text.encode()


def long_string(text: str) -> bytes:
    return sized(text.encode())


def startup(version: int = 4) -> bytes:
    return frame(STARTUP, struct.pack(">H", 1) + string("CQL_VERSION") + string("3.0.0"), version)


def query(text: str, options: bytes = b"\0", stream: int = 1, level: int = ONE) -> bytes:
    """A QUERY. `options` begins with the flags."""
    return frame(QUERY, long_string(text) + struct.pack(">H", level) + options, stream=stream)


def receive(connection: socket.socket, count: int) -> bytes | None:
    """Exactly `count` bytes, or None if the connection ends first."""
    data = b""
    while len(data) < count:
        part = connection.recv(count - len(data))
        if not part:
            return None
        data += part
    return data


def reply(connection: socket.socket) -> tuple[int, bytes | None] | None:
    """The opcode and body of the next reply, or None if the connection was closed. It reads nothing ahead."""
    try:
        header = receive(connection, HEADER.size)
        if header is None:
            return None
        *_, opcode, length = HEADER.unpack(header)
        return opcode, receive(connection, length)
    except ConnectionError:
        return None


def error(answer: tuple[int, bytes] | None) -> tuple[int, str]:
    """The code and text of an ERROR."""
    assert answer is not None and answer[0] == ERROR, answer
    code, length = struct.unpack(">iH", answer[1][:6])
    return code, answer[1][6 : 6 + length].decode()


class Connection:
    """A buffered connection of protocol v4 to a node, after STARTUP."""

    def __init__(self, port: int, timeout: float | None = None, host: str = "127.0.0.1") -> None:
        self.socket = socket.create_connection((host, port), timeout=timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.call(startup())

    def receive(self, tolerated: int | None = None) -> tuple[int, bytes | None]:
        """The stream id and body of the next reply. An ERROR raises RuntimeError, or has no body if its code is `tolerated`."""
        _, _, stream, opcode, length = HEADER.unpack(self.input.read(HEADER.size))
        body = self.input.read(length)
        if opcode != ERROR:
            return stream, body
        code, text = error((opcode, body))
        if code != tolerated:
            raise RuntimeError(text)
        return stream, None

    def call(self, request: bytes) -> bytes:
        self.socket.sendall(request)
        return self.receive()[1] or b""

    def query(self, text: str, level: int = ONE) -> None:
        self.call(query(text, level=level))

    def numbers(self, text: str, level: int = ONE) -> list[int]:
        """The cells of a SELECT of integers that are not null, row by row."""
        body = self.call(query(text, options=b"\2", level=level))
        offset = 16
        cells = []
        while offset < len(body):
            end = offset + 4 + int.from_bytes(body[offset : offset + 4], "big")
            cells.append(int.from_bytes(body[offset + 4 : end], "big", signed=True))
            offset = end
        return cells

    def pipeline(self, statement: bytes, rows: Iterable[Sequence[bytes]], level: int = ONE, depth: int = 64) -> list[str | None]:
        """Executes a prepared statement for each row of values, `depth` at once. Returns each row's error, or None."""
        errors: list[str | None] = []
        waiting = iter(rows)
        while batch := list(itertools.islice(waiting, depth)):
            bodies = (statement + struct.pack(">HBH", level, 1, len(row)) + b"".join(map(sized, row)) for row in batch)
            self.socket.sendall(b"".join(frame(EXECUTE, body, stream=stream) for stream, body in enumerate(bodies)))
            found: list[str | None] = [None] * len(batch)
            for _ in batch:
                _, _, stream, opcode, length = HEADER.unpack(self.input.read(HEADER.size))
                body = self.input.read(length)
                found[stream] = error((opcode, body))[1] if opcode == ERROR else None
            errors += found
        return errors

    def prepare(self, text: str) -> bytes:
        """The statement's id with its length, as the body of an EXECUTE begins."""
        body = self.call(frame(PREPARE, long_string(text)))
        return body[4 : 6 + int.from_bytes(body[4:6], "big")]
