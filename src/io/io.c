/* Forwards io.h to the backend that the io belongs to, and sockets that speak TLS to the layer above it. */
#include "io/backend.h"
#include "base/check.h"
#include "io/unsent.h"

#include <errno.h>
#include <stdlib.h>

int64_t io_monotonic_us(struct io *io)
{
    return io->ops->monotonic_us(io);
}
int64_t io_realtime_us(struct io *io)
{
    return io->ops->realtime_us(io);
}
int64_t io_thread_cpu_us(struct io *io)
{
    return io->ops->thread_cpu_us(io, 0);
}
int64_t io_other_thread_cpu_us(struct io *io, int thread_clock)
{
    return thread_clock ? io->ops->thread_cpu_us(io, thread_clock) : 0;
}
void io_entropy(struct io *io, void *buf, size_t len)
{
    io->ops->entropy(io, buf, len);
}
void io_usage(struct io *io, struct io_usage *out)
{
    io_usage_read(io, IO_USAGE_ALL, out);
}
void io_usage_read(struct io *io, unsigned parts, struct io_usage *out)
{
    io->ops->usage(io, parts, out);
}
void io_stall(struct io *io, int64_t us)
{
    io->ops->stall(io, us);
}

int io_wait(struct io *io, int64_t deadline_us, struct io_completion *out, int max)
{
    if (UNLIKELY(io->guest.of != NULL)) return loop_wait_as_guest(io, deadline_us, out, max);
    return io->wait(io, deadline_us, out, max);
}
void io_set_receive_bytes(struct io *io, size_t bytes)
{
    CHECK(bytes >= IO_RECEIVE_BYTES_MIN && bytes <= IO_RECEIVE_BYTES_MAX);
    io->receive_bytes = bytes & ~(size_t)7; /* what is received is aligned */
}
void io_wake(struct io *target)
{
    target->ops->wake(target);
}

int io_listen_tcp(struct io *io, const char *address, uint16_t port, int backlog, void *user,
                  struct io_listener **out)
{
    return io->ops->listen_tcp(io, address, port, backlog, user, out);
}
int io_listen_unix(struct io *io, const char *path, uint32_t mode, int backlog, void *user,
                   struct io_listener **out)
{
    return io->ops->listen_unix(io, path, mode, backlog, user, out);
}
void io_unlisten(struct io_listener *listener)
{
    listener->io->ops->unlisten(listener);
}
uint16_t io_listener_port(const struct io_listener *listener)
{
    return listener->io->ops->listener_port(listener);
}

struct io_conn *io_attach(struct io *io, io_socket socket, void *user)
{
    return tls_is_socket(socket) ? tls_attach(io, socket, user) : io->ops->attach(io, socket, user);
}
struct io_conn *io_connect(struct io *io, const char *address, uint16_t port, void *user, int *error)
{
    return io->ops->connect(io, address, port, user, error);
}
void io_detach(struct io_conn *conn)
{
    conn->io->ops->detach(conn);
}
void io_close(struct io_conn *conn)
{
    conn->io->ops->close(conn);
}
void io_discard(struct io *io, io_socket socket)
{
    (tls_is_socket(socket) ? tls_discard : io->ops->discard)(io, socket);
}
void io_recv_pause(struct io_conn *conn)
{
    conn->io->ops->recv_pause(conn);
}
void io_recv_resume(struct io_conn *conn)
{
    conn->io->ops->recv_resume(conn);
}
size_t io_recv_now(struct io_conn *conn, void *buf, size_t len)
{
    return conn->io->ops->recv_now ? conn->io->ops->recv_now(conn, buf, len) : 0;
}
void io_send(struct io_conn *conn, const struct io_slice *slices, int count)
{
    conn->io->ops->send(conn, slices, count, false);
}
void io_send_lazy(struct io_conn *conn, const struct io_slice *slices, int count)
{
    conn->io->ops->send(conn, slices, count, true);
}
int io_set_keepalive(struct io_conn *conn, int seconds)
{
    return conn->io->ops->set_keepalive(conn, seconds);
}
int io_limit_unsent(struct io_conn *conn, int bytes)
{
    return conn->io->ops->limit_unsent ? conn->io->ops->limit_unsent(conn, bytes) : -ENOTSUP;
}
int io_drop_unsent_at_close(struct io_conn *conn)
{
    return conn->io->ops->drop_unsent_at_close ? conn->io->ops->drop_unsent_at_close(conn) : -ENOTSUP;
}
void io_peer_address(struct io_conn *conn, char *buf)
{
    conn->io->ops->peer_address(conn, buf);
}
void io_local_address(struct io_conn *conn, char *buf)
{
    conn->io->ops->local_address(conn, buf);
}
int64_t io_conn_fd(struct io_conn *conn)
{
    return conn->io->ops->conn_fd(conn);
}

