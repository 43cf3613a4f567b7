/* What the files of settings.h share. */
#ifndef WEFT_CLUSTER_SETTINGS_INTERNAL_H
#define WEFT_CLUSTER_SETTINGS_INTERNAL_H

#include "cluster/settings/rule.h"
#include "cluster/settings/settings.h"
#include "cluster/settings/obstacles.h"
#include "cluster/settings/versions.h"
#include "cluster/shard/peers.h"
#include "cluster/state_write.h"
#include "config/config_text.h"
#include "persist/wal/folder.h"
#include "shard/control.h"

#define SETTINGS_FACTOR   "cluster-replication-factor"
#define SETTINGS_PATTERNS "cluster-home-keys"

/* The first byte of an entry's name. A member stores and relays the kinds that it does not know. */
enum settings_kind {
    SETTINGS_USER = 'u',
    SETTINGS_DIRECTIVE = 'c',
    SETTINGS_RESET = 'r',     /* the time of a directive's last CONFIG RESET */
    SETTINGS_ACL_FILE = 'f',  /* no name. The sum of the text of the newest ACL file */
    SETTINGS_ACL_LOAD = 'l',  /* no name. The time of the last ACL LOAD */
    SETTINGS_READINGS = 'b',  /* named by a node's ID, as one byte: what its files said (readings.c) */
    SETTINGS_OLD_VALUE = 'd', /* these two are a directive's and a user's `displaced` (rule.h) */
    SETTINGS_OLD_RULES = 'D',
    SETTINGS_OF_USER = 'U', /* these three are histories (history.h) */
    SETTINGS_OF_DIRECTIVE = 'C',
    SETTINGS_OF_ACL_FILE = 'F',
    SETTINGS_BIRTHS = 'n',    /* these three are forgetting.c's. No name. Each creator's newest birth */
    SETTINGS_KEPT_NAME = 'k', /* this user is never forgotten */
    SETTINGS_FORGOTTEN = 'h', /* only in the file, and named by the node's ID */
};

/* A user, a directive or the ACL file. */
struct settings_item {
    enum settings_kind kind;
    struct slice name;
};

enum settings_lane { LANE_ENTRIES, LANE_SUMMARY, LANE_STARTING, LANE_ROUND };

struct settings_peer {
    uint64_t link, sent_id, sent_summary;
    bool knows_of_start; /* LANE_STARTING has been sent */
    /* The links on which its first entries have come, and all of them. */
    uint64_t begun_link, heard_link;
    uint64_t listed_link; /* like heard_link, but the peer may still have answers to this node's entries */
    /* Its last LANE_ROUND: the link, its own round, and the one of this node that it has confirmed. */
    uint64_t round_link, round_id, confirmed_id;
    uint64_t failed_link;  /* on which one could not be joined */
    struct buffer summary; /* its latest */
    int64_t differs_us;    /* since when that differs from this node's; 0: it does not */
};

/* What CONFIG REWRITE and ACL SAVE tell shard 0. */
struct settings_files {
    struct io_mutex lock;
    struct config config; /* what a start would read now */
    uint64_t rewrites;
    struct acl *users; /* a reference to those that were written last, until shard 0 takes it; or NULL */
    uint64_t text_sum; /* of `users`, if they went into the ACL file; or 0 */
    _Atomic bool has_news;
};

/* Whom the node has heard. */
enum contact {
    CONTACT_BEFORE_START, /* the node does not exist yet */
    CONTACT_NONE,
    CONTACT_SOME, /* or there is no other member */
    CONTACT_ALL,
};

struct directive_changes;

