/* Messages to systemd: see notify.h. */
#include "server/notify.h"

#include <stdio.h>
#include <string.h>

#include "cluster/cluster.h"
#include "config/config_supervised.h"
#include "server/server.h"
#include "persist/shard/load.h"

#define EVERY_US  1000000  /* a message, while the node does not serve */
#define RETRY_US  100000   /* ... after one that was not taken */
#define EXTEND_US 90000000 /* what each asks for */
#define SEEKS_US  10000000 /* so long a start waits for a cluster that does not answer */
#define COPIES_US 60000000 /* ... and for a copy that stands still */

enum phase { NONE, LOADS, SEEKS, COPIES, SERVES, SAVES, STOPS };

void notify_open(struct notify *notify, struct io *io, const struct config *config, char *const *environment)
{
    const char *address = config_notify_socket(config, environment);
    int error = 0;
    *notify = (struct notify){.io = io, .socket = address ? io_datagrams_open(io, address, 0, &error) : NULL};
    if (notify->socket)
        server_log(CONFIG_LOG_NOTICE, "Supervised by systemd");
    else if (address)
        server_log(CONFIG_LOG_WARNING, "Cannot notify systemd at %s: %s", address, strerror(-error));
    else if (config->supervised == CONFIG_SUPERVISED_SYSTEMD)
        server_log(CONFIG_LOG_WARNING,
                   "supervised systemd has no effect: NOTIFY_SOCKET names no Unix socket");
    else if (config->supervised == CONFIG_SUPERVISED_UPSTART)
        server_log(CONFIG_LOG_WARNING, "supervised upstart has no effect: weft notifies systemd only");
}

void notify_close(struct notify *notify)
{
    if (notify->socket) io_datagrams_close(notify->socket);
    notify->socket = NULL;
}

static enum phase phase_of(const struct notify *notify, const struct node *node, bool has_loaded)
{
    if (atomic_load(&node->stop)) return STOPS;
    if (atomic_load(&node->last_image)) return SAVES;
    if (!has_loaded) return LOADS;
    if (!node->cluster || (notify->is_ready && cluster_takes_clients(node->cluster))) return SERVES;
    if (!wholeness_why_unready(node->cluster)) return SERVES;
    if (wholeness_expects_data(node->cluster)) return COPIES;
    if (atomic_load(&node->cluster->state) == MEMBERSHIP_JOINING) return COPIES;
    /* An empty member that waits for its archive's writer repairs without leaving MEMBERSHIP_WAITING. */
    return atomic_load(&node->cluster->partitions_lacking) ? COPIES : SEEKS;
}

static uint64_t describe_load(const struct node *node, int64_t now_us, char *status, size_t size)
{
    struct load_progress progress;
    load_progress(node, now_us, &progress);
    if (!progress.total_bytes && node->archive)
        snprintf(status, size, "Waiting for the archive");
    else if (progress.left_s < 0)
        snprintf(status, size, "Loading: %.0f %%", progress.percent);
    else
        snprintf(status, size, "Loading: %.0f %%, %lld s left", progress.percent, (long long)progress.left_s);
    return progress.loaded_bytes;
}

/* Returns how much of the phase is done. */
static uint64_t describe(const struct node *node, enum phase phase, int64_t now_us, char *status, size_t size)
{
    static const char *const texts[] = {[SEEKS] = "Waiting for the cluster; clients get -LOADING",
                                        [SERVES] = "Ready to accept connections",
                                        [SAVES] = "Saving before exiting",
                                        [STOPS] = "Shutting down"};
    unsigned copied = 0;
    if (phase == LOADS) return describe_load(node, now_us, status, size);
    if (phase == COPIES) {
        copied = PARTITION_COUNT - atomic_load(&node->cluster->partitions_lacking);
        snprintf(status, size, "Copying from the cluster: %u of %d partitions", copied, PARTITION_COUNT);
        /* The home keys come in one piece. */
        for (unsigned p = 0; p < PARTITION_COUNT && atomic_load(&node->cluster->wholeness.has_no_home_keys);
             p++)
            copied += (unsigned)partition_count_hint(node->partitions[p]->sibling, false);
    } else {
        snprintf(status, size, "%s", texts[phase]);
    }
    return copied;
}

static bool ends_start(enum phase phase, int64_t still_us)
{
    return phase == SERVES || (phase == SEEKS && still_us >= SEEKS_US) ||
           (phase == COPIES && still_us >= COPIES_US);
}

void notify_step(struct notify *notify, const struct node *node, bool has_loaded)
{
    enum phase phase = phase_of(notify, node, has_loaded);
    bool is_new = (int)phase != notify->phase;
    if (!is_new && notify->due_us == INT64_MAX) return;
    int64_t now_us = io_monotonic_us(notify->io);
    if (!is_new && now_us < notify->due_us) return;

    char status[96], extend[48] = "", message[192];
    uint64_t done = describe(node, phase, now_us, status, sizeof status);
    bool has_moved = is_new || done != notify->done;
    notify->phase = phase;
    notify->done = done;
    if (has_moved) notify->moved_us = now_us;
    bool gets_ready = !notify->is_ready && ends_start(phase, now_us - notify->moved_us);
    bool starts = !notify->is_ready && !gets_ready && (phase != LOADS || has_moved);
    if (starts || phase >= SAVES) snprintf(extend, sizeof extend, "EXTEND_TIMEOUT_USEC=%d\n", EXTEND_US);
    int len = snprintf(message, sizeof message, "STATUS=%s\n%s%s%s", status, extend,
                       gets_ready ? "READY=1\n" : "", phase == STOPS ? "STOPPING=1\n" : "");

    int error = io_datagrams_send(notify->socket, message, (size_t)len);
    if (error && !notify->has_warned)
        server_log(CONFIG_LOG_WARNING, "Cannot notify systemd, and will try again: %s", strerror(-error));
    notify->has_warned = error != 0;
    if (gets_ready && !error && phase != SERVES)
        server_log(CONFIG_LOG_WARNING,
                   "Telling systemd that the start is over, though the node is not ready: %s", status);
    notify->is_ready |= gets_ready && !error;
    notify->due_us = error ? now_us + RETRY_US : phase == SERVES ? INT64_MAX : now_us + EVERY_US;
}
