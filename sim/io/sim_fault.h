/* Faults of the simulated world: one table, and the calls by which a harness switches them on, causes them by
 * hand, and sees what they did. Only the simulator's harness (and the programs of the simulated world that
 * are not weft, such as its object store) includes this.
 *
 * A fault has a rate per million of its unit: SEGMENT means "of every million segments sent, so many meet
 * it". Rates are 0 at first, and then nothing here has any effect: not on bytes, not on delays, not on the
 * trace. Each fault draws from a random stream of its own, so that switching one on does not shift what the
 * others do. docs/reference/simulator-faults.md is the same table for people; test/unit/sim/sim_fault_test.c
 * compares the two.
 *
 * Rates belong to nodes. A fault of a connection is drawn with the rate of the node that sends (SEGMENT),
 * receives (RECEIVE), connects (CONNECT), or has the listener (ACCEPT); NODE_TICK with that of the node it
 * begins at, TICK with that of "node-0".
 *
 * Tests: test/unit/sim/sim_fault_test.c, sim_disk_test.c, sim_store_test.c. */
#ifndef WEFT_SIM_IO_SIM_FAULT_H
#define WEFT_SIM_IO_SIM_FAULT_H

#include "sim/io/world.h"

/* clang-format off */
/* X(enum name, group, name, unit, default of the parameter, what it does; @ stands for the parameter).
 * Seeds draw faults in this order, so a new row comes last: else all old seeds would mean other runs. */