struct io_datagrams *io_datagrams_open(struct io *io, const char *address, uint16_t port, int *error)
{
    return io->ops->datagrams_open(io, address, port, error);
}
int io_datagrams_send(struct io_datagrams *datagrams, const void *data, size_t len)
{
    return datagrams->io->ops->datagrams_send(datagrams, data, len);
}
void io_datagrams_close(struct io_datagrams *datagrams)
{
    datagrams->io->ops->datagrams_close(datagrams);
}

struct io_file *io_file_open(struct io *io, const char *path, int flags, void *user)
{
    return io->ops->file_open(io, path, flags, user);
}
void io_file_read(struct io_file *file, void *buf, size_t len, uint64_t offset, void *user)
{
    file->io->ops->file_read(file, buf, len, offset, user);
}
void io_file_write(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                   void *user)
{
    CHECK(count >= 0 && count <= IO_FILE_SLICES_MAX);
    file->io->ops->file_write(file, slices, count, offset, user);
}
void io_file_store(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                   void *user)
{
    CHECK(count >= 0 && count <= IO_FILE_SLICES_MAX);
    file->io->ops->file_store(file, slices, count, offset, user);
}
int64_t io_file_write_now(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset)
{
    return file->io->ops->file_write_now(file, slices, count, offset);
}
void io_file_sync(struct io_file *file, void *user)
{
    file->io->ops->file_sync(file, user);
}
void io_file_forget(struct io_file *file, uint64_t offset, uint64_t len)
{
    file->io->ops->file_forget(file, offset, len);
}
void io_file_close(struct io_file *file, void *user)
{
    file->io->ops->file_close(file, user);
}
void io_file_rename(struct io *io, const char *from, const char *to, void *user)
{
    io->ops->file_rename(io, from, to, user);
}
void io_file_unlink(struct io *io, const char *path, void *user)
{
    io->ops->file_unlink(io, path, user);
}
void io_dir_sync(struct io *io, const char *path, void *user)
{
    io->ops->dir_sync(io, path, user);
}
bool io_file_job_begin(struct io *io, struct io_file_job *job, void *user)
{
    if (io->ops->file_job) io->ops->file_job(io, job, user);
    return io->ops->file_job != NULL;
}

char *io_file_load(struct io *io, const char *path, size_t limit, size_t *len, int *error)
{
    return io->ops->file_load(io, path, limit, len, error);
}
int64_t io_file_load_range(struct io *io, const char *path, void *buf, size_t len, uint64_t offset)
{
    return io->ops->file_load_range(io, path, buf, len, offset);
}
int io_file_store_atomic(struct io *io, const char *path, const void *data, size_t len)
{
    return io->ops->file_store_atomic(io, path, data, len);
}
struct io_scratch *io_scratch_open(struct io *io, const char *directory)
{
    return io->ops->scratch_open(io, directory);
}
int io_file_append(struct io *io, const char *path, const void *data, size_t len)
{
    return io->ops->file_append(io, path, data, len);
}
int io_file_remove(struct io *io, const char *path)
{
    return io->ops->file_remove(io, path);
}
int io_file_rename_new(struct io *io, const char *from, const char *to)
{
    return io->ops->file_rename_new(io, from, to);
}
int64_t io_file_size(struct io *io, const char *path)
{
    return io->ops->file_size(io, path);
}
int io_file_glob(struct io *io, const char *pattern, char ***names, size_t *count)
{
    return io->ops->file_glob(io, pattern, names, count);
}
int io_dir_make(struct io *io, const char *path)
{
    return io->ops->dir_make(io, path);
}
int io_dir_list(struct io *io, const char *path, struct io_dir_entry **entries, size_t *count)
{
    return io->ops->dir_list(io, path, entries, count);
}
void io_dir_free(struct io_dir_entry *entries, size_t count)
{
    for (size_t i = 0; i < count; i++) free(entries[i].name);
    free(entries);
}
int64_t io_disk_free(struct io *io, const char *path)
{
    return io->ops->disk_free(io, path);
}

const char *io_world_backend_name(const struct io_world *world)
{
    return world->ops->name;
}
void io_world_destroy(struct io_world *world)
{
    world->ops->destroy(world);
}
struct io *io_create(struct io_world *world, int *error)
{
    return io_begin(world->ops->create(world, error));
}
struct io *io_begin(struct io *io)
{
    if (io == NULL) return NULL;
    io->wait = io->ops->wait;
    io->receive_bytes = IO_RECEIVE_BYTES_FIRST;
    return io;
}
void io_destroy(struct io *io)
{
    struct tls_layer *tls = io->tls;
    if (io->loop != NULL) loop_destroy(io->loop);
    io->ops->destroy(io);
    if (tls != NULL) tls_layer_destroy(tls);
}
