/* JSON documents and Bloom filters on ordinary keys, whose every write is accounted for.
 *
 * As in the ledger (placement/ledger.c), a write has a unique ID, and its dot is noted where it runs. A
 * partition's vector then says what a node has to show. The oracle `loss` demands the dots themselves.
 *
 *     {"id":7,"n":19,"o":{"m8":true},"a":[12,11],"s":"13,14,","pad":[]}
 *
 * The oracles:
 *  - `document`: a node shows the newest document that it has seen created. That has exactly the increments,
 *    members, elements and pieces that went into it and were not removed; if NX has made it, also those of
 *    concurrent creations by NX. Any two of them have one order
 *    everywhere, in which an appended one stands behind all that its node had seen.
 *  - `filter`: a node that has seen an item added finds it, even if several nodes have created the filter.
 *  - `once`: an acknowledged addition has run, and none runs twice.
 *  - `backup`: a file has the additions and removals that its node had when it began. Later ones may be in
 *  it.
 *
 * An evicted key may be absent or start afresh; after a fault it has the ledger's exemption, and counts
 * there. Deletions of keys, TTLs and home keys are left to types.c. */
#include "sim/apps/documents.h"

#include <inttypes.h>
#include <strings.h>

#include "bloom/filter.h"
#include "command/command.h"
#include "crdt/partition/internal.h"
#include "json/document/node.h"
#include "sim/apps/backups/values.h"
#include "sim/apps/placement/placement.h"

#define KEYS       2 /* of each type */
#define WRITES_MAX 4096
#define BATCH_MAX  5
#define PAD_MAX    1500 /* elements; so many make it a large key */
#define ASKED_MAX  64   /* items in one read */

enum write_kind { CREATION, INCREMENT, MEMBER, ELEMENT, PIECE, REMOVAL, ITEM };

/* How the part of a document begins that shows each kind of write. The last only ends the one before it. */
static const char *const part_names[] = {"\"id\":", "\"n\":", "\"o\":", "\"a\":", "\"s\":", "\"pad\":"};

struct tracked_key {
    char name[32];
    int tag;
    uint32_t first_id; /* earlier writes went to a key that has been reset */
    uint64_t evictors; /* a bit for each node */
};

struct write {
    const struct tracked_key *key;
    enum write_kind kind;
    bool has_run, has_effect;
    bool is_inserted, is_evicted;
    bool unites;        /* a creation by NX, with its mark */
    bool starts_afresh; /* an item that has begun a new filter after its node had evicted one */
    int start;          /* whose time in `seen` is its dot */
    uint64_t origin;    /* of that dot */
    struct seen *seen;  /* by its node, just after it */
    int64_t ran_us;     /* when; */
    int64_t started_us; /* when its node had started */
    uint32_t document;  /* the creation that it went into */
    uint32_t removed;   /* an ID; 0: all members in `seen` */
    uint8_t precedes[WRITES_MAX / 8];
};

struct document_client {
    struct app app;
    uint32_t ids[BATCH_MAX]; /* of the batch's additions; 0 for other commands */
    int count;
};

/* What a node's backup owes of one key. */
struct owed_key {
    char name[32]; /* "": nothing, or it has been checked */
    bool is_local; /* it is owed only while the node holds everything, and so asks no other holder */
    struct seen seen;
};

struct documents {
    struct owed_key owed[RUN_NODES_MAX][2 * KEYS];
    struct prng prng;
    struct document_client clients[RUN_NODES_MAX];
    struct tracked_key keys[2 * KEYS]; /* documents, and then filters */
    /* ID 0 is none. Clients stop at half, since a removal gets its ID only when it runs. */
    struct write writes[WRITES_MAX];
    uint32_t last_id;
    struct buffer text;
};

/* A key on a node that has its partition locked. */
struct look {
    struct process *process;
    struct documents *all;
    struct tracked_key *key;
    struct seen seen;
    const char *text; /* of a document; empty if it is absent */
    uint32_t document;
    bool is_saved; /* in a backup instead, which began at `seen` */
};