#define IO_SIM_FAULTS(X) \
    X(NET_LOSS, NETWORK, "net.loss", SEGMENT, 200000, \
      "a segment is lost and retransmitted after @ us; the delay doubles with each further loss") \
    X(NET_DELAY_TAIL, NETWORK, "net.delay_tail", SEGMENT, 2000000, \
      "a segment is delayed by up to @ us; short delays are more likely") \
    X(NET_REORDER, NETWORK, "net.reorder", SEGMENT, 20000, \
      "a segment is held for up to @ us, so that other connections overtake it") \
    X(NET_SHORT_WRITE, NETWORK, "net.short_write", SEGMENT, 16, \
      "the kernel accepts only 1 to @ bytes of a send, and the rest later") \
    X(NET_ONE_BYTE, NETWORK, "net.one_byte", RECEIVE, 0, \
      "a receive returns a single byte") \
    X(NET_SPLIT, NETWORK, "net.split", RECEIVE, 0, \
      "a receive returns a random part of the available data") \
    X(NET_RESET, NETWORK, "net.reset", SEGMENT, 0, \
      "a segment is truncated at a random byte, then both ends get a reset") \
    X(NET_FIN_CUT, NETWORK, "net.fin_cut", SEGMENT, 0, \
      "a segment is truncated at a random byte; the receiver then sees EOF and the sender a reset") \
    X(NET_HALF_OPEN, NETWORK, "net.half_open", SEGMENT, 0, \
      "the connection goes silent: no data, EOF or reset arrives at either end, and sends succeed until " \
      "the window is full") \
    X(NET_SLOW_READER, NETWORK, "net.slow_reader", CONNECT, 2048, \
      "the TCP window shrinks to between 1 and @ bytes in both directions") \
    X(NET_CORRUPT, NETWORK, "net.corrupt", SEGMENT, 0, \
      "one bit of a segment is flipped, on peer links only (io_sim_net_peer_port)") \
    X(NET_REFUSED, NETWORK, "net.refused", CONNECT, 0, \
      "a connection attempt is refused") \
    X(NET_CONNECT_TIMEOUT, NETWORK, "net.connect_timeout", CONNECT, 5000000, \
      "a connection attempt fails with ETIMEDOUT after up to @ us") \
    X(NET_ACCEPT_ERROR, NETWORK, "net.accept_error", ACCEPT, 10000, \
      "an accept fails with EMFILE; the connection stays queued and is retried after @ us") \
    X(NET_ACCEPT_STORM, NETWORK, "net.accept_storm", NODE_TICK, 64, \
      "up to @ extra clients connect to a listener at once, send little or nothing, and disconnect") \
    X(NET_ATTACH_ERROR, NETWORK, "net.attach_error", ATTACH, 0, \
      "io_attach() fails as if it were out of memory") \
    X(NET_LISTEN_ERROR, NETWORK, "net.listen_error", LISTEN, 0, \
      "a listen fails with EADDRINUSE") \
    X(NET_CLOG_SEND, NETWORK, "net.clog_send", NODE_TICK, 3000000, \
      "a node's outgoing traffic is held for up to @ us, then delivered all at once") \
    X(NET_CLOG_RECEIVE, NETWORK, "net.clog_receive", NODE_TICK, 3000000, \
      "a node's incoming traffic is held for up to @ us, then delivered all at once") \
    X(NET_CLOG_PAIR, NETWORK, "net.clog_pair", NODE_TICK, 3000000, \
      "traffic between two nodes is held for up to @ us, then delivered all at once") \
    X(NET_SWIZZLE, NETWORK, "net.swizzle", TICK, 3000000, \
      "the traffic of several nodes is held one node at a time, then released in a different order, " \
      "within @ us") \
    X(NET_PARTITION, NETWORK, "net.partition", TICK, 10000000, \
      "the network is partitioned into two groups of nodes for up to @ us") \
    X(NET_PARTITION_PAIR, NETWORK, "net.partition_pair", NODE_TICK, 10000000, \
      "two nodes cannot reach each other for up to @ us") \
    X(NET_PARTITION_ONE_WAY, NETWORK, "net.partition_one_way", NODE_TICK, 10000000, \
      "traffic from one node to another is blocked, in that direction only, for up to @ us") \
    X(NET_PARTITION_RING, NETWORK, "net.partition_ring", TICK, 10000000, \
      "each node can reach only its two neighbours in a ring, for up to @ us") \
    X(NET_ISOLATE, NETWORK, "net.isolate", NODE_TICK, 10000000, \
      "a node is cut off from all others for up to @ us") \
    X(NET_FLAP, NETWORK, "net.flap", NODE_TICK, 5000000, \
      "the link between two nodes goes down and up several times within @ us") \
    X(DISK_READ_ERROR, DISK, "disk.read_error", READ, 0, \
      "a read fails with EIO") \
    X(DISK_WRITE_ERROR, DISK, "disk.write_error", WRITE, 0, \
      "a write fails with EIO without writing anything") \
    X(DISK_SHORT_WRITE, DISK, "disk.short_write", WRITE, 0, \
      "a write fails with EIO after writing the first part of its data") \
    X(DISK_NO_SPACE, DISK, "disk.no_space", WRITE, 0, \
      "a write fails with ENOSPC after writing the first part of its data") \
    X(DISK_OPEN_ERROR, DISK, "disk.open_error", OPEN, 0, \
      "an open fails with EMFILE") \
    X(DISK_NAME_ERROR, DISK, "disk.name_error", NAME, 0, \
      "a create, rename or unlink fails with EIO and has no effect") \
    X(DISK_READ_ONLY, DISK, "disk.read_only", WRITE, 0, \
      "the disk is remounted read-only: all changes fail with EROFS until the node crashes or fault " \
      "injection ends") \
    X(DISK_SYNC_ERROR, DISK, "disk.sync_error", SYNC, 0, \
      "a sync fails once with EIO; the unsynced writes never reach the disk, and some of them also " \
      "disappear from later reads") \
    X(DISK_LATENCY, DISK, "disk.latency", OPERATION, 50000, \
      "an operation is delayed by up to @ us") \
    X(DISK_STALL, DISK, "disk.stall", OPERATION, 5000000, \
      "the node's disk stalls for up to @ us") \
    X(DISK_BIT_FLIP, DISK, "disk.bit_flip", READ, 0, \
      "one bit in the range being read is flipped permanently on the disk") \
    X(DISK_STALE_READ, DISK, "disk.stale_read", READ, 0, \
      "a read returns the data from before the last write to that range") \
    X(DISK_MISDIRECTED_READ, DISK, "disk.misdirected_read", READ, 0, \
      "a read returns data from the wrong offset of the file, a whole number of sectors away") \
    X(DISK_MISDIRECTED_WRITE, DISK, "disk.misdirected_write", WRITE, 0, \
      "a write goes to the wrong offset of the file, a whole number of sectors away") \
    X(DISK_CRASH_LOST, DISK, "disk.crash_lost", CRASH_FILE, 0, \
      "power loss: all unsynced writes of a file are lost") \
    X(DISK_CRASH_REORDERED, DISK, "disk.crash_reordered", CRASH_FILE, 0, \
      "power loss: a random subset of a file's unsynced writes survives, regardless of their order") \
    X(DISK_CRASH_TORN_4096, DISK, "disk.crash_torn_4096", CRASH_FILE, 0, \
      "power loss: only a file's first unsynced writes survive, and the last of these is torn at a " \
      "4,096-byte boundary") \
    X(DISK_CRASH_TORN_512, DISK, "disk.crash_torn_512", CRASH_FILE, 0, \
      "power loss: a random subset of the 512-byte sectors of each unsynced write to a file survives") \
    X(DISK_CRASH_TRUNCATED, DISK, "disk.crash_truncated", CRASH_FILE, 0, \
      "power loss: a file is truncated at a random point in its unsynced appended data") \
    X(DISK_CRASH_ZERO_TAIL, DISK, "disk.crash_zero_tail", CRASH_FILE, 0, \
      "power loss: a file keeps its unsynced length, but the appended data is zeros from a random point " \
      "on") \
    X(DISK_CRASH_GARBAGE_TAIL, DISK, "disk.crash_garbage_tail", CRASH_FILE, 0, \
      "power loss: a file keeps its unsynced length, but the appended data is garbage from a random point " \
      "on") \
    X(DISK_CREATE_LOST, DISK, "disk.create_lost", CRASH_NAME, 0, \
      "power loss: a create is undone because its directory was not synced, as are all later changes to " \
      "that directory") \
    X(DISK_RENAME_LOST, DISK, "disk.rename_lost", CRASH_NAME, 0, \
      "power loss: a rename is undone because its directory was not synced, as are all later changes to " \
      "that directory") \
    X(DISK_UNLINK_LOST, DISK, "disk.unlink_lost", CRASH_NAME, 0, \
      "power loss: an unlink is undone because its directory was not synced, as are all later changes to " \
      "that directory") \
    X(STORE_ERROR_500, STORE, "store.error_500", REQUEST, 0, \
      "a request gets 500 InternalError and has no effect") \
    X(STORE_ERROR_503, STORE, "store.error_503", REQUEST, 0, \
      "a request gets 503 SlowDown and has no effect") \
    X(STORE_ERROR_429, STORE, "store.error_429", REQUEST, 5, \
      "a request gets 429 with a Retry-After of 1 to @ s, and so do further requests until then") \
    X(STORE_APPLIED_ERROR, STORE, "store.applied_error", CHANGE, 0, \
      "a change is applied, but the response is 500") \
    X(STORE_APPLIED_LATER, STORE, "store.applied_later", CHANGE, 20000000, \
      "a change gets a 500 response, but is applied up to @ us later") \
    X(STORE_TIMEOUT, STORE, "store.timeout", REQUEST, 0, \
      "a request gets no response, and may or may not take effect") \
    X(STORE_TRUNCATED_BODY, STORE, "store.truncated_body", GET, 0, \
      "the connection closes in the middle of the response body") \
    X(STORE_FLIPPED_BODY, STORE, "store.flipped_body", GET, 0, \
      "one bit of the response body is flipped") \
    X(STORE_STALE_LIST, STORE, "store.stale_list", LIST, 10000000, \
      "a listing is out of date by up to @ us") \
    X(STORE_LIST_GAP, STORE, "store.list_gap", LIST, 0, \
      "a page of a listing omits one existing key") \
    X(STORE_PRECONDITION, STORE, "store.precondition", CONDITIONAL, 0, \
      "a conditional PUT gets a spurious 412 or 409 and has no effect") \
    X(STORE_RACE_500, STORE, "store.race_500", CONDITIONAL, 0, \
      "a conditional PUT of an existing key gets 500 UnknownError instead of 412") \
    X(STORE_ORPHANED_MULTIPART, STORE, "store.orphaned_multipart", COMPLETE, 0, \
      "CompleteMultipartUpload returns 200 with an error in its body; the uploaded parts remain") \
    X(STORE_EXPIRED_CREDENTIALS, STORE, "store.expired_credentials", REQUEST, 5000000, \
      "requests get 403 (expired credentials) for up to @ us") \
    X(STORE_SLOW_DRIP, STORE, "store.slow_drip", REQUEST, 20000, \
      "the response arrives in pieces of 1 to 64 bytes, @ us apart") \
    X(STORE_BUCKET_GONE, STORE, "store.bucket_gone", REQUEST, 5000000, \
      "requests get 404 NoSuchBucket for up to @ us") \
    X(CLOCK_OFFSET, CLOCK, "clock.offset", NODE, 5000000, \
      "a node's wall clock starts with an offset of up to @ us") \
    X(CLOCK_DRIFT, CLOCK, "clock.drift", NODE, 500, \
      "a node's wall clock runs fast or slow by up to @ us per second") \
    X(CLOCK_STEP_FORWARD, CLOCK, "clock.step_forward", NODE_TICK, 10000000, \
      "a node's wall clock jumps forward by up to @ us") \
    X(CLOCK_STEP_BACK, CLOCK, "clock.step_back", NODE_TICK, 10000000, \
      "a node's wall clock jumps back by up to @ us") \
    X(CLOCK_PAUSE, CLOCK, "clock.pause", NODE_TICK, 3000000, \
      "a node's wall clock stops for up to @ us, then catches up in one jump") \
    X(NET_UNKNOWN_HOST, NETWORK, "net.unknown_host", CONNECT, 5000000, \
      "DNS resolution fails: connecting to a host name returns EHOSTUNREACH after up to @ us") \
    X(NET_DETACH_LATE, NETWORK, "net.detach_late", ATTACH, 0, \
      "detaching a connection from its event loop takes one more iteration, as with io_uring")
