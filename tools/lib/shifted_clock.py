# SPDX-License-Identifier: Apache-2.0
"""A wall clock for nodes that can be set while they run."""

import struct
import subprocess
from pathlib import Path


class ShiftedClock:
    """Programs use it if their command begins with `prefix`. It keeps two files in `folder`."""

    def __init__(self, folder: Path, seconds: int = 0) -> None:
        library = folder / "clock.so"
        source = Path(__file__).with_name("shifted-clock.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-o", library, source, "-ldl"], check=True)
        self.file = folder / "clock-shift"
        self.file.touch()
        self.shift(seconds)
        self.prefix = ["env", f"LD_PRELOAD={library}", f"CLOCK_FILE={self.file}"]

    def shift(self, seconds: int) -> None:
        """Puts the clock so many seconds ahead of the machine's."""
        # The programs have mapped the file, so it must not be truncated.
        with self.file.open("r+b") as file:
            file.write(struct.pack("q", seconds))