static struct documents *documents_of(const struct run *run)
{
    return run->states[CHECKER_DOCUMENTS];
}

static struct slice name_of(const struct tracked_key *key)
{
    return (struct slice){key->name, strlen(key->name)};
}

static struct tracked_key *find_key(struct documents *all, struct slice name)
{
    for (struct tracked_key *key = all->keys; key < all->keys + ARRAY_LEN(all->keys); key++)
        if (key->first_id && slice_equal(name, name_of(key))) return key;
    return NULL;
}

static bool is_filter(const struct documents *all, const struct tracked_key *key)
{
    return key >= all->keys + KEYS;
}

static void begin_key(struct run *run, struct tracked_key *key)
{
    struct documents *all = documents_of(run);
    key->tag = run->plan.settings.ledger + (int)(key - all->keys) % SHARED_TAGS;
    key->first_id = all->last_id + 1;
    key->evictors = 0;
    snprintf(key->name, sizeof key->name, "{%s}%s%" PRId64, apps_tag(run, key->tag),
             is_filter(all, key) ? "filter" : "document", (run_now_us(run) - run->start_us) / 1000);
}

static uint32_t new_write(struct documents *all, const struct tracked_key *key, enum write_kind kind)
{
    CHECK(all->last_id + 1 < WRITES_MAX);
    all->writes[++all->last_id] = (struct write){.key = key, .kind = kind};
    return all->last_id;
}

/* Takes the next run of digits off the text. 0: there is none. */
static uint32_t take_number(struct slice *text)
{
    uint32_t number = 0;
    for (; text->len; text->ptr++, text->len--) {
        const bool is_digit = *text->ptr >= '0' && *text->ptr <= '9';
        if (number && !is_digit) break;
        if (is_digit) number = number * 10 + (uint32_t)(*text->ptr - '0');
    }
    return number;
}

static uint32_t first_number(struct slice text)
{
    return take_number(&text);
}

/* ---- what a key has to show ---- */

static uint64_t time_of(const struct write *write)
{
    return write->seen->times[write->start];
}

static bool has_seen(const struct seen *seen, const struct write *write)
{
    return write->has_effect && time_of(write) <= seen->times[write->start];
}

static void fail(const struct look *look, const char *what, uint32_t number)
{
    const enum oracle oracle = is_filter(look->all, look->key) ? ORACLE_FILTER : ORACLE_DOCUMENT;
    run_fail(look->process->run, look->is_saved ? ORACLE_BACKUP : oracle, NULL,
             "%s node %d, %s %s %u\n  %.600s", look->is_saved ? "in the backup of" : "on", look->process->id,
             look->key->name, what, number, look->text);
}

static struct slice part_of(const struct look *look, enum write_kind kind)
{
    const char *begin = strstr(look->text, part_names[kind]);
    const char *end = begin ? strstr(begin, part_names[kind + 1]) : NULL;
    return end ? (struct slice){begin, (size_t)(end - begin)} : SLICE("");
}

static bool is_newer(const struct write *write, const struct write *other)
{
    return time_of(write) == time_of(other) ? write->origin > other->origin : time_of(write) > time_of(other);
}

static uint32_t find_newest_creation(const struct look *look)
{
    const struct write *writes = look->all->writes;
    uint32_t newest = 0;
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++) {
        const struct write *write = &writes[id];
        if (write->key != look->key || write->kind != CREATION || !has_seen(&look->seen, write)) continue;
        if (!newest || is_newer(write, &writes[newest])) newest = id;
    }
    return newest;
}

static bool may_unite(const struct look *look, uint32_t document, uint32_t other)
{
    return document == other || (look->all->writes[document].unites && look->all->writes[other].unites);
}

static bool is_replaced(const struct look *look, const struct write *creation)
{
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++) {
        const struct write *write = &look->all->writes[id];
        if (write != creation && write->key == look->key && write->kind == CREATION &&
            has_seen(&look->seen, write) && has_seen(write->seen, creation))
            return true;
    }
    return false;
}

