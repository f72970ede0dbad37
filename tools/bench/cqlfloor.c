// SPDX-License-Identifier: Apache-2.0
// cqlfloor: the least that a CQL server can cost on this machine. It answers cqlload's requests with
// fixed bytes of the right size and stores nothing, so its requests per CPU second are what the kernel's
// sockets alone allow: the limit to state a node's figures against.
//
//   cc -O2 -o cqlfloor cqlfloor.c
//   cqlfloor PORT [RESULT-BYTES]     listens on 127.0.0.1; 210 bytes is one row of cqlload's table
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { HEADER = 9, STARTUP = 1, READY = 2, RESULT = 8, PREPARE = 9, EXECUTE = 10 };
enum { VOID = 1, ROWS = 2, PREPARED = 4, INPUT_MAX = 1 << 16, OUTPUT_MAX = 1 << 22 };

typedef struct { int socket; size_t filled; uint8_t input[INPUT_MAX]; } Connection;

static uint8_t output[OUTPUT_MAX];
static uint32_t result_bytes = 210;

// Writes the response to `request` at `to` and returns its length.
static size_t respond(const uint8_t *request, uint8_t *to) {
  uint8_t opcode = request[4];
  uint32_t length = opcode == STARTUP ? 0 : opcode == PREPARE ? 22 : opcode == EXECUTE ? result_bytes : 4;
  uint32_t wire_length = htonl(length);
  memcpy(to, (uint8_t[]){0x84, 0, request[2], request[3], opcode == STARTUP ? READY : RESULT}, 5);
  memcpy(to + 5, &wire_length, 4);
  memset(to + HEADER, 0, length);
  if (length) to[HEADER + 3] = opcode == PREPARE ? PREPARED : opcode == EXECUTE ? ROWS : VOID;
  if (opcode == PREPARE) to[HEADER + 5] = 16;  // the length of the statement's id
  return HEADER + length;
}

// Answers every complete request; returns 0 when the connection has ended.
static int serve(Connection *c) {
  ssize_t count = read(c->socket, c->input + c->filled, INPUT_MAX - c->filled);
  if (count <= 0) return 0;
  c->filled += count;
  size_t used = 0, written = 0;
  while (c->filled - used >= HEADER && written + HEADER + result_bytes + 22 <= OUTPUT_MAX) {
    uint32_t length;
    memcpy(&length, c->input + used + 5, 4);
    if (c->filled - used < HEADER + (size_t)ntohl(length)) break;
    written += respond(c->input + used, output + written);
    used += HEADER + ntohl(length);
  }
  memmove(c->input, c->input + used, c->filled -= used);
  return !written || write(c->socket, output, written) == (ssize_t)written;
}

int main(int argc, char **argv) {
  if (argc < 2) return fputs("usage: cqlfloor PORT [RESULT-BYTES]\n", stderr), 2;
  if (argc > 2) result_bytes = atoi(argv[2]) < 4 ? 4 : atoi(argv[2]);
  int on = 1, listener = socket(AF_INET, SOCK_STREAM, 0), poller = epoll_create1(0);
  struct sockaddr_in address = {AF_INET, htons(atoi(argv[1])), {htonl(INADDR_LOOPBACK)}};
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(listener, (void *)&address, sizeof address) || listen(listener, 128)) perror("cqlfloor"), exit(1);
  epoll_ctl(poller, EPOLL_CTL_ADD, listener, &(struct epoll_event){EPOLLIN, {.ptr = NULL}});
  for (struct epoll_event events[64];;) {
    for (int count = epoll_wait(poller, events, 64, -1), i = 0; i < count; i++) {
      Connection *c = events[i].data.ptr;
      if (!c) {
        c = calloc(1, sizeof *c);
        c->socket = accept(listener, NULL, NULL);
        setsockopt(c->socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        epoll_ctl(poller, EPOLL_CTL_ADD, c->socket, &(struct epoll_event){EPOLLIN, {.ptr = c}});
      } else if (!serve(c)) {
        close(c->socket);
        free(c);
      }
    }
  }
}
