// SPDX-License-Identifier: Apache-2.0

// HTTP requests with AWS Signature Version 4, through libcurl.
// libcurl is loaded on demand: it brings some twenty libraries that a server would otherwise load at each start.

#pragma once

#include <stdbool.h>
#include <stddef.h>

typedef struct tholos_curl tholos_curl;

typedef struct {
    /// The HTTP status, or 0 if no whole response came.
    long status;
    /// The size of the response's body.
    size_t size;
    /// If the status is 0: why, until the next request.
    const char *error;
    /// Whether no connection could be made.
    bool is_unreachable;
    /// Whether another attempt would fail in the same way.
    bool is_permanent;
} tholos_curl_result;

/// Loads libcurl. Returns NULL, or why it failed. Call it once, before the other functions.
const char *tholos_curl_load(void);

/// A handle for one thread at a time, which keeps its connection open. Returns NULL on failure.
/// If `provider` is NULL, it signs nothing. `authority` may be NULL too.
tholos_curl *tholos_curl_open(const char *provider, const char *key, const char *secret, const char *authority);

void tholos_curl_close(tholos_curl *curl);

/// Sends a request, and puts the response's body into `output`. `headers` has one header a line.
tholos_curl_result tholos_curl_send(tholos_curl *curl, const char *method, const char *url, const char *headers, const void *body,
                                    size_t body_size, void *output, size_t capacity);

/// A header of the last response, or NULL.
const char *tholos_curl_header(tholos_curl *curl, const char *name);
