/* server: what start-up does around the node: log lines, daemon, pid file, directory. Main thread only, but
 * server_log, which any actor may call (one append per line). Tests: test/unit/server/server_test.c,
 * test/blackbox/config/start_test.py. */
#ifndef WEFT_SERVER_SERVER_H
#define WEFT_SERVER_SERVER_H

#include "config/config.h"
#include "io/io.h"

/* Lines go to stdout until server_enter. `io` gives the time and does the writing. */
void server_log_start(struct io *io);
/* The configuration is read: lines get its format, and say who this process is. */
void server_log_identify(const struct config *config, char *const *environment);
/* Lines are handed in there, too (base/span.h); NULL: no longer. While no other thread logs. */
struct spans;
void server_log_forward(struct spans *spans);
/* From now on a thread writes the lines (io/writer.h). After server_enter. False after saying why. */
bool server_log_start_thread(void);
/* At the end. False: that thread hangs, and may still use the `io`. */
bool server_log_drain(void);
void server_log(enum config_log level, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Makes the path of the configuration file absolute: before `dir` takes effect. */
void server_locate(struct config *config);

/* What this process has made of itself, from server_enter to server_leave. */
struct server_process {
    char *pid_file; /* absolute; NULL: none */
    int starter;    /* a daemon's: who waits for io_daemon_ready() */
    bool is_daemon;
};
/* dir, logfile, daemonize, open-file limit; logs the first lines. False after saying why. */
bool server_enter(struct server_process *process, struct config *config, struct io *io,
                  const struct config_arguments *arguments);
/* It listens: writes the pid file, lets a daemon's starter go. Not before: a start that fails because another
 * server is running must not have touched that one's files. */
void server_ready(struct server_process *process, const struct config *config, struct io *io);
/* config_derive() of a number. */
void server_derive(struct config *config, const char *name, int64_t value);
/* The process's part of a CONFIG SET, and what follows one: see struct node_host. */
bool server_prepare(const struct config *old, struct config *next, const char **name,
                    char reason[CONFIG_ERROR_MAX]);
void server_configured(const struct config *config);
/* Removes the pid file if it is still this process's. */
void server_leave(struct server_process *process, struct io *io);

#endif
