// SPDX-License-Identifier: Apache-2.0

// Parses one HTTP/1 message with Boost.Beast. It has no size limits: the caller bounds what it passes in.
#ifndef THOLOS_HTTP_H
#define THOLOS_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct TholosHTTPParser TholosHTTPParser;

// Text that belongs to a parser, and is valid until that parser is fed again or freed.
typedef struct {
    const char *start;
    size_t count;
} TholosHTTPText;

typedef struct {
    TholosHTTPText name, value;
} TholosHTTPField;

typedef struct {
    // A request has a method and a target, and a response has a status.
    TholosHTTPText method, target;
    int status;
    // 10 for HTTP/1.0, and 11 for HTTP/1.1.
    int version;
    size_t field_count;
    bool keeps_alive;
    // Zero without a Content-Length header.
    uint64_t content_length;
} TholosHTTPHead;

typedef struct {
    // Bytes beyond this count must be passed again, together with more input.
    size_t consumed;
    // Empty unless the message is malformed.
    TholosHTTPText error;
    bool has_head;
    // Whether the next call consumes only body bytes. Otherwise it consumes none.
    bool expects_body;
    // Whether the body has no length, and so ends when the connection closes.
    bool ends_at_close;
    bool is_done;
} TholosHTTPProgress;

TholosHTTPParser *tholos_http_new(bool is_request);
void tholos_http_free(TholosHTTPParser *parser);

// Do not call it again after an error, or once the message is done.
TholosHTTPProgress tholos_http_feed(TholosHTTPParser *parser, const void *bytes, size_t count);

// These require a complete head.
TholosHTTPHead tholos_http_head(const TholosHTTPParser *parser);
TholosHTTPField tholos_http_field(const TholosHTTPParser *parser, size_t index);

#ifdef __cplusplus
}
#endif

#endif
