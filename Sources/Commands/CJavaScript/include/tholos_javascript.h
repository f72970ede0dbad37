// SPDX-License-Identifier: Apache-2.0

// JavaScriptCore for the shell, loaded on demand, with the scripts in `library`.
// A script waits for the database in the middle of a call, so the engine has a thread of its own. It takes turns with the caller.

#pragma once

#include <stdbool.h>

/// Starts the process's one engine. Returns NULL, or why it failed. A running script is ended once `is_interrupted` returns true.
const char *tholos_javascript_start(bool (*is_interrupted)(void));

/// Gives the engine a statement, or the answer to its last request, and waits for its next request.
/// The request is valid until the next call. It is NULL when the statement has ended.
const char *tholos_javascript_exchange(const char *message);

/// An entry of the process's environment as `NAME=value`, or NULL behind the last. Swift does not admit `environ`.
const char *tholos_environment_entry(long index);