/* A creation by NX has lost to a plain one, and may have been compacted. The shown one would unite with it,
 * but is from a node that compaction has not waited for: one that started later, or did not hold the key. */
static bool may_lack_loser(const struct look *look)
{
    const struct write *writes = look->all->writes, *shown = &writes[look->document];
    for (const struct write *plain = writes + look->key->first_id; plain <= writes + look->all->last_id;
         plain++) {
        if (plain->key != look->key || plain->kind != CREATION || plain->unites ||
            !has_seen(&look->seen, plain) ||
            (shown->started_us < plain->ran_us && !look->process->run->plan.settings.factor))
            continue;
        for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++)
            if (id != look->document && writes[id].key == look->key && may_unite(look, id, look->document) &&
                has_seen(&look->seen, &writes[id]) && is_newer(plain, &writes[id]) &&
                !is_replaced(look, &writes[id]))
                return true;
    }
    return false;
}

static void find_live(const struct look *look, bool is_live[WRITES_MAX])
{
    const struct write *writes = look->all->writes;
    bool shows[WRITES_MAX] = {0}; /* by creation */
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++)
        shows[id] =
            id == look->document || (writes[id].key == look->key && may_unite(look, id, look->document) &&
                                     !is_replaced(look, &writes[id]));
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++) {
        const struct write *write = &writes[id];
        if (write->key != look->key || !may_unite(look, write->document, look->document) ||
            !has_seen(&look->seen, write))
            continue;
        is_live[id] = write->kind != REMOVAL && write->kind != CREATION && shows[write->document];
        if (write->kind != REMOVAL) continue;
        is_live[write->removed] = false;
        for (uint32_t other = 1; !write->removed && other < id; other++)
            if (writes[other].kind == MEMBER && has_seen(write->seen, &writes[other])) is_live[other] = false;
    }
}

/* Takes what the part shows out of `is_live`. */
static void check_sequence(const struct look *look, enum write_kind kind, bool is_live[WRITES_MAX])
{
    struct write *writes = look->all->writes;
    struct slice rest = part_of(look, kind);
    if (!rest.len) fail(look, "lacks its part", kind);
    for (uint32_t id; (id = take_number(&rest));) {
        if (id >= WRITES_MAX || !is_live[id] || writes[id].kind != kind) {
            fail(look, "should not have", id);
            return;
        }
        is_live[id] = false;
        struct slice behind = rest;
        for (uint32_t later; (later = take_number(&behind)) && later < WRITES_MAX;) {
            const bool is_too_early = !writes[id].is_inserted && has_seen(writes[id].seen, &writes[later]);
            if (is_too_early || writes[later].precedes[id / 8] >> id % 8 & 1) fail(look, "misplaces", id);
            writes[id].precedes[later / 8] |= (uint8_t)(1U << later % 8);
        }
    }
}

static void check_document(const struct look *look)
{
    struct run *run = look->process->run;
    const uint32_t newest = find_newest_creation(look);
    bool is_live[WRITES_MAX] = {0};
    uint32_t sum = 0;
    if (run_exempts(run, EXEMPT_LEDGER_EVICTED, apps_is_evicted_apart(run, 0, name_of(look->key)))) return;
    run->result.counts.checked[ORACLE_DOCUMENT]++;
    if (look->document != newest &&
        !run_exempts(run, EXEMPT_DOCUMENT_EVICTED, look->all->writes[newest].is_evicted))
        fail(look, "should be document", newest);
    if (!*look->text || run_exempts(run, EXEMPT_DOCUMENT_LOSER, may_lack_loser(look))) return;
    find_live(look, is_live);
    for (enum write_kind kind = MEMBER; kind <= PIECE; kind++) check_sequence(look, kind, is_live);
    for (uint32_t id = 1; id <= look->all->last_id; id++) {
        if (is_live[id] && look->all->writes[id].kind != INCREMENT) fail(look, "lacks", id);
        if (is_live[id]) sum += id;
    }
    if (first_number(part_of(look, INCREMENT)) != sum) fail(look, "should have the sum", sum);
}

