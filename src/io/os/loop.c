/* See io/loop.h.
 *
 * Between two iterations the shared io *rests*: it has sent what was queued, and its epoll descriptor becomes
 * readable with the next event or io_wake(). The loop's own thread polls that descriptor, and a watcher gets
 * an edge from it. No event is lost:
 *  - Whoever sees an edge sets `has_events`, and the next iteration on any thread then asks epoll.
 *  - A guest that finds the loop taken calls io_wake(). Either the io cannot rest, or that is a new edge.
 *  - A guest that begins to watch gets an edge if the descriptor is readable already. */
#include "io/loop.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>

#include "io/epoll/epoll.h"

#define GUEST_ITERATIONS 8    /* in a row; then the loop's own thread takes over */
#define TAKEN_RETRY_US   1000 /* until a watcher looks at the deadline again that another thread is moving */

struct io_loop {
    struct io *io;
    int recall_fd; /* an eventfd that ends the sleep of the loop's own thread */
    _Atomic bool has_events;
    _Atomic bool takes_guests;          /* it has begun, and has not ended or been reserved */
    _Atomic(const struct io *) watcher; /* NULL: the loop's own thread. Never dereferenced */
    _Atomic uint32_t watcher_waits;     /* counts its calls of io_wait() */
    _Atomic int64_t watcher_until_us;   /* the end of its sleep; 0: it is awake */
    _Atomic int64_t due_us;
    /* Of the thread that runs the loop. */
    pthread_mutex_t lock;
    io_loop_iteration *iterate;
    void *context;
    bool is_on_guest;
    int64_t reserved_until_us, thread_until_us;
};

struct io *io_create_shared(struct io_world *world, int *error)
{
    struct io_loop *loop = calloc(1, sizeof *loop);
    *error = -ENOMEM;
    struct io *io = loop ? io_begin(epoll_create_io(world, error)) : NULL;
    if (!io) {
        free(loop);
        return NULL;
    }
    const int failure = pthread_mutex_init(&loop->lock, NULL);
    CHECK(!failure);
    loop->io = io;
    io->loop = loop;
    loop->recall_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (loop->recall_fd >= 0) return io;
    *error = -errno;
    io_destroy(io);
    return NULL;
}

void loop_destroy(struct io_loop *loop)
{
    if (loop->recall_fd >= 0) close(loop->recall_fd);
    pthread_mutex_destroy(&loop->lock);
    free(loop);
}

bool loop_take_events(struct io_loop *loop)
{
    return atomic_load(&loop->has_events) && atomic_exchange(&loop->has_events, false);
}

/* ---- iterations; these need the lock ---- */

static void recall_thread(struct io_loop *loop)
{
    const uint64_t one = 1;
    atomic_store(&loop->watcher, NULL);
    const ssize_t written = write(loop->recall_fd, &one, sizeof one);
    CHECK(written == sizeof one);
}

void io_loop_reserve(struct io *io)
{
    struct io_loop *loop = io->loop;
    if (!loop) return;
    loop->reserved_until_us = posix_monotonic_us() + IO_LOOP_RESERVED_US;
    atomic_store(&loop->takes_guests, false);
}

bool io_loop_may_block(struct io *io)
{
    if (!io->loop || !io->loop->is_on_guest) return true;
    io_loop_reserve(io);
    return false;
}

/* True: the io rests, or the loop has ended. */
static bool iterate_once(struct io_loop *loop)
{
    const int64_t due_us = loop->iterate(loop->context, 0);
    atomic_store(&loop->due_us, due_us);
    if (due_us != IO_LOOP_ENDED)
        return epoll_rest(epoll_of(loop->io)) && !tls_has_work(loop->io) && due_us > posix_monotonic_us();
    atomic_store(&loop->takes_guests, false);
    return true;
}

/* ---- guests ---- */

/* `own`: the guest's io, if it watches from now on. False: another thread runs the loop. */
static bool run_as_guest(struct io_loop *loop, const struct io *own)
{
    if (!atomic_load(&loop->takes_guests) || pthread_mutex_trylock(&loop->lock) != 0) {
        io_wake(loop->io);
        return false;
    }
    bool rests = false;
    loop->is_on_guest = true;
    if (own) atomic_store(&loop->watcher, own);
    for (int i = 0; i < GUEST_ITERATIONS && !rests && atomic_load(&loop->takes_guests); i++)
        rests = iterate_once(loop);
    loop->is_on_guest = false;
    const struct io *watcher = atomic_load(&loop->watcher);
    const int64_t until_us = watcher ? atomic_load(&loop->watcher_until_us) : loop->thread_until_us;
    if (!rests || !atomic_load(&loop->takes_guests))
        recall_thread(loop);
    else if (!own && atomic_load(&loop->due_us) < until_us)
        io_wake(loop->io); /* its sleep is too long now */
    pthread_mutex_unlock(&loop->lock);
    return true;
}

void io_loop_help(struct io *io)
{
    if (io->loop)
        run_as_guest(io->loop, NULL);
    else
        io_wake(io);
}

void io_loop_notify(struct io *own, struct io *io)
{
    if (!io->loop) {
        io_wake(io);
        return;
    }
    DCHECK(!own->guest.of || own->guest.of == io->loop);
    own->guest.of = io->loop;
    own->guest.asks = true;
}

