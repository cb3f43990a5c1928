/* Unix sockets with a deadline on every step: no SIGPIPE, nothing inherited by exec. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

enum io { IO_OK, IO_TIMEOUT, IO_BROKEN, IO_DENIED, IO_MEMORY };

/* Returns an unconnected non-blocking socket (SOCK_STREAM or SOCK_DGRAM), or −1. */
int socket_create(int type);
/* IO_DENIED: this process may not connect there. */
enum io socket_connect(int fd, const char *path);
/* Sends all buffers, or fails. Modifies `pieces`. */
enum io socket_send(int fd, struct iovec *pieces, size_t count, int64_t deadline);
/* Receives exactly `size` bytes, or fails. */
enum io socket_receive(int fd, void *data, size_t size, int64_t deadline);