/* Had `write` seen a fresh start that `other` had not? It may be one itself. */
static bool knows_other_start(const struct look *look, const struct write *write, const struct write *other)
{
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++) {
        const struct write *start = &look->all->writes[id];
        if (start->key != look->key || !start->starts_afresh) continue;
        if (has_seen(write->seen, start) && !has_seen(other->seen, start)) return true;
    }
    return false;
}

/* It went into a filter that another node had evicted, and has replaced since. */
static bool is_in_replaced_filter(const struct look *look, const struct write *write)
{
    for (uint32_t id = look->key->first_id; look->key->evictors && id <= look->all->last_id; id++) {
        const struct write *start = &look->all->writes[id];
        if (start->key != look->key || !start->starts_afresh || has_seen(write->seen, start)) continue;
        if ((look->is_saved || has_seen(&look->seen, start)) && !knows_other_start(look, write, start))
            return true;
    }
    return false;
}

/* The addition of a false positive has no dot. So an item is owed by those that have all that its node
 * had. */
static bool owes_item(const struct look *look, uint32_t id)
{
    const struct write *write = &look->all->writes[id];
    return write->has_effect && seen_covers(&look->seen, write->seen);
}

static bool may_lack_item(const struct look *look, uint32_t id)
{
    struct run *run = look->process->run;
    const struct write *write = &look->all->writes[id];
    return run_exempts(run, EXEMPT_FILTER_EVICTED, write->is_evicted) ||
           run_exempts(run, EXEMPT_FILTER_REPLACED, is_in_replaced_filter(look, write));
}

static void check_filter(const struct look *look, const struct executed *x)
{
    struct run *run = look->process->run;
    if (run_exempts(run, EXEMPT_LEDGER_EVICTED, apps_is_evicted_apart(run, 0, name_of(look->key)))) return;
    const struct answer answer = answer_parse(x->reply);
    CHECK(answer.count == (size_t)x->argc - 2);
    for (size_t i = 0; i < answer.count; i++) {
        const uint32_t id = first_number(x->argv[2 + i]);
        if (!owes_item(look, id)) continue;
        run->result.counts.checked[ORACLE_FILTER]++;
        if (!answer.numbers[i] && !may_lack_item(look, id)) fail(look, "has forgotten", id);
    }
    free(answer.numbers);
}

/* ---- backups ---- */

static bool holds_everything(const struct process *process)
{
    return bitmap_covers(process_map(process)->served, bitmap_all());
}

void documents_begin_backup(struct process *process, bool is_at_rest)
{
    struct run *run = process->run;
    struct documents *all = documents_of(run);
    for (size_t i = 0; all && i < ARRAY_LEN(all->keys); i++) {
        const struct tracked_key *key = &all->keys[i];
        struct owed_key *owed = &all->owed[process->index][i];
        const struct process *source = holds_everything(process) ? process : NULL;
        FOR_RUNNING(holder, run) {
            if (is_at_rest && tag_at(run, key->tag)->holders & process_bit(holder)) source = holder;
        }
        *owed = (struct owed_key){.is_local = !is_at_rest};
        if (!source || !key->first_id) continue;
        memcpy(owed->name, key->name, sizeof owed->name);
        copies_read(source, key->tag, &owed->seen);
    }
}

static void on_step(struct process *process, int actor)
{
    if (actor != RUN_CLUSTER) return;
    struct owed_key *first = documents_of(process->run)->owed[process->index];
    for (struct owed_key *owed = first; owed < first + 2 * KEYS; owed++)
        if (owed->name[0] && owed->is_local && process_has_served(process) && !holds_everything(process))
            owed->name[0] = 0;
}

