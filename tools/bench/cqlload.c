// SPDX-License-Identifier: Apache-2.0
// cqlload: a small, fast CQL native-protocol (v4) load generator, independent of any driver.
// Runs the same prepared statements against any CQL server and reports throughput, latency
// percentiles and, given the server's pid, operations per second of server CPU time.
//
//   cqlload -h 127.0.0.1 -p 9042 -w write|read|mixed|scan -n OPS -k KEYS -c CONNS -d DEPTH [-P PID] [-r RF] [-L CL] [-T seconds] [-C]
//           [-u USER, whose password is in THOLOS_PASSWORD]
//
// Table: stress.standard1 (key blob PRIMARY KEY, c0..c4 blob), 10-byte keys, 5 x 34-byte values: the
// shape of cassandra-stress's default. -C creates keyspace and table first. scan: stress.wide
// (pk blob, ck int, v blob) 100 rows a partition, reads a slice of 50.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#ifdef TLS
#include "cqlload-tls.h"
#else
#define start_tls(socket) 1
#endif

static const char *host = "127.0.0.1", *work = "write", *user;
static int port = 9042, conns = 16, depth = 16, pid = 0, rf = 1, create = 0, cl = 1;
static long ops = 1000000, keys = 1000000;
static double maxsecs = 600;

#define MAXD 512
typedef struct { int fd; uint8_t *in; size_t inlen, incap; uint8_t *out; size_t outlen, outcap; uint64_t start[MAXD]; int kind[MAXD]; int freed[MAXD]; int nfree; } Conn;

static uint64_t now_ns(void) { struct timespec t; clock_gettime(CLOCK_MONOTONIC, &t); return t.tv_sec * 1000000000ull + t.tv_nsec; }
static uint64_t rng = 0x9E3779B97F4A7C15ull;
static uint64_t rnd(void) { rng ^= rng << 13; rng ^= rng >> 7; rng ^= rng << 17; return rng; }

// log-linear histogram: 64 powers x 32 sub-buckets
static uint64_t hist[64 * 32], hcount;
static void hadd(uint64_t v) { if (!v) v = 1; int p = 63 - __builtin_clzll(v); int s = p >= 5 ? (v >> (p - 5)) & 31 : (v << (5 - p)) & 31; hist[p * 32 + s]++; hcount++; }
static double hpct(double q) { uint64_t want = hcount * q, c = 0; for (int i = 0; i < 64 * 32; i++) { c += hist[i]; if (c > want) { int p = i / 32, s = i % 32; double lo = (double)(1ull << p) * (1 + s / 32.0); return lo; } } return 0; }

static void die(const char *m) { perror(m); exit(1); }
static void need(Conn *c, size_t n) { if (c->outlen + n > c->outcap) { c->outcap = (c->outlen + n) * 2; c->out = realloc(c->out, c->outcap); } }
static void p8(Conn *c, uint8_t v) { need(c, 1); c->out[c->outlen++] = v; }
static void p16(Conn *c, uint16_t v) { p8(c, v >> 8); p8(c, v); }
static void p32(Conn *c, uint32_t v) { p16(c, v >> 16); p16(c, v); }
static void pbytes(Conn *c, const void *b, size_t n) { need(c, n); memcpy(c->out + c->outlen, b, n); c->outlen += n; }
static size_t head(Conn *c, int stream, int op) { p8(c, 4); p8(c, 0); p16(c, stream); p8(c, op); size_t at = c->outlen; p32(c, 0); return at; }
static void fin(Conn *c, size_t at) { uint32_t n = htonl(c->outlen - at - 4); memcpy(c->out + at, &n, 4); }

static int dial(void) {
  int f = socket(AF_INET, SOCK_STREAM, 0); struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons(port)};
  a.sin_addr.s_addr = inet_addr(host); if (connect(f, (void *)&a, sizeof a)) die("connect"); int o = 1; setsockopt(f, IPPROTO_TCP, TCP_NODELAY, &o, sizeof o);
  if (!start_tls(f)) die("TLS handshake");
  return f; }
