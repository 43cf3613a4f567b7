/* What the files of settings.h share. */
#ifndef WEFT_CLUSTER_SETTINGS_INTERNAL_H
#define WEFT_CLUSTER_SETTINGS_INTERNAL_H

#include "cluster/settings/entry.h"
#include "cluster/settings/settings.h"
#include "cluster/shard/peers.h"
#include "config/config_text.h"
#include "persist/wal/folder.h"
#include "shard/control.h"

#define SETTINGS_USER      'u'
#define SETTINGS_DIRECTIVE 'c'

enum settings_lane { LANE_ENTRIES, LANE_SUMMARY };

/* What a configuration says of the users and directives. Either may be NULL. */
struct configured {
    struct config *config; /* malloc'ed */
    struct acl *acl;       /* a reference */
};

struct settings_peer {
    uint64_t link, sent_id, sent_summary;
    struct buffer summary; /* its latest */
    int64_t differs_us;    /* since when that differs from this node's; 0: it does not */
};

struct settings {
    bool is_shared;
    struct script_sources entries;
    struct settings_peer peers[ORIGIN_NODES];
    uint32_t served_links; /* transit_sources.new_links */
    bool has_unsent;
    /* Applying. The entries up to these ids are in force. */
    uint64_t users_id, directives_id;
    struct buffer reborn;   /* strings: users that were deleted and created anew since users_id */
    struct session *errand; /* runs a CONFIG SET; or NULL */
    struct script_source *errand_entry;
    /* file.c */
    char path[LOG_PATH_MAX]; /* empty: the node has no directory */
    struct configured started, written;
    _Atomic(struct config *) new_config; /* for `written`, from any shard */
    _Atomic(struct acl *) new_acl;
    struct buffer stored; /* the file, until the start is over */
    uint64_t stored_id;
    bool is_unstored, has_failed;
    int64_t stores_after_us;
    /* drift.c */
    struct buffer summary;
    uint64_t summary_version, summary_acl_stamp;
    bool is_summary_stale, compares;
    int64_t summarizes_after_us;
};

static inline struct settings *settings_of(const struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    return cluster ? cluster->settings : NULL;
}

/* Of a user or directive, without the letter of its kind. */
static inline struct slice settings_name(const struct script_source *entry)
{
    return (struct slice){entry->name.ptr + 1, entry->name.len - 1};
}

/* ---- settings.c ---- */

void settings_say(const struct node_host *host, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Appends at most `most` bytes of a name, in printable ASCII, to a C string with room for `size`. */
void settings_append_name(char *text, size_t size, struct slice name, size_t most);
/* Valid until the entries change. */
struct setting settings_find(const struct settings *settings, char kind, struct slice name);
/* Frees `bytes`, and makes them the entry unless it has them already. False: no memory. */
bool settings_put(struct settings *settings, char kind, struct slice name, struct buffer *bytes);
/* Publishes the users whose entries have changed. False: no memory, and nothing has changed. */
bool settings_apply_users(struct shard *shard, struct settings *settings);

/* ---- file.c ---- */

void settings_set_path(struct settings *settings, const struct config *config);
void settings_store(struct shard *shard, struct settings *settings, bool at_once); /* if there is a need */

/* ---- drift.c ---- */

void drift_step(struct shard *shard, struct settings *settings);

#endif
