/*
 * Holds up what goes from site to site: passes ethernet frames between pairs of interfaces, each after a while. Not every
 * kernel has netem.
 * usage: delay MS INTERFACE OTHER [INTERFACE OTHER]...; says "ready", runs until it is killed
 */
#include <arpa/inet.h>
#include <errno.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { MOST_PORTS = 16, BUFFER = 8 << 20, IDLE_MS = 1000 };

struct frame {
  struct frame *next;
  double due;
  size_t size;
  char data[];
};

/* With what is to leave through it, oldest first. */
struct port {
  int fd;
  struct frame *first, **last;
};

static double now_ms(void)
{
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static void require(int is_good, const char *what)
{
  if (is_good) return;
  perror(what);
  exit(1);
}

static int open_port(const char *name)
{
  int fd = socket(AF_PACKET, SOCK_RAW, htons(ETH_P_ALL)), one = 1, size = BUFFER;
  struct sockaddr_ll at = {
      .sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL), .sll_ifindex = (int)if_nametoindex(name)};
  require(fd >= 0 && at.sll_ifindex != 0, name);
  /* Frames come unfinished, larger than the wire's and without checksums: their header says so and is passed on. */
  require(setsockopt(fd, SOL_PACKET, PACKET_VNET_HDR, &one, sizeof one) == 0, "PACKET_VNET_HDR");
  (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, &size, sizeof size);
  (void)setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &size, sizeof size);
  require(bind(fd, (struct sockaddr *)&at, sizeof at) == 0, "bind");
  struct packet_mreq all = {.mr_ifindex = at.sll_ifindex, .mr_type = PACKET_MR_PROMISC};
  require(setsockopt(fd, SOL_PACKET, PACKET_ADD_MEMBERSHIP, &all, sizeof all) == 0, "PACKET_MR_PROMISC");
  return fd;
}

/* Returns how long the next frame has to wait. */
static double send_due(struct port *port)
{
  double now = now_ms();
  while (port->first != NULL && port->first->due <= now) {
    struct frame *frame = port->first;
    if (write(port->fd, frame->data, frame->size) < 0 && errno != ENOBUFS) perror("write");
    port->first = frame->next;
    if (port->first == NULL) port->last = &port->first;
    free(frame);
  }
  return port->first == NULL ? IDLE_MS : port->first->due - now;
}

static void receive(int fd, struct port *other, double delay)
{
  static char data[1 << 17];
  struct sockaddr_ll from;
  socklen_t length = sizeof from;
  ssize_t size;
  while ((size = recvfrom(fd, data, sizeof data, MSG_DONTWAIT, (struct sockaddr *)&from, &length)) >= 0) {
    if (from.sll_pkttype == PACKET_OUTGOING) continue;
    struct frame *frame = malloc(sizeof *frame + (size_t)size);
    require(frame != NULL, "malloc");
    frame->next = NULL;
    frame->due = now_ms() + delay;
    frame->size = (size_t)size;
    memcpy(frame->data, data, frame->size);
    *other->last = frame;
    other->last = &frame->next;
  }
}

int main(int count, char **arguments)
{
  int ports = count - 2;
  if (ports < 2 || ports % 2 != 0 || ports > MOST_PORTS) return 2;
  double delay = atof(arguments[1]);
  struct port port[MOST_PORTS];
  struct pollfd readable[MOST_PORTS];
  for (int i = 0; i < ports; i++) {
    port[i] = (struct port){open_port(arguments[i + 2]), NULL, &port[i].first};
    readable[i] = (struct pollfd){port[i].fd, POLLIN, 0};
  }
  puts("ready");
  fflush(stdout);
  for (;;) {
    double wait = IDLE_MS;
    for (int i = 0; i < ports; i++) {
      double next = send_due(&port[i]);
      if (next < wait) wait = next;
    }
    (void)poll(readable, (nfds_t)ports, (int)wait + 1);
    for (int i = 0; i < ports; i++) receive(port[i].fd, &port[i ^ 1], delay);
  }
}