static void check_saved_parts(const struct look *look)
{
    const struct write *writes = look->all->writes;
    bool may_show[WRITES_MAX] = {0}, is_never_removed[WRITES_MAX] = {0};
    struct look latest = *look;
    uint32_t least = 0, most = 0;
    memset(&latest.seen, 0xff, sizeof latest.seen);
    find_live(&latest, is_never_removed);
    find_live(look, may_show);
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++)
        may_show[id] |= writes[id].key == look->key && may_unite(look, writes[id].document, look->document) &&
                        !has_seen(&look->seen, &writes[id]);
    for (enum write_kind kind = MEMBER; kind <= PIECE; kind++) check_sequence(look, kind, may_show);
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++) {
        if (may_show[id] && writes[id].kind == INCREMENT) most += id; /* even if it is removed later */
        if (!may_show[id] || !is_never_removed[id]) continue;
        const bool is_owed = has_seen(&look->seen, &writes[id]);
        if (is_owed && writes[id].kind != INCREMENT) fail(look, "lacks", id);
        if (is_owed) least += id;
    }
    const uint32_t sum = first_number(part_of(look, INCREMENT));
    if (sum < least) fail(look, "should have a sum of at least", least);
    if (sum > most) fail(look, "should have a sum of at most", most);
}

static void check_saved_document(struct look *look, struct slice value)
{
    const struct write *writes = look->all->writes;
    const uint32_t newest = find_newest_creation(look);
    if (!newest || run_exempts(look->process->run, EXEMPT_BACKUP_EVICTED, writes[newest].is_evicted)) return;
    look->text = saved_document_text(value, &look->all->text);
    look->document = first_number(part_of(look, CREATION));
    look->process->run->result.counts.checked[ORACLE_BACKUP]++;
    const struct write *creation = &writes[look->document < WRITES_MAX ? look->document : 0];
    if (creation->key != look->key || !creation->has_effect || is_newer(&writes[newest], creation))
        fail(look, "should be at least as new as document", newest);
    else if (!run_exempts(look->process->run, EXEMPT_BACKUP_LOSER, may_lack_loser(look)))
        check_saved_parts(look);
}

static void check_saved_filter(const struct look *look, struct slice value)
{
    for (uint32_t id = look->key->first_id; id <= look->all->last_id; id++) {
        if (look->all->writes[id].key != look->key || !owes_item(look, id)) continue;
        char item[12];
        const size_t len = (size_t)snprintf(item, sizeof item, "%u", id);
        look->process->run->result.counts.checked[ORACLE_BACKUP]++;
        if (!saved_filter_has(value, (struct slice){item, len}) && !may_lack_item(look, id))
            fail(look, "has forgotten", id);
    }
}

void documents_check_saved(struct process *process, struct slice name, struct slice value)
{
    struct run *run = process->run;
    struct documents *all = documents_of(run);
    struct tracked_key *key = all ? find_key(all, name) : NULL;
    struct owed_key *owed = key ? &all->owed[process->index][key - all->keys] : NULL;
    if (!owed || strcmp(owed->name, key->name) != 0) return;
    owed->name[0] = 0;
    if (run_exempts(run, EXEMPT_LEDGER_EVICTED, apps_is_evicted_apart(run, 0, name))) return;
    struct look look = {
        .process = process, .all = all, .key = key, .seen = owed->seen, .text = "", .is_saved = true};
    if (is_filter(all, key))
        check_saved_filter(&look, value);
    else
        check_saved_document(&look, value);
}

void documents_check_unsaved(struct process *process)
{
    const struct documents *all = documents_of(process->run);
    for (size_t i = 0; all && i < ARRAY_LEN(all->keys); i++)
        documents_check_saved(process, name_of(&all->keys[i]), SLICE(""));
}

/* ---- what the nodes execute ---- */

static bool find_entry(const struct look *look, struct entry *entry)
{
    struct partition *partition =
        look->process->node->partitions[tag_at(look->process->run, look->key->tag)->partition];
    const struct slice name = name_of(look->key);
    return entry_find(entry, partition, &(struct key){.name = name, .hash = key_hash(partition->env, name)});
}