/* clang-format on */

enum io_sim_fault {
#define X(id, group, name, unit, value, text) IO_SIM_##id,
    IO_SIM_FAULTS(X)
#undef X
        IO_SIM_FAULT_COUNT
};

enum io_sim_group { IO_SIM_NETWORK, IO_SIM_DISK, IO_SIM_STORE, IO_SIM_CLOCK };
#define IO_SIM_TICK_US 100000 /* faults of time are drawn this often while any of them is on */

struct io_sim_fault_row {
    const char *name, *unit, *text;
    enum io_sim_group group;
    int64_t value; /* of the parameter, at first; 0: it has none */
};

/* ---- rates and counters ---- */
const struct io_sim_fault_row *io_sim_fault_row(enum io_sim_fault fault);
const char *io_sim_fault_name(enum io_sim_fault fault); /* "net.loss" */
const char *io_sim_group_name(enum io_sim_group group); /* "network" */
/* The fault of that name; -ENOENT when there is none. */
int io_sim_fault_find(const char *name);
/* For all nodes, also those to come (any node's world will do), and for one. At most 1,000,000. */
void io_sim_fault_set(struct io_world *world, enum io_sim_fault fault, uint32_t rate_per_million);
void io_sim_fault_set_node(struct io_world *node, enum io_sim_fault fault, uint32_t rate_per_million);
uint32_t io_sim_fault_rate(const struct io_world *node, enum io_sim_fault fault);
/* The parameter, for all nodes; > 0. CHECKs that the fault has one. */
void io_sim_fault_set_value(struct io_world *world, enum io_sim_fault fault, int64_t value);
int64_t io_sim_fault_value(const struct io_world *world, enum io_sim_fault fault);
uint64_t io_sim_fault_fired(const struct io_world *world, enum io_sim_fault fault);
/* All rates 0; partitions and clogs healed, windows open, disks writable and awake, drift over (offsets
 * stay), half-open connections reset. Also undoes io_sim_partition() and the like. */
