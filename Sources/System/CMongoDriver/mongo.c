// SPDX-License-Identifier: Apache-2.0

#include "tholos_mongo.h"

#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "libmongoc.h"

#define DECLARE(result, name, parameters) result (*name) parameters;
static struct { FUNCTIONS(DECLARE) } library;

struct tholos_mongo {
    bson_t reply;
    bson_error_t error;
    mongoc_uri_t *uri;
    mongoc_client_t *client;
    mongoc_client_session_t *session;
    uint32_t server;
};

static _Thread_local char unknown_option[128];

// The library's log may quote the address with its password, so only the names of ignored options are kept.
static void note(unsigned level, const char *domain, const char *message, void *context) {
    if (strstr(message, "Unsupported URI option") == message) snprintf(unknown_option, sizeof unknown_option, "%s", message);
}

const char *tholos_mongo_load(void) {
    static void *handle;
    // Version 1 comes first, because it also speaks to older servers.
    handle = dlopen("libmongoc-1.0.so.0", RTLD_NOW | RTLD_LOCAL);
    if (!handle) {
        static char reasons[1024];
        int length = snprintf(reasons, sizeof reasons, "%.500s; ", dlerror());
        handle = dlopen("libmongoc2.so.2", RTLD_NOW | RTLD_LOCAL);
        if (!handle) {
            snprintf(reasons + length, sizeof reasons - length, "%s", dlerror());
            return reasons;
        }
    }
#define LOAD(result, name, parameters) if (!(library.name = dlsym(handle, #name))) return dlerror();
    FUNCTIONS(LOAD)
    library.mongoc_init();
    library.mongoc_log_set_handler(note, NULL);
    return NULL;
}

const char *tholos_mongo_authority(const char *address) {
    static _Thread_local char path[PATH_MAX];
    bson_error_t error;
    mongoc_uri_t *uri = library.mongoc_uri_new_with_error(address, &error);
    if (!uri) return NULL;
    snprintf(path, sizeof path, "%s", library.mongoc_uri_get_option_as_utf8(uri, MONGOC_URI_TLSCAFILE, ""));
    library.mongoc_uri_destroy(uri);
    return path[0] ? path : NULL;
}

static const char *configure(tholos_mongo *mongo, const char *address, const char *password) {
    static _Thread_local bson_error_t error;
    unknown_option[0] = 0;
    mongoc_uri_t *uri = mongo->uri = library.mongoc_uri_new_with_error(address, &error);
    if (!uri) return "expected mongodb://USER:PASSWORD@HOST:PORT/DATABASE?OPTIONS with valid options and a percent-encoded login";
    if (unknown_option[0]) return unknown_option;
    if (library.mongoc_read_prefs_get_mode(library.mongoc_uri_get_read_prefs_t(uri)) != MONGOC_READ_PRIMARY) {
        return "the copy reads from the primary; remove readPreference";
    }
    if (password && !library.mongoc_uri_set_password(uri, password)) return "the password is not UTF-8";
    int32_t timeout = library.mongoc_uri_get_option_as_int32(uri, MONGOC_URI_SOCKETTIMEOUTMS, 60000);
    library.mongoc_uri_set_option_as_int32(uri, MONGOC_URI_SOCKETTIMEOUTMS, timeout);
    mongo->client = library.mongoc_client_new_from_uri_with_error(uri, &error);
    return mongo->client ? NULL : error.message;
}

tholos_mongo *tholos_mongo_open(const char *address, const char *password, const char **error) {
    tholos_mongo *mongo = aligned_alloc(_Alignof(tholos_mongo), sizeof *mongo);
    *error = "out of memory";
    if (!mongo) return NULL;
    memset(mongo, 0, sizeof *mongo);
    library.bson_init(&mongo->reply);
    *error = configure(mongo, address, password);
    if (!*error) return mongo;
    tholos_mongo_close(mongo);
    return NULL;
}

void tholos_mongo_close(tholos_mongo *mongo) {
    tholos_mongo_reset(mongo);
    library.mongoc_client_destroy(mongo->client);
    library.mongoc_uri_destroy(mongo->uri);
    library.bson_destroy(&mongo->reply);
    free(mongo);
}

const char *tholos_mongo_database(const tholos_mongo *mongo) { return library.mongoc_uri_get_database(mongo->uri); }

void tholos_mongo_reset(tholos_mongo *mongo) {
    library.mongoc_client_session_destroy(mongo->session);
    mongo->session = NULL;
}

static bool start_session(tholos_mongo *mongo) {
    mongoc_server_description_t *server = library.mongoc_client_select_server(mongo->client, true, NULL, &mongo->error);
    if (!server) return false;
    mongo->server = library.mongoc_server_description_id(server);
    library.mongoc_server_description_destroy(server);
    // The caller sets afterClusterTime itself.
    mongoc_session_opt_t *options = library.mongoc_session_opts_new();
    library.mongoc_session_opts_set_causal_consistency(options, false);
    mongo->session = library.mongoc_client_start_session(mongo->client, options, &mongo->error);
    library.mongoc_session_opts_destroy(options);
    return mongo->session != NULL;
}

tholos_mongo_result tholos_mongo_run(tholos_mongo *mongo, const char *database, const void *command, size_t size) {
    tholos_mongo_result result = {.error = mongo->error.message};
    memset(&mongo->error, 0, sizeof mongo->error);
    bson_t body, options;
    if (!library.bson_init_static(&body, command, size) || (!mongo->session && !start_session(mongo))) return result;
    library.bson_init(&options);
    library.bson_append_int32(&options, "serverId", -1, (int32_t)mongo->server);
    library.mongoc_client_session_append(mongo->session, &options, &mongo->error);
    library.bson_destroy(&mongo->reply);
    library.mongoc_client_command_with_opts(mongo->client, database, &body, NULL, &options, &mongo->reply, &mongo->error);
    library.bson_destroy(&options);
    result.is_login_failure = mongo->error.domain == MONGOC_ERROR_CLIENT && mongo->error.code == MONGOC_ERROR_CLIENT_AUTHENTICATE;
    if (library.bson_has_field(&mongo->reply, "ok")) {
        result.reply = library.bson_get_data(&mongo->reply);
        result.size = mongo->reply.len;
    }
    return result;
}