static void read_document(struct look *look)
{
    struct buffer *text = &look->all->text;
    struct entry entry;
    if (!find_entry(look, &entry)) return;
    buffer_clear(text);
    json_node_write(json_node_root(&entry.value), text);
    buffer_append(text, "", 1);
    look->text = text->begin;
    look->document = first_number(part_of(look, CREATION));
}

static struct write *note_write(const struct look *look, uint32_t id, bool has_effect)
{
    struct run *run = look->process->run;
    const struct crdt *crdt = process_crdt(look->process, tag_at(run, look->key->tag)->partition);
    struct write *write = &look->all->writes[id];
    CHECK(id && id <= look->all->last_id);
    run->result.counts.checked[ORACLE_ONCE]++;
    if (write->has_run)
        run_fail(run, ORACLE_ONCE, NULL, "node %d executes write %u to %s again", look->process->id, id,
                 look->key->name);
    write->has_run = true;
    write->has_effect = has_effect;
    write->start = copies_writer(look->process, look->key->tag);
    write->origin = crdt->origins->ids[crdt->self];
    write->ran_us = run_now_us(run);
    write->started_us = look->process->started_us;
    write->document = look->document;
    write->seen = malloc(sizeof *write->seen);
    CHECK(write->seen);
    *write->seen = look->seen;
    NOTE_TAG(run, look->key->tag, "  node %d makes write %u to %s", look->process->id, id, look->key->name);
    return write;
}

static bool is_command(const struct executed *x, const char *name)
{
    return !strncasecmp(x->ctx->command->name, name, strlen(name));
}

static void note_document_command(const struct look *look, const struct executed *x)
{
    const bool pops = is_command(x, "JSON.ARRPOP");
    if (pops || is_command(x, "JSON.DEL") || is_command(x, "JSON.CLEAR")) {
        const struct answer answer = answer_parse(x->reply);
        if (answer.numbers[0])
            note_write(look, new_write(look->all, look->key, REMOVAL), true)->removed =
                pops ? (uint32_t)answer.numbers[0] : first_number(x->argv[2]);
        free(answer.numbers);
    } else if (!is_command(x, "JSON.GET")) {
        uint32_t id = 0;
        for (int i = x->argc - 1; !id; i--) id = first_number(x->argv[i]);
        struct write *write = note_write(look, id, !slice_begins(x->reply, "$-1"));
        write->is_inserted = is_command(x, "JSON.ARRINSERT");
        write->unites = slice_is_word(x->argv[x->argc - 1], "NX");
    }
}

static void note_item(const struct look *look, const struct executed *x)
{
    struct write *write =
        note_write(look, first_number(x->argv[x->argc - 1]), !memchr(x->reply.ptr, '-', x->reply.len));
    struct entry entry;
    write->starts_afresh = look->key->evictors & process_bit(look->process) && find_entry(look, &entry) &&
                           bloom_layer_count(&entry.value) == 1 && bloom_layers(&entry.value)->items == 1;
}

static void on_command(struct process *process, const struct executed *x)
{
    struct documents *all = documents_of(process->run);
    struct tracked_key *key = x->argc > 1 ? find_key(all, x->argv[1]) : NULL;
    if (!key || !x->reply.len || x->reply.ptr[0] == '-') return;
    struct look look = {.process = process, .all = all, .key = key, .text = ""};
    copies_read(process, key->tag, &look.seen);
    if (is_command(x, "SET")) begin_key(process->run, key); /* reset.c */
    if (is_command(x, "BF.MEXISTS")) check_filter(&look, x);
    if (is_command(x, "BF.ADD") || is_command(x, "BF.INSERT")) note_item(&look, x);
    if (!is_command(x, "JSON.")) return;
    read_document(&look);
    note_document_command(&look, x);
    check_document(&look);
}

static void on_eviction(struct process *process, unsigned partition, int db, struct slice name)
{
    struct documents *all = documents_of(process->run);
    struct tracked_key *key = find_key(all, name);
    if (key) key->evictors |= process_bit(process);
    for (uint32_t id = 1; key && id <= all->last_id; id++)
        all->writes[id].is_evicted |= all->writes[id].key == key && all->writes[id].has_run;
}