static void flushsync(Conn *c) { size_t o = 0; while (o < c->outlen) { ssize_t n = write(c->fd, c->out + o, c->outlen - o); if (n <= 0) die("write"); o += n; } c->outlen = 0; }
static uint8_t *reply(Conn *c, int *op, uint32_t *len) {
  static uint8_t *buf; static size_t cap; uint8_t h[9]; size_t o = 0;
  while (o < 9) { ssize_t n = read(c->fd, h + o, 9 - o); if (n <= 0) die("read"); o += n; }
  memcpy(len, h + 5, 4); *len = ntohl(*len); *op = h[4]; if (*len > cap) { free(buf); buf = malloc(cap = *len + 16); if (!buf) die("malloc"); }
  o = 0; while (o < *len) { ssize_t n = read(c->fd, buf + o, *len - o); if (n <= 0) die("read"); o += n; } return buf; }
static void query(Conn *c, const char *q, int fatal) {
  size_t at = head(c, 0, 7); p32(c, strlen(q)); pbytes(c, q, strlen(q)); p16(c, 1); p8(c, 0); fin(c, at); flushsync(c);
  int op; uint32_t len; uint8_t *b = reply(c, &op, &len); if (op == 0) { uint16_t l; memcpy(&l, b + 4, 2); l = ntohs(l); fprintf(stderr, "%s: %.*s\n", q, l, b + 6); if (fatal) exit(1); } }
static int prepare(Conn *c, const char *q, uint8_t *id, int v5meta) {
  (void)v5meta; size_t at = head(c, 0, 9); p32(c, strlen(q)); pbytes(c, q, strlen(q)); fin(c, at); flushsync(c);
  int op; uint32_t len; uint8_t *b = reply(c, &op, &len); if (op != 8) { uint16_t l; memcpy(&l, b + 4, 2); l = ntohs(l); fprintf(stderr, "prepare failed: %.*s\n", l, b + 6); exit(1); }
  uint16_t n; memcpy(&n, b + 4, 2); n = ntohs(n); memcpy(id, b + 6, n); return n; }
static void startup(Conn *c) {
  size_t at = head(c, 0, 1); p16(c, 1); p16(c, 11); pbytes(c, "CQL_VERSION", 11); p16(c, 5); pbytes(c, "3.0.0", 5); fin(c, at); flushsync(c);
  int op; uint32_t len; reply(c, &op, &len);
  if (op == 3 && user) {  // AUTHENTICATE, answered by SASL PLAIN
    const char *password = getenv("THOLOS_PASSWORD") ?: "";
    at = head(c, 0, 15); p32(c, 2 + strlen(user) + strlen(password));
    p8(c, 0); pbytes(c, user, strlen(user)); p8(c, 0); pbytes(c, password, strlen(password));
    fin(c, at); flushsync(c); reply(c, &op, &len);
  }
  if (op != 2 && op != 16) { fprintf(stderr, "startup: opcode %d\n", op); exit(1); } }

static uint8_t idw[64], idr[64], idsw[64], idsr[64]; static int lw, lr, lsw, lsr;
static void keyof(uint64_t k, char *b) { snprintf(b, 11, "%010lx", (unsigned long)(k * 0x9E3779B97F4A7C15ull >> 24) & 0xffffffffff); }
static uint64_t seq;
static uint8_t noise[1 << 16];

