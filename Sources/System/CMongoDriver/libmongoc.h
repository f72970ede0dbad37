// SPDX-License-Identifier: Apache-2.0

// The part of the binary interface that libmongoc 1 and 2 share. Their own headers would tie a build to one of them:
// they align `bson_t` differently, and those of version 2 move to another folder with each release.
#ifndef THOLOS_LIBMONGOC_H
#define THOLOS_LIBMONGOC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Version 1 needs this alignment, and version 2 less.
typedef struct {
    _Alignas(128) uint32_t flags;
    uint32_t len;
    uint8_t storage[120];
} bson_t;

typedef struct {
    _Alignas(8) uint32_t domain;
    uint32_t code;
    char message[504];
} bson_error_t;

typedef struct mongoc_client mongoc_client_t;
typedef struct mongoc_client_session mongoc_client_session_t;
typedef struct mongoc_read_prefs mongoc_read_prefs_t;
typedef struct mongoc_server_description mongoc_server_description_t;
typedef struct mongoc_session_opt mongoc_session_opt_t;
typedef struct mongoc_uri mongoc_uri_t;

enum { MONGOC_READ_PRIMARY = 1, MONGOC_ERROR_CLIENT = 1, MONGOC_ERROR_CLIENT_AUTHENTICATE = 11 };
#define MONGOC_URI_SOCKETTIMEOUTMS "sockettimeoutms"
#define MONGOC_URI_TLSCAFILE "tlscafile"

// X(result, name, parameters)
#define FUNCTIONS(X) \
    X(bool, bson_append_int32, (bson_t *, const char *, int, int32_t)) \
    X(void, bson_destroy, (bson_t *)) \
    X(const uint8_t *, bson_get_data, (const bson_t *)) \
    X(bool, bson_has_field, (const bson_t *, const char *)) \
    X(void, bson_init, (bson_t *)) \
    X(bool, bson_init_static, (bson_t *, const uint8_t *, size_t)) \
    X(bool, mongoc_client_command_with_opts, \
      (mongoc_client_t *, const char *, const bson_t *, const mongoc_read_prefs_t *, const bson_t *, bson_t *, bson_error_t *)) \
    X(void, mongoc_client_destroy, (mongoc_client_t *)) \
    X(mongoc_client_t *, mongoc_client_new_from_uri_with_error, (const mongoc_uri_t *, bson_error_t *)) \
    X(mongoc_server_description_t *, mongoc_client_select_server, \
      (mongoc_client_t *, bool, const mongoc_read_prefs_t *, bson_error_t *)) \
    X(bool, mongoc_client_session_append, (const mongoc_client_session_t *, bson_t *, bson_error_t *)) \
    X(void, mongoc_client_session_destroy, (mongoc_client_session_t *)) \
    X(mongoc_client_session_t *, mongoc_client_start_session, (mongoc_client_t *, const mongoc_session_opt_t *, bson_error_t *)) \
    X(void, mongoc_init, (void)) \
    X(void, mongoc_log_set_handler, (void (*)(unsigned, const char *, const char *, void *), void *)) \
    X(unsigned, mongoc_read_prefs_get_mode, (const mongoc_read_prefs_t *)) \
    X(void, mongoc_server_description_destroy, (mongoc_server_description_t *)) \
    X(uint32_t, mongoc_server_description_id, (const mongoc_server_description_t *)) \
    X(void, mongoc_session_opts_destroy, (mongoc_session_opt_t *)) \
    X(mongoc_session_opt_t *, mongoc_session_opts_new, (void)) \
    X(void, mongoc_session_opts_set_causal_consistency, (mongoc_session_opt_t *, bool)) \
    X(void, mongoc_uri_destroy, (mongoc_uri_t *)) \
    X(const char *, mongoc_uri_get_database, (const mongoc_uri_t *)) \
    X(int32_t, mongoc_uri_get_option_as_int32, (const mongoc_uri_t *, const char *, int32_t)) \
    X(const char *, mongoc_uri_get_option_as_utf8, (const mongoc_uri_t *, const char *, const char *)) \
    X(const mongoc_read_prefs_t *, mongoc_uri_get_read_prefs_t, (const mongoc_uri_t *)) \
    X(mongoc_uri_t *, mongoc_uri_new_with_error, (const char *, bson_error_t *)) \
    X(bool, mongoc_uri_set_option_as_int32, (mongoc_uri_t *, const char *, int32_t)) \
    X(bool, mongoc_uri_set_password, (mongoc_uri_t *, const char *))

#endif
