# SPDX-License-Identifier: Apache-2.0
"""Workloads that take turns on MongoDB, Tholos and an earlier Tholos."""
