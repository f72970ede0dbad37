# SPDX-License-Identifier: Apache-2.0
"""The pytest plugin of all suites. With THOLOS_NO_SKIPS=1, a test that lacks a tool or a privilege fails instead of skipping."""

import functools
import gc
import os
import subprocess
from collections.abc import Generator
from pathlib import Path

import pytest
from cassandra.cluster import Cluster
from nodes import BINARY


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "measures: depends on a time or a resident size, and so fails only if three runs do")
    # By default the collector takes a quarter of the time in which each process reads the tests.
    gc.set_threshold(50_000)
    # By default the driver gives up after 2 and 5 s, which a debug build on a busy machine can exceed.
    Cluster.__init__ = functools.partialmethod(Cluster.__init__, control_connection_timeout=20, connect_timeout=20)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    # A busy machine spoils some measurements, but a fault of the product spoils them all. No other test gets a second run.
    for item in items:
        if item.get_closest_marker("measures"):
            item.add_marker(pytest.mark.flaky(reruns=2, reruns_delay=1))


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    # Each line is written at once, so that a run that is killed leaves its durations too.
    if (path := os.environ.get("TEST_DURATIONS")) and "PYTEST_XDIST_WORKER" not in os.environ:
        with Path(path).open("a") as durations:
            print(f"{report.duration:.3f} {report.when} {report.nodeid}", file=durations)


@functools.cache
def has_s2() -> bool:
    return b"libs2.so" in subprocess.check_output(["ldd", BINARY])


def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    # Many tests and pages use a 2dsphere index in passing, so the refusal tells which ones need S2.
    if report.failed and "needs the S2 geometry library" in report.longreprtext and not has_s2():
        report.outcome = "skipped"
        report.longrepr = (report.location[0], (report.location[1] or 0) + 1, "needs a build with S2")
    if report.skipped and os.environ.get("THOLOS_NO_SKIPS") and isinstance(report.longrepr, tuple):
        reason = report.longrepr[2]
        # Other projects' test data stays optional.
        if "THOLOS_TEST_VECTORS" not in reason:
            report.outcome = "failed"
            report.longrepr = f"{reason}; THOLOS_NO_SKIPS forbids that"
    return report


# The linter's environment has no pytest, so mypy would refuse this as a decorator.
pytest.hookimpl(wrapper=True)(pytest_runtest_makereport)
