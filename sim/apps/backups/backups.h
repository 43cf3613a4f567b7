/* Backups, as docs/operate/backup.md promises them. An operator takes them on any node at any time, and on each
 * node that has just started: with SYNC as `redis-cli --rdb` does, or with SAVE and `save-rdb`.
 *
 *     keys.c: writes keys, and notes what it was told ──▶ judge.c ◀── operator.c: takes the files
 *
 * The oracles, for a backup that has succeeded:
 *  - `backup`: the file parses, and has no key twice. It has the keys that had settled, and lacks those whose
 *    deletion had. It is of one moment: it has both keys of a transaction that ran on the node that it took them
 *    from, or neither. Also, at rest a backup succeeds, even over slow links. Documents and filters are
 *    judged by ../documents.c.
 *  - `backup-home`: one by SYNC has each write to a home key that was acknowledged before it began. */
#ifndef WEFT_SIM_APPS_BACKUPS_BACKUPS_H
#define WEFT_SIM_APPS_BACKUPS_BACKUPS_H

#include "sim/nemesis/nemesis.h"

#define BACKUP_KEYS_MAX 1024
#define BACKUP_NAME_MAX 40
#define NEVER_US        INT64_MAX

/* It is set once, and perhaps deleted once after that was acknowledged. Its value is its index plus 1. */
struct backup_key {
    char name[BACKUP_NAME_MAX];
    bool is_home;
    bool is_settled; /* all that was done to it was done at rest */
    bool is_retired; /* of an earlier round, or from before a majority of the voters was destroyed */
    int64_t set_us, deleted_us; /* when these were acknowledged */
    int64_t delete_sent_us;
};

/* Two new keys, which a client keeps setting to the same rising number in one command during a backup. */
enum pair_kind { PAIR_IN_TAG, PAIR_ACROSS_TAGS, PAIR_AT_HOME, PAIR_KINDS };
struct backup_pair {
    struct app app;
    char names[2][BACKUP_NAME_MAX]; /* "": the run has no such keys */
    unsigned partitions[2];
    uint64_t sent;
    uint64_t nodes; /* that have run a write, or may have given the keys to the backup */
};

struct backup {
    struct process *process;
    enum { BACKUP_NONE, BACKUP_SYNCS, BACKUP_SAVES } state;
    struct caller *caller; /* for SYNC */
    struct app app;        /* for SAVE */
    bool is_due;           /* as soon as the node serves */
    int64_t began_us;
    int64_t disk_failed_us; /* a snapshot could not be written then; 0: never */
    struct backup_pair pairs[PAIR_KINDS];
    char failure[200]; /* of the last one; "": it has succeeded */
};

struct backups {
    struct prng prng;
    struct backup of[RUN_NODES_MAX];
    int count;        /* that were begun */
    bool is_demanded; /* one is being taken at rest */
    struct backup_key keys[BACKUP_KEYS_MAX];
    int key_count;
    struct backup_writer {
        struct app app;
        struct backup_key *key;
    } writers[RUN_NODES_MAX];
    /* Since the keys have settled. */
    uint64_t losers; /* nodes that have started without all that they had */
    bool had_one_copy;
};

static inline struct backups *backups_of(const struct run *run)
{
    return run->states[CHECKER_BACKUPS];
}

/* ---- keys.c ---- */
void backup_keys_settle(struct run *run); /* at rest: new ones replace all earlier keys */
void backup_keys_tick(struct run *run);
void backup_keys_follow_process(struct process *process, enum process_event event);
/* Does the manual promise the settled keys, after the faults so far? `is_local`: on this node's own disk. */
bool backup_keys_are_owed(const struct process *process, bool is_local);
void backup_pairs_begin(struct backup *backup);
void backup_pairs_tick(struct backup *backup);
void backup_pairs_note_sources(struct backup *backup); /* whenever the node's map may have changed */
void backup_pairs_note_command(struct process *process, const struct executed *x);

/* ---- operator.c ---- */
void backups_await(struct run *run); /* the end of those that are under way; also in a run without any */

/* ---- judge.c ---- */
void backup_judge(struct backup *backup, struct slice file);

#endif
