/* What start-up needs of a backend: worlds, ios, threads, memory, signals. Only server/main.c, the shard
 * layer's thread start and the simulator's harness include it. */
#ifndef WEFT_IO_WORLD_H
#define WEFT_IO_WORLD_H

#include "io/io.h"

enum io_backend { IO_BACKEND_AUTO, IO_BACKEND_URING, IO_BACKEND_EPOLL };

/* A real world. AUTO takes io_uring when the kernel lets us, else epoll. NULL with *error = -errno. */
struct io_world *io_world_create(enum io_backend backend, int *error);
const char *io_world_backend_name(const struct io_world *world); /* "io_uring", "epoll", "simulated" */
void io_world_destroy(struct io_world *world);

/* An io of this world; destroyed by its owner after its last connection is closed and its last file operation
 * has completed (connections and listeners that are left are closed without a completion). Must be created
 * on, or handed over before the first io_wait() to, the thread that uses it (io_uring's SINGLE_ISSUER). */
struct io *io_create(struct io_world *world, int *error);
void io_destroy(struct io *io);

/* ---- threads (real worlds only) ---- */
struct io_thread;
struct io_thread *io_thread_start(const char *name, void (*run)(void *), void *argument, int *error);
void io_thread_join(struct io_thread *thread);
/* The calling thread gets a tenth of the time that others get who want the same CPU. */
void io_thread_give_way(void);
/* One that nobody joins: it ends by itself, or with the process. 0 or -errno. */
int io_thread_detached(const char *name, void (*run)(void *), void *argument);
int io_cpu_count(void); /* CPUs this process may use */

/* ---- signals (real worlds only): SIGTERM and SIGINT call io_wake(io) ---- */
void io_signals_catch(struct io *io);
enum io_signal { IO_SIGNAL_NONE, IO_SIGNAL_TERMINATE, IO_SIGNAL_INTERRUPT };
enum io_signal io_signals_stop_requested(void); /* the latest one since the last call */

/* ---- the process ---- */
/* Goes on as a daemon: 0 in the child. The parent waits for io_daemon_ready(*starter) and exits with 0, or,
 * if the child ends without it, with 1 after writing `failed` to stderr; until then the child keeps stdout
 * and stderr. Before any world, io or thread is made that the child is to use: they would stay with the
 * parent. */
int io_daemonize(const char *failed, int *starter);
void io_daemon_ready(int starter);
/* The process that a pid file names, if it runs and did so when the file was written; else 0. */
int64_t io_process_of(const char *path);
/* Does `name` exist in the working directory of that process, as another file than `path`? False in doubt. */
bool io_process_has_other(int64_t id, const char *name, const char *path);
int io_change_directory(const char *path); /* 0 or -errno */
int io_current_directory(char *buf, size_t len);
bool io_may_write(const char *path);
int64_t io_process_id(void);
bool io_locale_exists(const char *name);
int64_t io_memory_total(void);        /* bytes of RAM, or the cgroup's limit when lower */
int64_t io_address_space(void);       /* bytes that this process may map (ulimit -v); INT64_MAX: any */
int64_t io_files_max(int64_t wanted); /* raises RLIMIT_NOFILE towards `wanted`; returns what it got */
/* The first thing that a program does. Standard descriptors that are closed lead to /dev/null: else the next
 * socket would get the log's number. Writing to a closed pipe or beyond `ulimit -f` is an error, not the end.
 * Until io_signals_catch(), SIGTERM and SIGINT end it, also as the first process of a container.
 * Freed blocks of malloc() up to some megabytes stay with the process, so that replies of that size do not
 * fault their pages in anew each time. */
void io_process_prepare(void);
const char *io_os_name(char *buf, size_t len);  /* "Linux 6.1.0 x86_64" */
void io_executable_path(char *buf, size_t len); /* of this program; "" when it is not to be had */

/* ---- address space for slabs (base/slab.h takes it as struct slab_memory) ----
 * Reserves `len` bytes of address space that cost nothing until touched, and read as zero; NULL when there is
 * none. Whole pages. Under the thread sanitizer a process has about 1 TiB in all, else 100 TiB. */
void *io_memory_reserve(size_t len);
void io_memory_unreserve(void *ptr, size_t len); /* waits for what is being given back */
/* Gives pages back. Nobody may touch them until io_memory_is_back(*ticket); then they read as zero. False:
 * too much is on its way already, and nothing has happened. Any thread; makes no system call while the helper
 * runs. */
bool io_memory_decommit(void *ptr, size_t len, uint32_t *ticket);
bool io_memory_is_back(uint32_t ticket);             /* asked within 2^31 later tickets */
bool io_memory_huge(void *ptr, size_t len, bool on); /* advice about huge pages; false: not now */
/* Will be touched soon: the helper has pages there by then, if it is quick. What is written there stays. */
void io_memory_prepare(void *ptr, size_t len);
/* The thread that gives pages back. Without it that is done at once, on the caller's thread, which may take
 * milliseconds. Started and stopped while no other thread uses these functions. 0 or -errno. */
int io_memory_helper_start(void);
void io_memory_helper_stop(void); /* when all is given back; harmless when there is none */

#endif
