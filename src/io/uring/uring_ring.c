/* The ring of the io_uring backend and its receive buffers.
 *
 * The ring is created disabled and enabled by the first io_wait(): SINGLE_ISSUER binds it to the thread that
 * enables it, which may be another than the one that called io_create().
 *
 * Buffers: the kernel takes them in the order in which they were published and we give them back in the order
 * in which they were used, so a long receive gets neighbours in memory and its completions can be joined
 * (uring_on_recv). Only a few are in circulation until more are needed: what circulates stays in the cache.
 *
 * Only liburing's functions touch `struct io_uring`: its fields change their meaning between versions.
 */
#include "io/uring/uring.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

static int make_ring(struct io_uring *ring, unsigned sq_entries, unsigned cq_entries)
{
    struct io_uring_params p = {.cq_entries = cq_entries};
    p.flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_COOP_TASKRUN |
              IORING_SETUP_TASKRUN_FLAG | IORING_SETUP_R_DISABLED | IORING_SETUP_CQSIZE |
              IORING_SETUP_SUBMIT_ALL;
    int error = io_uring_queue_init_params(sq_entries, ring, &p);
    if (error < 0) return error;
    unsigned needed =
        IORING_FEAT_EXT_ARG | IORING_FEAT_NODROP | IORING_FEAT_SUBMIT_STABLE | IORING_FEAT_CQE_SKIP;
    if ((p.features & needed) == needed) return 0;
    io_uring_queue_exit(ring);
    return -ENOSYS;
}

static size_t buffer_ring_bytes(void)
{
    return URING_BUFFERS_MAX * sizeof(struct io_uring_buf);
}
static size_t buffers_bytes(void)
{
    return (size_t)URING_BUFFERS_MAX * URING_BUFFER_BYTES;
}

static void *map(size_t len)
{
    void *p = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return p == MAP_FAILED ? NULL : p;
}

static void publish(struct uring_io *u, uint16_t bid)
{
    io_uring_buf_ring_add(u->buffer_ring, u->buffers + (size_t)bid * URING_BUFFER_BYTES, URING_BUFFER_BYTES,
                          bid, io_uring_buf_ring_mask(URING_BUFFERS_MAX), u->unpublished++);
}

static void publish_end(struct uring_io *u)
{
    io_uring_buf_ring_advance(u->buffer_ring, u->unpublished);
    u->unpublished = 0;
}

int uring_open(struct uring_io *u)
{
    int error = make_ring(&u->ring, URING_SQ_ENTRIES, URING_CQ_ENTRIES);
    if (error < 0) return error;
    u->buffer_ring = map(buffer_ring_bytes());
    u->buffers = map(buffers_bytes());
    struct io_uring_buf_reg reg = {.ring_addr = (uintptr_t)u->buffer_ring,
                                   .ring_entries = URING_BUFFERS_MAX,
                                   .bgid = URING_BUFFER_GROUP};
    if (u->buffer_ring == NULL || u->buffers == NULL) error = -ENOMEM;
    if (error == 0) error = io_uring_register_buf_ring(&u->ring, &reg, 0);
    if (error < 0) {
        uring_close(u);
        return error;
    }
    uring_buffers_fit(u, IO_RECEIVE_BYTES_FIRST);
    return 0;
}

void uring_close(struct uring_io *u)
{
    io_uring_queue_exit(&u->ring);
    if (u->buffer_ring != NULL) munmap(u->buffer_ring, buffer_ring_bytes());
    if (u->buffers != NULL) munmap(u->buffers, buffers_bytes());
}

int uring_enable(struct uring_io *u)
{
#ifdef IO_URING_VERSION_MAJOR
    int error = io_uring_enable_rings(&u->ring);
#else
    /* liburing 2.3, the last without version macros, declares that function but does not export it. */
    int error = io_uring_register((unsigned)u->ring.ring_fd, IORING_REGISTER_ENABLE_RINGS, NULL, 0);
#endif
    u->enabled = error == 0;
    return error;
}