static void op1(Conn *c, int s) {
  int kind = work[0] == 'w' ? 0 : work[0] == 'r' ? 1 : work[0] == 'm' ? (rnd() & 3 ? 1 : 0) : work[0] == 's' ? 3 : 2;
  c->kind[s] = kind; c->start[s] = now_ns(); char k[16]; uint64_t key = (kind == 0 && work[0] == 'w') || kind == 2 ? seq++ : rnd() % keys;
  size_t at = head(c, s, 10);
  if (kind == 0) { keyof(key % keys, k); p16(c, lw); pbytes(c, idw, lw); p16(c, cl); p8(c, 1); p16(c, 6); p32(c, 10); pbytes(c, k, 10); for (int i = 0; i < 5; i++) { p32(c, 34); pbytes(c, noise + rnd() % 65000, 34); } }
  else if (kind == 1) { keyof(key, k); p16(c, lr); pbytes(c, idr, lr); p16(c, cl); p8(c, 1); p16(c, 1); p32(c, 10); pbytes(c, k, 10); }
  else if (kind == 2) { keyof(key / 100, k); p16(c, lsw); pbytes(c, idsw, lsw); p16(c, cl); p8(c, 1); p16(c, 3); p32(c, 10); pbytes(c, k, 10); p32(c, 4); p32(c, key % 100); p32(c, 64); pbytes(c, noise + rnd() % 65000, 64); }
  else { keyof(rnd() % (keys / 100 ? keys / 100 : 1), k); p16(c, lsr); pbytes(c, idsr, lsr); p16(c, cl); p8(c, 1); p16(c, 3); p32(c, 10); pbytes(c, k, 10); int a = rnd() % 50; p32(c, 4); p32(c, a); p32(c, 4); p32(c, a + 50); }
  fin(c, at); }

static double cpu(void) { if (!pid) return 0; char p[64]; snprintf(p, 64, "/proc/%d/stat", pid); FILE *f = fopen(p, "r"); if (!f) return 0; char b[1024]; size_t n = fread(b, 1, 1023, f); fclose(f); b[n] = 0; char *q = strrchr(b, ')'); unsigned long u, s; sscanf(q + 2, "%*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu", &u, &s); return (u + s) / (double)sysconf(_SC_CLK_TCK); }

