# SPDX-License-Identifier: Apache-2.0
"""The seeds of property tests. tools/checks/soak runs each test file that imports this, with fresh ones."""

import os


def seeds(count: int, thorough: int | None = None) -> range:
    """`count` seeds from THOLOS_FIRST_SEED, or 0. THOLOS_TEST_SEEDS sets another count, and THOLOS_THOROUGH a higher one."""
    first = int(os.environ.get("THOLOS_FIRST_SEED", "0"))
    if "THOLOS_THOROUGH" in os.environ:
        count = thorough or 10 * count
    return range(first, first + int(os.environ.get("THOLOS_TEST_SEEDS", count)))
