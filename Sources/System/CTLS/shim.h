// SPDX-License-Identifier: Apache-2.0

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

// Swift cannot import macros that take arguments.
static inline uint64_t tholos_no_renegotiation(void) { return SSL_OP_NO_RENEGOTIATION; }
static inline uint64_t tholos_legacy_server_connect(void) { return SSL_OP_LEGACY_SERVER_CONNECT; }
static inline long tholos_set_minimum_version(SSL_CTX *context, int version) { return SSL_CTX_set_min_proto_version(context, version); }
static inline long tholos_set_signatures(SSL_CTX *context, const char *list) { return SSL_CTX_set1_sigalgs_list(context, list); }
static inline long tholos_set_groups(SSL_CTX *context, const char *list) { return SSL_CTX_set1_groups_list(context, list); }
static inline long tholos_add_to_chain(SSL_CTX *context, X509 *certificate) { return SSL_CTX_add1_chain_cert(context, certificate); }
static inline void tholos_set_mode(SSL_CTX *context, unsigned mode) { SSL_CTX_set_mode(context, mode); }
static inline void tholos_set_session_limit(SSL_CTX *context, long count) { SSL_CTX_sess_set_cache_size(context, count); }
static inline void tholos_set_server_name(SSL *connection, const char *name) { SSL_set_tlsext_host_name(connection, name); }
static inline int tholos_chain_length(X509_STORE_CTX *check) { return sk_X509_num(X509_STORE_CTX_get0_chain(check)); }