void io_sim_faults_freeze(struct io_world *world);
/* For programs of the simulated world that have faults of their own (the object store): true, and counted,
 * with the node's rate; and a number below `bound` from the fault's own stream. */
bool io_sim_fault_roll(struct io_world *node, enum io_sim_fault fault);
uint64_t io_sim_fault_below(struct io_world *world, enum io_sim_fault fault, uint64_t bound);

/* ---- by hand ----
 * Worlds are those of io_sim_node(); at most IO_SIM_NODES_MAX nodes. Cutting and clogging are states, not
 * counts: switching on twice is as once. They do not concern connections within one node.
 *
 * Cut: what is sent arrives only after healing, late, as TCP's retransmission would have it; a connect gets
 * ETIMEDOUT after half a minute; a connection with keep-alive dies after it. Clogged: the bytes wait on the
 * way and arrive at once after. */
#define IO_SIM_NODES_MAX 64
void io_sim_cut(struct io_world *from, struct io_world *to, bool on);          /* one way */
void io_sim_clog(struct io_world *from, struct io_world *to, bool on);         /* one way */
void io_sim_partition(struct io_world *a, struct io_world *b, bool on);        /* both ways */
void io_sim_isolate(struct io_world *node, bool on);                           /* from all others */
bool io_sim_reachable(const struct io_world *from, const struct io_world *to); /* neither cut nor clogged */
/* Resets every connection of the node, both ends. Returns their number. */
int io_sim_reset_connections(struct io_world *node);
/* The same for those between two nodes; what is on its way, or clogged, is lost. */
void io_sim_break(struct io_world *a, struct io_world *b);
/* Holds back what the present connections carry in one direction. Later connections overtake them. */
void io_sim_delay(struct io_world *from, struct io_world *to, int64_t for_us);
/* Connections to listeners on this port are peer links from now on: NET_CORRUPT may strike them. */
void io_sim_net_peer_port(struct io_world *world, uint16_t port);
void io_sim_net_distance(struct io_world *world, int64_t us); /* added to each delay between two nodes */
/* Sites are numbered from 1. All connections from one site to another share a line; a rate of 0 is no
 * limit. */