struct io_uring_sqe *uring_entry(struct uring_io *u, int op, int fd, uint64_t user_data)
{
    struct io_uring_sqe *sqe;
    for (int tries = 0; (sqe = io_uring_get_sqe(&u->ring)) == NULL; tries++) {
        CHECK(tries < 1000); /* the kernel takes nothing any more */
        if (!u->enabled) CHECK(uring_enable(u) == 0);
        int n = io_uring_submit(&u->ring);
        CHECK(n >= 0 || n == -EINTR || n == -EAGAIN || n == -EBUSY);
        /* Busy: the kernel has completions that the queue has no room for and wants us to make it. */
        if (n == -EBUSY || n == -EAGAIN) io_uring_get_events(&u->ring);
    }
    memset(sqe, 0, sizeof(*sqe));
    sqe->opcode = (uint8_t)op;
    sqe->fd = fd;
    sqe->user_data = user_data;
    return sqe;
}

/* Begins a receive into whatever buffer is next. A multishot one tries at once, so that bytes and an end that
 * are there already are both seen; a single one polls first, which sees them as well, and it rarely finds
 * something at once. */
struct io_uring_sqe *uring_prepare_recv(struct uring_io *u, int fd, uint64_t user_data, bool is_short)
{
    struct io_uring_sqe *sqe = uring_entry(u, IORING_OP_RECV, fd, user_data);
    sqe->flags = IOSQE_BUFFER_SELECT;
    sqe->len = is_short ? SHORT_RECEIVE_BYTES : 0;
    sqe->buf_group = URING_BUFFER_GROUP;
    sqe->ioprio = u->multishot && !is_short ? IORING_RECV_MULTISHOT : IORING_RECVSEND_POLL_FIRST;
    return sqe;
}

/* At most one system call. */
static int submit(struct io_uring *ring, int64_t timeout_us)
{
    if (timeout_us < 0) return io_uring_submit_and_wait(ring, 1);
    if (timeout_us > 0) {
        struct io_uring_cqe *first;
        struct __kernel_timespec timeout = {timeout_us / 1000000, timeout_us % 1000000 * 1000};
        return io_uring_submit_and_wait_timeout(ring, &first, 1, &timeout, NULL);
    }
    /* With nothing to submit, io_uring_submit() enters the kernel only if that has deferred work. */
    return io_uring_sq_ready(ring) > 0 ? io_uring_submit_and_get_events(ring) : io_uring_submit(ring);
}

int uring_enter(struct uring_io *u, int64_t timeout_us)
{
    int n = submit(&u->ring, timeout_us);
    if (n >= 0 || n == -EAGAIN || n == -EBUSY)
        return 0; /* busy: take completions, submit the rest next time */
    CHECK(n == -ETIME || n == -EINTR || u->probing);
    return n;
}

static void retire(struct uring_io *u, uint16_t bid)
{
    u->circulates[bid] = false;
    u->live--;
    madvise(u->buffers + (size_t)bid * URING_BUFFER_BYTES, URING_BUFFER_BYTES, MADV_DONTNEED);
}

void uring_buffers_recycle(struct uring_io *u)
{
    if (u->used_count == 0) return;
#ifdef WEFT_DEBUG
    for (int i = 0; i < u->used_count; i++)
        memset(u->buffers + (size_t)u->used[i] * URING_BUFFER_BYTES, 0xEE, 4096);
#endif
    for (int i = 0; i < u->used_count; i++) {
        if (LIKELY(u->used[i] < u->wanted))
            publish(u, u->used[i]);
        else
            retire(u, u->used[i]);
    }
    u->used_count = 0;
    u->used_bytes = 0;
    publish_end(u);
}

static void want(struct uring_io *u, int count)
{
    u->wanted = count;
    for (int bid = 0; bid < count; bid++) {
        if (u->circulates[bid]) continue;
        u->circulates[bid] = true;
        u->live++;
        publish(u, (uint16_t)bid);
    }
    publish_end(u);
}

void uring_buffers_fit(struct uring_io *u, size_t bytes)
{
    u->asked_bytes = bytes;
    want(u, (int)(bytes / URING_BUFFER_BYTES));
}

void uring_buffers_grow(struct uring_io *u)
{
    if (u->wanted < URING_BUFFERS_MAX)
        want(u, 2 * u->wanted < URING_BUFFERS_MAX ? 2 * u->wanted : URING_BUFFERS_MAX);
}

void uring_buffer_used(struct uring_io *u, int bid, int bytes)
{
    CHECK(u->used_count < u->live && bid < URING_BUFFERS_MAX && u->circulates[bid]);
    u->used[u->used_count++] = (uint16_t)bid;
    if (bytes > 0) u->used_bytes += (size_t)bytes;
}