void io_loop_ask(struct io *own, struct io *io)
{
    io_loop_notify(own, io);
    own->guest.awaits_answer = io->loop != NULL;
}

void io_loop_offer(struct io *own, struct io *io)
{
    if (io->loop && !atomic_load(&io->loop->watcher) && atomic_load(&io->loop->takes_guests))
        io_loop_notify(own, io);
}

static void set_watching(struct io *own, bool watches)
{
    if (watches == own->guest.watches) return;
    own->guest.watches = watches;
    own->ops->watch(own, watches ? epoll_of(own->guest.of->io)->epoll_fd : -1);
}

/* If it was the watcher, the loop's own thread takes over after its standby. */
void io_loop_leave(struct io *own)
{
    if (!own->guest.of) return;
    if (own->guest.asks) io_wake(own->guest.of->io);
    set_watching(own, false);
    own->guest = (struct io_guest){0};
}

/* Another thread that moves the deadline sees either this sleep, or is seen here. */
static int64_t announce_sleep(struct io_loop *loop, int64_t deadline_us, bool was_taken)
{
    atomic_fetch_add_explicit(&loop->watcher_waits, 1, memory_order_relaxed);
    atomic_store(&loop->watcher_until_us, deadline_us);
    int64_t due_us = atomic_load(&loop->due_us);
    if (was_taken && due_us <= posix_monotonic_us()) due_us = posix_monotonic_us() + TAKEN_RETRY_US;
    if (due_us >= deadline_us || due_us == IO_LOOP_ENDED) return deadline_us;
    atomic_store(&loop->watcher_until_us, due_us);
    return due_us;
}

int loop_wait_as_guest(struct io *own, int64_t deadline_us, struct io_completion *out, int max)
{
    struct io_guest *guest = &own->guest;
    struct io_loop *loop = guest->of;
    if (guest->asks)
        guest->found_taken =
            !run_as_guest(loop, guest->awaits_answer || !atomic_load(&loop->watcher) ? own : NULL);
    guest->asks = guest->awaits_answer = false;
    set_watching(own, atomic_load(&loop->watcher) == own);
    if (!guest->watches) {
        io_loop_leave(own);
        return own->wait(own, deadline_us, out, max);
    }
    const int count = own->wait(own, announce_sleep(loop, deadline_us, guest->found_taken), out, max);
    const bool has_edge = guest->has_edge;
    guest->has_edge = guest->found_taken = false;
    if (has_edge) atomic_store(&loop->has_events, true);
    if (atomic_load(&loop->watcher) != own) return count;
    atomic_store(&loop->watcher_until_us, 0);
    if (!has_edge && atomic_load(&loop->due_us) > posix_monotonic_us()) return count;
    guest->found_taken = !run_as_guest(loop, own);
    if (!tls_has_work(own)) wake_take(own->wake); /* the caller is about to look at what the loop has done */
    return count;
}

/* ---- the loop's own thread ---- */

/* False: it was recalled. */
static bool sleep_until(const struct io_loop *loop, int64_t until_us, bool watches)
{
    struct pollfd fds[] = {{.fd = loop->recall_fd, .events = POLLIN},
                           {.fd = epoll_of(loop->io)->epoll_fd, .events = POLLIN}};
    const int64_t now_us = posix_monotonic_us();
    const int64_t left_us = until_us > now_us ? until_us - now_us : 0;
    const struct timespec timeout = {left_us / 1000000, left_us % 1000000 * 1000};
    uint64_t recalls;
    ppoll(fds, watches ? 2 : 1, &timeout, NULL);
    return !fds[0].revents || read(loop->recall_fd, &recalls, sizeof recalls) < 0;
}

/* Returns when no guest watches any more. */
static void stand_by(const struct io_loop *loop)
{
    while (atomic_load(&loop->watcher)) {
        const uint32_t waits = atomic_load(&loop->watcher_waits);
        if (!sleep_until(loop, posix_monotonic_us() + IO_LOOP_STANDBY_US, false)) return;
        if (waits == atomic_load(&loop->watcher_waits)) return;
    }
}

/* Returns the next deadline. */
static int64_t run_as_owner(struct io_loop *loop)
{
    pthread_mutex_lock(&loop->lock);
    atomic_store(&loop->watcher, NULL);
    for (bool rests = atomic_load(&loop->due_us) == IO_LOOP_ENDED; !rests; rests = iterate_once(loop))
        atomic_store(&loop->has_events, true);
    const int64_t due_us = loop->thread_until_us = atomic_load(&loop->due_us);
    if (due_us != IO_LOOP_ENDED && !atomic_load(&loop->takes_guests))
        atomic_store(&loop->takes_guests, posix_monotonic_us() >= loop->reserved_until_us);
    pthread_mutex_unlock(&loop->lock);
    return due_us;
}

void io_loop_run(struct io *io, io_loop_iteration *iterate, void *context)
{
    struct io_loop *loop = io->loop;
    if (!loop) {
        for (int64_t due_us = 0; due_us != IO_LOOP_ENDED;) due_us = iterate(context, due_us);
        return;
    }
    loop->iterate = iterate;
    loop->context = context;
    for (int64_t due_us; (due_us = run_as_owner(loop)) != IO_LOOP_ENDED;) {
        sleep_until(loop, due_us, true);
        stand_by(loop);
    }
}