struct settings {
    struct node_host host;
    unsigned node;
    bool is_shared, is_witness;
    struct script_sources entries;
    struct settings_peer peers[ORIGIN_NODES];
    uint32_t served_links; /* transit_sources.new_links */
    bool has_unsent;
    /* commands.c */
    enum { NOTED_NOTHING, NOTED_CHANGE, NOTED_IN_PART } noted; /* by the command that is running */
    /* start.c */
    bool has_heard;          /* from its peers, or it has given up */
    _Atomic bool is_ready;   /* and what it has heard is in force */
    _Atomic bool is_overdue; /* it waits for the user `default` beyond cluster-start-wait-ms */
    bool has_heard_running_peer, has_decided_users;
    int64_t started_ms;   /* wall clock */
    uint64_t recalled_ms; /* the current time during recall_from_peers(); else 0 */
    int64_t loaded_us;    /* monotonic; 0: not yet */
    /* readings.c */
    struct script_sources readings;
    struct settings_files files;
    struct acl *started_users; /* a reference */
    bool knows_last_start, has_new_readings;
    bool has_kept_users; /* with READING_IS_KEPT, that are not in force yet */
    uint64_t taken_rewrites;
    uint64_t last_users_ms; /* when the users were read before this start, or else this start */
    /* edits.c */
    bool has_edits, has_waiting_edits, withholds_users, has_reported_delays;
    bool has_new_peer;   /* has sent all its entries in this iteration */
    uint64_t decided_id; /* these two are what the edits were last decided by */
    enum contact decided_contact;
    /* forgetting.c */
    struct buffer forgotten; /* an entry: the covered births, with the highest forgotten life as its time */
    uint64_t round_id;       /* the open round is about the entries up to this id; 0: there is none */
    struct buffer round_births; /* SETTINGS_BIRTHS when it began */
    uint64_t scanned_id;        /* the entries up to it need no further round */
    uint64_t owed_rounds;       /* node IDs: they are to get a LANE_ROUND */
    /* versions.c */
    uint64_t inspected_id;          /* the entries up to it count in `shares_new_word` */
    _Atomic bool has_delayed_edits; /* versions_delay_edit() has been true at the last decision */
    /* apply.c. The entries up to these ids are in force. */
    uint64_t users_id, directives_id, load_id;
    bool has_new_directives;
    struct buffer reborn;              /* strings: users that were deleted and created anew since users_id */
    struct directive_changes *changes; /* on their way to the shards; or NULL */
    /* file.c */
    char path[LOG_PATH_MAX]; /* empty: nothing is stored */
    struct buffer stored;    /* the file, until the start is over */
    uint64_t stored_id;
    bool is_unstored;
    int error;            /* of the last write: 0 or -errno */
    bool may_create_file; /* it exists, the node has served, or a client has changed something */
    int64_t stores_after_us;
    int64_t commits, ended_commits; /* commands that have waited for a write; those whose write has ended */
    struct settings_write {
        struct state_write write;
        char path[LOG_PATH_MAX];
        struct buffer file;
        char obstacle[NODE_OBSTACLE_MAX]; /* obstacles_inspect_entries() of that */
        int64_t began_us;
        int64_t commits;
        bool is_open; /* shard 0 has yet to see its end */
    } last;
    _Atomic bool is_pending; /* for settings_are_pending() */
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

static inline struct settings_item settings_item_of(const struct script_source *entry)
{
    return (struct settings_item){(unsigned char)entry->name.ptr[0],
                                  {entry->name.ptr + 1, entry->name.len - 1}};
}

static inline struct settings_item settings_directive(const char *name)
{
    return (struct settings_item){SETTINGS_DIRECTIVE, config_slice(name)};
}

static inline struct settings_item settings_user(struct slice name)
{
    return (struct settings_item){SETTINGS_USER, name};
}

static inline struct settings_item settings_nameless(enum settings_kind kind)
{
    return (struct settings_item){kind, SLICE("")};
}

static inline struct setting settings_value(struct slice value)
{
    return (struct setting){.life = 1, .value = value, .credentials = SLICE("")};
}

/* Is it the factor or the patterns? */
static inline bool settings_is_always_shared(struct slice name)
{
    return slice_equal(name, SLICE(SETTINGS_FACTOR)) || slice_equal(name, SLICE(SETTINGS_PATTERNS));
}

/* ---- table.c. False: no memory. What is found is valid until that entry changes ---- */

void settings_say(const struct settings *settings, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Appends at most `most` bytes of a name, in printable ASCII, to a C string with room for `size`. */
void settings_append_name(char *text, size_t size, struct slice name, size_t most);

const struct script_source *settings_table_find(const struct script_sources *table,
                                                struct settings_item item);
/* Frees `bytes`, and makes them the item's unless it has them already. */
bool settings_table_put(struct script_sources *table, struct settings_item item, struct buffer *bytes);

struct setting settings_find(const struct settings *settings, struct settings_item item);
struct setting settings_find_history(const struct settings *settings, struct settings_item item);
/* It does not exist while the directive is left to the files, but has the time of the last change. */
struct setting settings_find_directive(const struct settings *settings, struct slice name);
/* The directives that this node has in common with others. `*at` is 0 at first. NULL after the last. */
const char *settings_next_directive(const struct settings *settings, size_t *at);
/* `now_ms`, or a time after all known changes of the item. */
uint64_t settings_next_ms(const struct settings *settings, struct settings_item item, int64_t now_ms);

/* Frees them. */
bool settings_put(struct settings *settings, struct settings_item item, struct buffer *bytes);
bool settings_put_value(struct settings *settings, struct settings_item item, struct slice value,
                        uint64_t at_ms);
/* A change by a command. `before` matters only for a user without an entry. NULL: there is no such user. */
bool settings_put_user(struct shard *shard, struct slice name, const struct acl_user *before,
                       const struct acl_user *after, int64_t now_ms);
bool settings_put_acl_file(struct settings *settings, uint64_t text_sum, int64_t now_ms); /* likewise */
/* history_note_change(), for the item's history. */
bool settings_note_change(struct settings *settings, struct settings_item item, const struct setting *before,
                          const struct setting *after, unsigned begun, uint64_t at_ms);
bool settings_note_proposal(struct settings *settings, struct settings_item item, struct slice text,
                            uint64_t at_ms);
bool settings_join(struct settings *settings, const struct script_source *theirs); /* also false: malformed */

/* ---- readings.c. False: no memory ---- */

enum reading_flag {
    READING_IS_DEFAULT = 1 << 0,
    READING_IS_REQUIREPASS = 1 << 1,
    READING_HAS_ALL_CHANNELS = 1 << 2, /* acl-pubsub-default */
    READING_IS_EDIT = 1 << 3,          /* that is not final yet */
    READING_IGNORES_CHANNELS = 1 << 4,
    READING_IS_REPORTED = 1 << 5,
    READING_IS_DECIDED = 1 << 6,   /* a user's edit, at least once: it is in the entry */
    READING_WAS_EDIT = 1 << 7,     /* it has been final, and is kept for E8 of rule.h */
    READING_AWAITS_ENTRY = 1 << 8, /* a history has reopened it, and the entry may come later */
    READING_IS_KEPT = 1 << 9,      /* the line is missing: `now` is from an earlier reading, or a member's */
    READING_OVERRIDES_LINE = 1 << 10, /* a variable has set the password of a declared `default` */
    READING_HAS_EDIT = READING_IS_EDIT | READING_WAS_EDIT,
};

/* What this node's files say of an item. For a user the values are entries, and empty if it is absent. */
struct reading {
    unsigned flags;
    uint64_t read_ms;
    struct slice now;
    /* With READING_HAS_EDIT: the readings between which it changed. */
    uint64_t since_ms, edited_ms;
    struct slice was;
};

bool reading_find(const struct settings *settings, struct settings_item item, struct reading *reading);
bool reading_put(struct settings *settings, struct settings_item item, const struct reading *reading);
/* Takes the readings of this node's last start from the entries, if they have any. */
bool readings_recall(struct settings *settings);
bool readings_were_shared(const struct settings *settings); /* had that start cluster-shared-settings? */
bool readings_share(struct settings *settings);             /* makes them an entry, if they have changed */

enum reading_source {
    READ_AT_START,
    READ_BY_LOAD, /* `default` is left to the caller */
    READ_WITHOUT_EDITS,
};

bool readings_note_directives(struct settings *settings, int64_t now_ms);
bool readings_note_users(struct settings *settings, const struct acl *users, const struct config *config,
                         enum reading_source source, int64_t now_ms);
/* If this node's files leave `default` open by saying nothing, takes it from one of these nodes' files. */
bool readings_inherit_default(struct settings *settings, uint64_t nodes);
void readings_take_written(struct settings *settings, int64_t now_ms);
void readings_copy_config(struct settings *settings, struct config *to); /* any thread */

/* ---- edits.c. False: no memory ---- */

bool edits_decide_directives(struct settings *settings); /* before the node exists */
bool edits_decide(struct shard *shard, struct settings *settings);
void edits_step(struct shard *shard, struct settings *settings, bool is_tick); /* decides if there is news */
/* Call it before a peer's entry of any kind changes this node's from `own` to `joined`. */
bool edits_reopen(struct settings *settings, struct settings_item changed, const struct setting *own,
                  const struct setting *joined);
/* Appends the user's entry as an edit leaves it that this node keeps to itself. Nothing if there is none. */
void edits_preview_user(const struct settings *settings, struct slice name, struct buffer *out);
bool edits_release_user(struct settings *settings, struct slice name); /* such an edit, before a command */
/* Has the cluster replaced the ACL file with this text? Call it before the reading is noted. */
bool edits_is_replaced_file(const struct settings *settings, uint64_t text_sum, int64_t now_ms);
/* The value in force of the factor or the patterns, as CONFIG GET shows it. */
void edits_get_in_force(struct shard *shard, struct slice name, struct config_text *value);

/* ---- forgetting.c. False: no memory ---- */

/* Completes the entry `bytes` that a command has made of `old`. */
void forgetting_stamp(struct shard *shard, const struct setting *old, bool was_in_force,
                      struct buffer *bytes);
bool forgetting_note_named(struct settings *settings, struct slice name); /* by this node's files */
/* Call it before a peer's entry of a user is joined. It may turn that into a deletion. */
bool forgetting_screen(struct settings *settings, struct slice name, const struct setting *own,
                       struct setting *theirs);
/* Joins what a node has forgotten. This node must have all the entries that that node had then. */
bool forgetting_cover(struct settings *settings, const struct setting *forgotten);
void forgetting_step(struct shard *shard, struct settings *settings);

/* ---- versions.c ---- */

bool versions_user_has_new_word(const struct acl_user *user, char word[NEW_WORD_MAX]);
bool versions_entry_has_new_word(const struct settings *settings, struct settings_item item,
                                 char word[NEW_WORD_MAX]);
bool versions_edit_has_new_word(const struct settings *settings, struct settings_item item,
                                const struct edit *edit, char word[NEW_WORD_MAX]);
/* Must the edit wait, because a member may not understand it? `shard` is NULL before the start. */
bool versions_delay_edit(const struct shard *shard, struct settings *settings, struct settings_item item,
                         const struct edit *edit, enum contact contact);
/* Updates the cluster's `shares_new_word`. Call it before entries are sent. */
void versions_limit_links(struct shard *shard, struct settings *settings);

/* ---- obstacles.c ---- */

/* Says which entry the last release would not understand. Empty: none. */
void obstacles_inspect_entries(const struct settings *settings, char obstacle[NODE_OBSTACLE_MAX]);
void obstacles_note_entries(struct shard *shard, const char *obstacle); /* once they are stored */

/* ---- apply.c ---- */

/* Publishes the users whose entries have changed. False: no memory, and nothing has changed. */
bool settings_apply_users(struct shard *shard, struct settings *settings);
bool settings_apply_at_start(struct settings *settings, struct config *config); /* false: no memory */
void settings_apply_directives(struct shard *shard, struct settings *settings); /* a step of that */

/* ---- start.c ---- */

uint64_t settings_known_peers(const struct shard *shard); /* node IDs: members, and linked nodes */
/* Node IDs: the linked peers that have sent all their entries; and those that are in the middle of that. */
uint64_t settings_heard_peers(const struct shard *shard, const struct settings *settings, uint64_t *midway);
void settings_advance_start(struct shard *shard, struct settings *settings);
void settings_end_start(struct shard *shard, struct settings *settings); /* if the directives are in force */
const char *settings_refuse(const struct shard *shard, const struct session *session,
                            const struct command *command);
bool settings_delays(const struct shard *shard, const struct session *session, const struct command *command);

/* ---- file.c ---- */

void settings_set_path(struct settings *settings, const struct config *config);
const char *settings_load(struct settings *settings, struct io *io); /* NULL, or what is wrong */
/* For the first start after 0.3.0, which kept digests in place of readings. False: no memory. */
bool settings_recall_old_directives(struct settings *settings, const struct config *config);
bool settings_recall_old_users(struct settings *settings, const struct config *config);
/* Since the last call of settings_store(). */
static inline bool settings_have_news(const struct settings *settings)
{
    return settings->stored_id != settings->entries.last_id ||
           atomic_load_explicit(&settings->files.has_news, memory_order_relaxed);
}
/* Do commands wait for a write? */
static inline bool settings_are_awaited(const struct settings *settings)
{
    return settings->commits != settings->ended_commits;
}
enum settings_urgency { SETTINGS_IN_BACKGROUND, SETTINGS_BEFORE_STOP };
/* If there is a need. Beside a write in the background, it is left to a later call. */
void settings_store(struct shard *shard, struct settings *settings, enum settings_urgency urgency);

/* ---- drift.c ---- */

void drift_step(struct shard *shard, struct settings *settings);

#endif