#define IO_SIM_SITES_MAX 3
void io_sim_place(struct io_world *node, int site);
void io_sim_line(struct io_world *world, int from_site, int to_site, int64_t delay_us, int64_t bytes_per_s);
uint64_t io_sim_line_bytes(struct io_world *world, int from_site, int to_site); /* so far */
/* One way, for all its connections together. 0: no limit. */
void io_sim_throttle(struct io_world *from, struct io_world *to, int64_t bytes_per_s);

/* ---- crash ----
 * Ends the node's program in the middle of whatever it does. From now on its ios are dead: they are never
 * ready, io_wait() gives nothing, what is submitted vanishes; the harness destroys its objects (all calls
 * that a clean end makes are harmless) and its ios with io_destroy(), and starts it again on the same world
 * with new ios, before or after that.
 *
 * Sockets: the other ends get a reset, or (vanish) hear nothing more. Files: operations under way were done
 * or not, by chance. A killed process leaves all it had written; power loss leaves what was synced, and of
 * the rest what the DISK_CRASH_* and DISK_*_LOST faults do not take (all of it, when they are off). */
enum io_sim_crash { IO_SIM_KILL, IO_SIM_POWER_LOSS };
void io_sim_node_crash(struct io_world *node, enum io_sim_crash how, bool vanish);
/* The disk of a node that runs nothing becomes empty: a machine was replaced. */
void io_sim_disk_wipe(struct io_world *node);
/* ... or gets, durably, what programs see on another disk at this moment. */
void io_sim_disk_copy(struct io_world *to, struct io_world *from);
/* What all files of the node may hold together; 1 TiB at first. Writes that need more fail with ENOSPC and
 * have written their beginning; what is there already may be written over. */
void io_sim_disk_resize(struct io_world *node, int64_t bytes);
/* Asynchronous operations that begin before then end only after it. */
void io_sim_disk_stall(struct io_world *node, int64_t until_us);
/* The bytes of a file for a test or an oracle: what would survive a power loss now at least
 * (durable), or what a program would read. malloc'ed; NULL: there is no such file. */
uint8_t *io_sim_disk_peek(struct io_world *node, const char *path, bool durable, size_t *len);

/* ---- clocks ---- */
void io_sim_clock_step(struct io_world *node, int64_t us); /* wall time, either way */
void io_sim_clock_drift(struct io_world *node, int64_t us_per_s);
int64_t io_sim_realtime_us(const struct io_world *node); /* what io_realtime_us() says there */

/* ---- who gets datagrams ----
 * At a node's unix socket (`port` 0) or UDP port (`path` NULL), with room for so many that are unread. Closed
 * before the world ends. */
struct io_sim_receiver *io_sim_receiver_open(struct io_world *node, const char *path, uint16_t port,
                                             int room);
int64_t io_sim_receiver_take(struct io_sim_receiver *receiver, void *buf,
                             size_t size); /* bytes, or -EAGAIN */
void io_sim_receiver_close(struct io_sim_receiver *receiver);

#endif
