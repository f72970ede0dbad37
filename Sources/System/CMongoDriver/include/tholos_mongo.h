// SPDX-License-Identifier: Apache-2.0

// Commands to the primary of a MongoDB deployment, through libmongoc, which is loaded on demand.

#pragma once

#include <stdbool.h>
#include <stddef.h>

typedef struct tholos_mongo tholos_mongo;

/// Its pointers are valid until the next command.
typedef struct {
    /// The server's reply, which may report a failure. NULL if none came.
    const void *reply;
    size_t size;
    /// Why no reply came.
    const char *error;
    bool is_login_failure;
} tholos_mongo_result;

/// Loads libmongoc. Returns NULL, or why it failed. Call it once, before the other functions.
const char *tholos_mongo_load(void);

/// The `tlsCAFile` of an address, or NULL. It is valid until the thread's next call.
const char *tholos_mongo_authority(const char *address);

/// A client for one thread at a time. `password` may be NULL. On failure it returns NULL and sets `error`.
tholos_mongo *tholos_mongo_open(const char *address, const char *password, const char **error);

void tholos_mongo_close(tholos_mongo *mongo);

/// The database in the address, or NULL.
const char *tholos_mongo_database(const tholos_mongo *mongo);

/// Commands go to one server in one session, as cursors require. After this call, the next command chooses both again.
void tholos_mongo_reset(tholos_mongo *mongo);

tholos_mongo_result tholos_mongo_run(tholos_mongo *mongo, const char *database, const void *command, size_t size);
