# SPDX-License-Identifier: Apache-2.0
"""An ext4 file system that can lose power, on a loop device over volatile-disk.c. Use it as root, in a mount namespace."""

import mmap
import os
import subprocess
from pathlib import Path

from processes import wait_for

# The fields of the program's `struct control`.
IS_OFF, IS_DUE, FLUSHES, SEED, USER = range(5)
# The file system makes durable only what is synced.
OPTIONS = "loop,commit=300,noinit_itable,noauto_da_alloc,errors=remount-ro"


class VolatileDisk:
    """`power_on` mounts it at `path`. Its other files lie beside that."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.program, self.image, self.device, self.shared = (
            path.with_suffix(f".{name}") for name in ("run", "image", "device", "control")
        )
        self.server: subprocess.Popen[bytes] | None = None
        path.mkdir(parents=True)
        for file, size in (self.image, 2 << 30), (self.device, 0), (self.shared, 4096):
            file.touch()
            os.truncate(file, size)
        with self.shared.open("r+b") as shared:
            self.control = memoryview(mmap.mmap(shared.fileno(), 0)).cast("l")
        subprocess.run(["cc", "-o", self.program, Path(__file__).with_name("volatile-disk.c")], check=True)
        subprocess.run(
            ["mkfs.ext4", "-qF", "-Jsize=16", "-Elazy_itable_init=1,lazy_journal_init=1,nodiscard", self.image], check=True
        )

    def power_on(self) -> None:
        for field in range(USER + 1):
            self.control[field] = 0
        self.server = subprocess.Popen(
            [self.program, self.image, self.device, self.shared], stdout=subprocess.PIPE, start_new_session=True
        )
        assert self.server.stdout and self.server.stdout.readline(), "FUSE is not available"
        subprocess.run(["mount", "-t", "ext4", "-o", OPTIONS, self.device, self.path], check=True)

    def arm(self, user: int, flushes: int, seed: int) -> None:
        """The power fails instead of a later flush, and that kills the child process `user`. Do not wait for it before the cut."""
        self.control[USER] = user
        self.control[SEED] = seed
        self.control[FLUSHES] = flushes

    def is_off(self) -> bool:
        return bool(self.control[IS_OFF])

    def cut(self) -> None:
        """The power fails now, unless it has."""
        self.control[IS_DUE] = 1
        os.close(os.open(self.device, os.O_RDONLY))

    def unmount(self) -> None:
        """The disk's user must have ended."""
        self.control[USER] = 0
        unmount(self.path)
        unmount(self.device)
        assert not self.server or self.server.wait(60) == 0, "the disk's program has failed"

    def prove(self) -> None:
        """Checks that a cut keeps a synced write, and loses both an unsynced file and a direct write that was not flushed."""
        descriptor = os.open(self.path / "synced", os.O_RDWR | os.O_CREAT | os.O_DIRECT)
        block = mmap.mmap(-1, 4096)
        os.pwrite(descriptor, block, 0)
        os.fsync(descriptor)
        block[0] = 1
        os.pwrite(descriptor, block, 0)
        os.close(descriptor)
        (self.path / "unsynced").write_text("x")
        self.cut()
        self.unmount()
        self.power_on()
        assert (self.path / "synced").read_bytes() == bytes(4096) and not (self.path / "unsynced").exists(), "the cuts are not real"


def unmount(path: Path) -> None:
    """A loop device lets go of its file a moment after its file system has ended."""
    if f" {path} " in Path("/proc/self/mounts").read_text():
        wait_for(lambda: subprocess.run(["umount", path], capture_output=True, check=False).returncode == 0, f"umount {path}")