/* ---- the clients. A function that sends a command returns the ID of its addition, or 0. ---- */

static uint32_t create_document(struct run *run, struct app *app, const struct tracked_key *key)
{
    struct documents *all = documents_of(run);
    const uint32_t id = new_write(all, key, CREATION);
    /* With `large`, no command may visit many elements. */
    const size_t count = !run->plan.settings.large && draw_one_in(&all->prng, 4) ? PAD_MAX : 0;
    char pad[5 * PAD_MAX + 1] = "";
    for (size_t i = 0; i < count; i++) memcpy(pad + 5 * i, "null,", sizeof "null,");
    app_call(app, "JSON.SET %s $ {\"id\":%u,\"n\":0,\"o\":{},\"a\":[],\"s\":\"\",\"pad\":[%snull]} %s",
             key->name, id, pad, draw_one_in(&all->prng, 8) ? "" : "NX");
    return id;
}

static uint32_t add_to_document(struct documents *all, struct app *app, const struct tracked_key *key)
{
    static const struct {
        enum write_kind kind;
        const char *command, *before, *after; /* the ID */
    } forms[] = {{INCREMENT, "NUMINCRBY", "$.n ", ""}, {INCREMENT, "NUMINCRBY", ".n ", ""},
                 {MEMBER, "SET", "$.o.m", " true"},    {MEMBER, "MERGE", "$.o {\"m", "\":{\"x\":[true]}}"},
                 {ELEMENT, "ARRAPPEND", "$.a ", ""},   {ELEMENT, "ARRAPPEND", ".a ", ""},
                 {ELEMENT, "ARRINSERT", "$.a 0 ", ""}, {ELEMENT, "ARRINSERT", "$.a 2 ", ""},
                 {PIECE, "STRAPPEND", "$.s \"", ",\""}};
    const size_t form = prng_below(&all->prng, ARRAY_LEN(forms));
    const uint32_t id = new_write(all, key, forms[form].kind);
    app_call(app, "JSON.%s %s %s%u%s", forms[form].command, key->name, forms[form].before, id,
             forms[form].after);
    return id;
}

static void remove_from_document(struct documents *all, struct app *app, const struct tracked_key *key)
{
    uint32_t id = all->last_id + 1 - (uint32_t)draw_length(&all->prng, (int)all->last_id + 1);
    while (id && all->writes[id].key != key) id--;
    if (all->writes[id].kind == MEMBER)
        app_call(app, "JSON.DEL %s $.o.m%u", key->name, id);
    else if (all->writes[id].kind == ELEMENT)
        app_call(app, "JSON.DEL %s $.a[?(@==%u)]", key->name, id);
    else if (draw_one_in(&all->prng, 5))
        app_call(app, "JSON.CLEAR %s $.o", key->name);
    else
        app_call(app, "JSON.ARRPOP %s $.a %d", key->name, draw_between(&all->prng, -2, 1));
}

/* Asks for the items from `id` downwards. Returns the ID with which to go on. */
static uint32_t ask_filter(const struct documents *all, struct app *app, const struct tracked_key *key,
                           uint32_t id)
{
    struct slice argv[3 + ASKED_MAX] = {SLICE("BF.MEXISTS"), name_of(key), SLICE("0")};
    char items[ASKED_MAX][12];
    int count = 0;
    for (; id >= key->first_id && count < ASKED_MAX; id--) {
        if (all->writes[id].key != key) continue;
        argv[3 + count] =
            (struct slice){items[count], (size_t)snprintf(items[count], sizeof *items, "%u", id)};
        count++;
    }
    app_send(app, argv, 3 + count);
    return id;
}

/* Filters are small, so that they grow, and nodes create them in different shapes. */
static uint32_t add_to_filter(struct documents *all, struct app *app, const struct tracked_key *key)
{
    const uint32_t id = new_write(all, key, ITEM);
    if (draw_one_in(&all->prng, 4))
        app_call(app, "BF.ADD %s %u", key->name, id);
    else
        app_call(app, "BF.INSERT %s CAPACITY %d ERROR 0.001 ITEMS %u", key->name,
                 draw_one_in(&all->prng, 8) ? 20000 : 4 << draw_between(&all->prng, 0, 1), id);
    return id;
}

