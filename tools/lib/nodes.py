# SPDX-License-Identifier: Apache-2.0
"""Starts, stops, kills and restarts `tholos serve` for tests that use the document port.

THOLOS_BINARY names the program.
"""

import os
import pathlib
import subprocess
import time

import pymongo
from ports import free_port

ROOT = pathlib.Path(__file__).resolve().parents[2]
BINARY = os.environ.get("THOLOS_BINARY", str(ROOT / ".build/debug/tholos"))


def wait_for(condition, what, seconds=60):
    """Returns the first true result of `condition`."""
    start = time.monotonic()
    while not (result := condition()):
        waited = time.monotonic() - start
        assert waited < seconds, f"timed out after {seconds} s waiting for {what}"
        # Many conditions start a process, so a long wait asks less often.
        time.sleep(min(0.02 + waited / 10, 0.5))
    return result


class Node:
    """One `tholos serve` with its data in `folder`. `settings` are lines of its configuration file."""

    def __init__(self, folder, **settings):
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.data = folder / "data"
        self.log = folder / "log.txt"
        self.port, self.cql_port, self.admin_port, self.storage_port = (free_port() for _ in range(4))
        self.uri = f"mongodb://127.0.0.1:{self.port}"
        self.settings = {
            "data_directory": self.data,
            "num_shards": 2,
            "document_port": self.port,
            "native_transport_port": self.cql_port,
            "native_transport_port_shard_aware": 0,
            "admin_port": self.admin_port,
            "storage_port": self.storage_port,
        } | settings
        self.process = None

    def launch(self):
        """Starts the process. A setting whose value is None keeps its default."""
        config = self.folder / "tholos.yaml"
        config.write_text("".join(f"{name}: {value}\n" for name, value in self.settings.items() if value is not None))
        with self.log.open("wb") as log:
            self.process = subprocess.Popen([BINARY, "serve", "--config", config], stdout=log, stderr=subprocess.STDOUT)

    def wait_until_ready(self):
        def is_ready():
            assert self.process.poll() is None, f"the node stopped:\n{self.read_log()}"
            return "Ready in" in self.read_log()

        wait_for(is_ready, "the node to start", seconds=120)
        return self

    def start(self):
        self.launch()
        return self.wait_until_ready()

    def read_log(self):
        """What the node has written since its last start."""
        return self.log.read_text(errors="replace")

    def terminate(self):
        """Stops the node in order (SIGTERM) and returns its exit code."""
        self.process.terminate()
        return self.process.wait(timeout=60)

    def kill(self):
        """Stops the node at once (SIGKILL)."""
        if self.process:
            self.process.kill()
            self.process.wait()

    def connect(self, **options):
        return connect([self], **options)

    def admin(self, *arguments):
        """The output of `tholos admin`."""
        done = subprocess.run(
            [BINARY, "admin", "--port", str(self.admin_port), *arguments], capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


def connect(nodes, **options):
    """A client that may use any of the nodes."""
    return pymongo.MongoClient([f"127.0.0.1:{node.port}" for node in nodes], **{"socketTimeoutMS": 120_000} | options)


def without_times(reply):
    """A reply without the cluster time that each one in a session has."""
    return {name: value for name, value in reply.items() if name not in ("operationTime", "$clusterTime")}


def resident_growth(node, action):
    """By how many MiB the node's resident memory grows at most while `action` runs."""
    process = pathlib.Path(f"/proc/{node.process.pid}")

    def peak():
        return int((process / "status").read_text().split("VmHWM:")[1].split()[0]) >> 10

    (process / "clear_refs").write_text("5")
    before = peak()
    action()
    return peak() - before