int main(int argc, char **argv) {
  int o; while ((o = getopt(argc, argv, "h:p:w:n:k:c:d:P:r:L:T:Cu:")) > 0) switch (o) { case 'h': host = optarg; break; case 'p': port = atoi(optarg); break; case 'w': work = optarg; break; case 'n': ops = atol(optarg); break; case 'k': keys = atol(optarg); break; case 'c': conns = atoi(optarg); break; case 'd': depth = atoi(optarg); break; case 'P': pid = atoi(optarg); break; case 'r': rf = atoi(optarg); break; case 'L': cl = atoi(optarg); break; case 'T': maxsecs = atof(optarg); break; case 'u': user = optarg; break; case 'C': create = 1; break; default: return 2; }
  if (depth > MAXD) depth = MAXD;
  for (size_t i = 0; i < sizeof noise; i++) noise[i] = rnd();
  Conn *cs = calloc(conns, sizeof *cs); int ep = epoll_create1(0);
  for (int i = 0; i < conns; i++) { cs[i].fd = dial(); startup(&cs[i]); }
  Conn *a = &cs[0]; char q[512];
  if (create) { snprintf(q, 512, "CREATE KEYSPACE IF NOT EXISTS stress WITH replication = {'class':'SimpleStrategy','replication_factor':%d}", rf); query(a, q, 1);
    query(a, "CREATE TABLE IF NOT EXISTS stress.standard1 (key blob PRIMARY KEY, c0 blob, c1 blob, c2 blob, c3 blob, c4 blob)", 1);
    query(a, "CREATE TABLE IF NOT EXISTS stress.wide (pk blob, ck int, v blob, PRIMARY KEY (pk, ck))", 1); sleep(1); }
  lw = prepare(a, "INSERT INTO stress.standard1 (key,c0,c1,c2,c3,c4) VALUES (?,?,?,?,?,?)", idw, 0);
  lr = prepare(a, "SELECT key,c0,c1,c2,c3,c4 FROM stress.standard1 WHERE key = ?", idr, 0);
  lsw = prepare(a, "INSERT INTO stress.wide (pk,ck,v) VALUES (?,?,?)", idsw, 0);
  lsr = prepare(a, "SELECT ck,v FROM stress.wide WHERE pk = ? AND ck >= ? AND ck < ?", idsr, 0);
  for (int i = 0; i < conns; i++) { Conn *c = &cs[i]; fcntl(c->fd, F_SETFL, O_NONBLOCK); c->in = malloc(c->incap = 1 << 18); struct epoll_event e = {.events = EPOLLIN, .data.u32 = i}; epoll_ctl(ep, EPOLL_CTL_ADD, c->fd, &e); }
  double c0 = cpu(); uint64_t t0 = now_ns(), errs = 0, rows = 0; long sent = 0, done = 0; char firsterr[256] = "";
  for (int d = 0; d < depth; d++) for (int i = 0; i < conns && sent < ops; i++, sent++) op1(&cs[i], d);
  for (int i = 0; i < conns; i++) { ssize_t n = write(cs[i].fd, cs[i].out, cs[i].outlen); if (n > 0) { memmove(cs[i].out, cs[i].out + n, cs[i].outlen - n); cs[i].outlen -= n; } }
  while (done < sent) {
    struct epoll_event ev[256]; int n = epoll_wait(ep, ev, 256, 200); uint64_t tn = now_ns(); int stop = (tn - t0) * 1e-9 > maxsecs;
    if (stop && n == 0 && (tn - t0) * 1e-9 > maxsecs + 15) { fprintf(stderr, "gave up with %ld unanswered\n", sent - done); break; }
    for (int k = 0; k < n; k++) { Conn *c = &cs[ev[k].data.u32]; ssize_t r = read(c->fd, c->in + c->inlen, c->incap - c->inlen); if (r == 0) { fprintf(stderr, "connection closed by server\n"); exit(1); } if (r < 0) { if (errno == EAGAIN) goto wr; die("read"); } c->inlen += r; size_t used = 0; tn = now_ns();
      while (c->inlen - used >= 9) { uint32_t len; memcpy(&len, c->in + used + 5, 4); len = ntohl(len); if (c->inlen - used < 9 + len) { if (9 + len > c->incap) c->in = realloc(c->in, c->incap = 2 * (9 + len)); break; }
        int s = c->in[used + 2] << 8 | c->in[used + 3]; int op = c->in[used + 4]; hadd(tn - c->start[s]); done++;
        if (op == 0) { errs++; if (!firsterr[0]) { uint16_t l; memcpy(&l, c->in + used + 13, 2); l = ntohs(l); snprintf(firsterr, 256, "%.*s", l > 200 ? 200 : l, c->in + used + 15); } }
        else if ((c->kind[s] == 1 || c->kind[s] == 3) && len > 180) rows++;  // longer than an empty result with its metadata
        used += 9 + len; if (sent < ops && !stop) { op1(c, s); sent++; } }
      memmove(c->in, c->in + used, c->inlen - used); c->inlen -= used;
    wr: if (c->outlen) { ssize_t w = write(c->fd, c->out, c->outlen); if (w > 0) { memmove(c->out, c->out + w, c->outlen - w); c->outlen -= w; } if (c->outlen) { struct epoll_event e = {.events = EPOLLIN | EPOLLOUT, .data.u32 = ev[k].data.u32}; epoll_ctl(ep, EPOLL_CTL_MOD, c->fd, &e); } else if (ev[k].events & EPOLLOUT) { struct epoll_event e = {.events = EPOLLIN, .data.u32 = ev[k].data.u32}; epoll_ctl(ep, EPOLL_CTL_MOD, c->fd, &e); } } } }
  double secs = (now_ns() - t0) * 1e-9, cs1 = cpu() - c0;
  printf("{\"work\":\"%s\",\"ops\":%ld,\"secs\":%.2f,\"ops_per_s\":%.0f,\"server_cpu_s\":%.2f,\"ops_per_cpu_s\":%.0f,\"p50_us\":%.0f,\"p99_us\":%.0f,\"p999_us\":%.0f,\"errors\":%lu,\"rows\":%lu%s%s%s}\n", work, done, secs, done / secs, cs1, cs1 > 0 ? done / cs1 : 0, hpct(.5) / 1e3, hpct(.99) / 1e3, hpct(.999) / 1e3, errs, rows, firsterr[0] ? ",\"first_error\":\"" : "", firsterr, firsterr[0] ? "\"" : "");
  return errs ? 1 : 0; }