static uint32_t send_command(struct run *run, struct app *app, const struct tracked_key *key)
{
    struct documents *all = documents_of(run);
    const int dice = all->last_id < WRITES_MAX / 2 ? draw_between(&all->prng, 1, 100) : 100;
    if (dice <= 70 && is_filter(all, key)) return add_to_filter(all, app, key);
    if (dice <= 10) return create_document(run, app, key);
    if (dice <= 70) return add_to_document(all, app, key);
    if (is_filter(all, key))
        ask_filter(all, app, key, all->last_id);
    else if (dice <= 92)
        remove_from_document(all, app, key);
    else
        app_call(app, "JSON.GET %s $.n", key->name);
    return 0;
}

static void hear(struct app *app, const struct answer *answer)
{
    const struct document_client *client = OWNER_OF(app, struct document_client, app);
    struct run *run = app->process->run;
    const uint32_t id = answer && !answer->is_error ? client->ids[client->count - 1 - app->pending] : 0;
    if (id && !documents_of(run)->writes[id].has_run)
        run_fail(run, ORACLE_ONCE, NULL, "node %d acknowledges write %u to %s, which has not run",
                 app->process->id, id, documents_of(run)->writes[id].key->name);
}

/* Several nodes use one key at the same moment, so their writes are concurrent even without a fault. */
static void on_tick(struct run *run)
{
    struct documents *all = documents_of(run);
    if (!run->has_load) return;
    const struct tracked_key *key = &all->keys[prng_below(&all->prng, ARRAY_LEN(all->keys))];
    if (!key->first_id || !draw_one_in(&all->prng, 5)) return;
    for (int batches = draw_between(&all->prng, 1, 3); batches; batches--) {
        struct process *process = apps_draw_node(run);
        struct document_client *client = &all->clients[process->index];
        if (!app_open(&client->app, process, hear)) continue;
        client->count = draw_between(&all->prng, 1, BATCH_MAX);
        for (int i = 0; i < client->count; i++) client->ids[i] = send_command(run, &client->app, key);
    }
}

/* ---- the checker ---- */

static void set_up(struct run *run)
{
    struct documents *all = documents_of(run);
    plan_stream(&all->prng, &run->plan, "documents and filters");
    for (struct tracked_key *key = all->keys; key < all->keys + ARRAY_LEN(all->keys); key++)
        if (is_filter(all, key) ? run->plan.settings.bloom : run->plan.settings.json) begin_key(run, key);
}

/* These reads are checked where they run. */
static void at_rest(struct run *run)
{
    struct documents *all = documents_of(run);
    FOR_RUNNING(process, run) {
        struct app *app = &all->clients[process->index].app;
        for (const struct tracked_key *key = all->keys; key < all->keys + ARRAY_LEN(all->keys); key++) {
            if (!key->first_id || !(tag_at(run, key->tag)->holders & process_bit(process))) continue;
            app->redirect = NULL;
            if (!is_filter(all, key)) {
                app_demand(process, "JSON.GET %s $.n", key->name);
            } else if (app_open(app, process, NULL)) {
                for (uint32_t id = all->last_id; id >= key->first_id;) id = ask_filter(all, app, key, id);
                app_await(app);
            }
        }
    }
}

static bool applies(const struct plan *plan)
{
    return (plan->settings.json || plan->settings.bloom) && plan->is_cluster &&
           plan->settings.home != HOME_ALL;
}

const struct checker documents_checker = {.applies = applies,
                                          .state_bytes = sizeof(struct documents),
                                          .on_command = on_command,
                                          .on_eviction = on_eviction,
                                          .on_step = on_step,
                                          .on_tick = on_tick,
                                          .set_up = set_up,
                                          .at_rest = at_rest};
