/* What a client sees of a key on a node of crdt_world.h, as one line. It is read with commands only.
 *
 *     absent   (nothing)          hash         {f=1 g=2@900}       list     [a b]
 *     string   abc                set          (a b)               stream   <5-1=a 6-1=b>
 *     a TTL    abc @900           sorted set   (a:1 b:2.5)         a group  <5-1=a 6-1=b> g{5-1>ann 6-1>?}
 *
 * Times count from START_MS. A stream's entry shows its first value. A group lists the entries that are
 * pending, with their consumer, and with "?" those that it has still to deliver. */
#ifndef WEFT_TEST_CRDT_SHOW_H
#define WEFT_TEST_CRDT_SHOW_H

#include "crdt_world.h"

enum detail {
    SHOW_VALUES,  /* no groups */
    SHOW_GROUP_G, /* only the group "g" */
    SHOW_GROUPS,
    SHOW_ALL, /* also all fields of entries, the last ID, positions, consumers and delivery counts */
};

struct viewer {
    struct node *node;
    uint8_t db;
    const char *key;
    enum detail detail;
    struct buffer *out;
};

/* Runs "before key after". */
static void ask(const struct viewer *viewer, const char *before, const char *after)
{
    char text[200];
    (void)snprintf(text, sizeof text, "%s %s%s%s", before, viewer->key, *after ? " " : "", after);
    expect(!run_line(viewer->node, parse_line(viewer->db, text)), "%s has made a change", text);
    expect(!answer.is_error, "%s on %c: %.*s", text, viewer->node->name, (int)answer.words[0].len,
           answer.words[0].ptr);
}

static void show_separator(struct buffer *out, size_t index)
{
    if (index) BUFFER_APPEND_LITERAL(out, " ");
}

static int compare_first_words(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* The answer has `width` words for each element. */
static void show_elements(struct buffer *out, const char *brackets, int width, bool sorts)
{
    if (sorts)
        qsort(answer.words, (size_t)(answer.count / width), width * sizeof *answer.words,
              compare_first_words);
    buffer_append(out, brackets, 1);
    for (int i = 0; i < answer.count; i++) {
        if (i) buffer_append(out, i % width ? ":" : " ", 1);
        text_add_bytes(out, answer.words[i]);
    }
    buffer_append(out, brackets + 1, 1);
}

/* False: all its fields have expired, so clients get nothing from it. */
static bool show_hash(const struct viewer *viewer)
{
    struct buffer *out = viewer->out;
    ask(viewer, "HGETALL", "");
    size_t count = (size_t)answer.count / 2;
    if (!count) return false;
    /* The next command overwrites the reply, so take it away from the node. */
    struct reply fields = viewer->node->store->reply;
    struct slice *pairs = malloc(count * 2 * sizeof *pairs);
    assert_non_null(pairs);
    memcpy(pairs, answer.words, count * 2 * sizeof *pairs);
    reply_init(&viewer->node->store->reply, 2);
    qsort(pairs, count, 2 * sizeof *pairs, compare_first_words);
    BUFFER_APPEND_LITERAL(out, "{");
    for (size_t i = 0; i < count; i++) {
        char text[100];
        (void)snprintf(text, sizeof text, "HPEXPIRETIME %s FIELDS 1", viewer->key);
        struct line *line = parse_line(viewer->db, text);
        line_add(line, pairs[2 * i].ptr, pairs[2 * i].len);
        expect(!run_line(viewer->node, line), "HPEXPIRETIME has made a change");
        show_separator(out, i);
        text_add_bytes(out, pairs[2 * i]);
        BUFFER_APPEND_LITERAL(out, "=");
        text_add_bytes(out, pairs[2 * i + 1]);
        int64_t expiry_ms = word_number(answer.words[0]);
        if (expiry_ms != -1) text_add(out, "@%lld", (long long)(expiry_ms - START_MS));
    }
    BUFFER_APPEND_LITERAL(out, "}");
    free(pairs);
    reply_free(&fields);
    return true;
}

/* ---- streams ---- */

#define SHOWN_ENTRIES_MAX 1000
#define SHOWN_GROUPS_MAX  8

struct entry_id {
    uint64_t ms, seq;
};

static struct entry_id parse_id(struct slice word)
{
    char *dash;
    uint64_t ms = strtoull(word.ptr, &dash, 10);
    return (struct entry_id){ms, strtoull(dash + 1, NULL, 10)};
}

static bool id_is_before(struct entry_id a, struct entry_id b)
{
    return a.ms != b.ms ? a.ms < b.ms : a.seq < b.seq;
}

static void text_add_id(struct buffer *out, struct entry_id id)
{
    text_add(out, "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
}

/* The word after the first `name` from `from` on. */
static struct slice word_after(const char *name, int from)
{
    while (from + 2 < answer.count && !word_is(answer.words[from], name)) from++;
    assert_true(word_is(answer.words[from], name));
    return answer.words[from + 1];
}

static void show_group(const struct viewer *viewer, const char *name, struct entry_id position,
                       const struct entry_id *ids, size_t count)
{
    struct buffer *out = viewer->out;
    char arguments[60];
    size_t shown = 0;
    (void)snprintf(arguments, sizeof arguments, "%s - + %d", name, SHOWN_ENTRIES_MAX);
    ask(viewer, "XPENDING", arguments); /* ID, consumer, idle time, deliveries */
    text_add(out, " %s{", name);
    for (size_t i = 0; i < count; i++) {
        struct slice holder = id_is_before(position, ids[i]) ? SLICE("?") : SLICE("");
        for (int at = 0; at < answer.count; at += 4) {
            struct entry_id id = parse_id(answer.words[at]);
            if (id.ms != ids[i].ms || id.seq != ids[i].seq) continue;
            holder = word_is(answer.words[at + 1], "weft:nobody") ? SLICE("?") : answer.words[at + 1];
        }
        if (!holder.len) continue;
        show_separator(out, shown++);
        text_add_id(out, ids[i]);
        text_add(out, ">%.*s", (int)holder.len, holder.ptr);
    }
    BUFFER_APPEND_LITERAL(out, "}");
    if (viewer->detail != SHOW_ALL) return;
    BUFFER_APPEND_LITERAL(out, " at ");
    text_add_id(out, position);
    for (int at = 0; at < answer.count; at++)
        if (at % 4 != 2) text_add(out, " %.*s", (int)answer.words[at].len, answer.words[at].ptr);
    ask(viewer, "XINFO CONSUMERS", name);
    for (int at = 0; at + 1 < answer.count; at += 2)
        if (word_is(answer.words[at], "name"))
            text_add(out, " +%.*s", (int)answer.words[at + 1].len, answer.words[at + 1].ptr);
}

static void show_groups(const struct viewer *viewer, const struct entry_id *ids, size_t count)
{
    char names[SHOWN_GROUPS_MAX][16];
    struct entry_id positions[SHOWN_GROUPS_MAX];
    int groups = 0;
    ask(viewer, "XINFO GROUPS", "");
    for (int at = 0; at < answer.count; at += 2) {
        if (!word_is(answer.words[at], "name")) continue;
        struct slice name = answer.words[at + 1];
        if (viewer->detail == SHOW_GROUP_G && !word_is(name, "g")) continue;
        assert_true(groups < SHOWN_GROUPS_MAX);
        (void)snprintf(names[groups], sizeof *names, "%.*s", (int)name.len, name.ptr);
        positions[groups++] = parse_id(word_after("last-delivered-id", at));
    }
    for (int i = 0; i < groups; i++) show_group(viewer, names[i], positions[i], ids, count);
}

static void show_stream(const struct viewer *viewer)
{
    static struct entry_id ids[SHOWN_ENTRIES_MAX];
    struct buffer *out = viewer->out;
    size_t count = 0;
    BUFFER_APPEND_LITERAL(out, "<");
    for (char range[80] = "- + COUNT 1";; count++) { /* one by one, since `answer` has no nesting */
        ask(viewer, "XRANGE", range);
        if (!answer.count) break;
        assert_true(count < SHOWN_ENTRIES_MAX);
        ids[count] = parse_id(answer.words[0]);
        show_separator(out, count);
        text_add_id(out, ids[count]);
        for (int at = 1; at < answer.count; at++) {
            if (at != 2 && viewer->detail != SHOW_ALL) continue;
            BUFFER_APPEND_LITERAL(out, "=");
            text_add_bytes(out, answer.words[at]);
        }
        (void)snprintf(range, sizeof range, "(%.*s + COUNT 1", (int)answer.words[0].len, answer.words[0].ptr);
    }
    BUFFER_APPEND_LITERAL(out, ">");
    ask(viewer, "XLEN", "");
    expect(word_number(answer.words[0]) == (int64_t)count, "XLEN and XRANGE disagree on %s", viewer->key);
    if (viewer->detail == SHOW_ALL) {
        ask(viewer, "XINFO STREAM", "");
        BUFFER_APPEND_LITERAL(out, " last ");
        text_add_id(out, parse_id(word_after("last-generated-id", 0)));
        BUFFER_APPEND_LITERAL(out, " of ");
        text_add_bytes(out, word_after("entries-added", 0));
    }
    if (viewer->detail != SHOW_VALUES) show_groups(viewer, ids, count);
}

/* ---- any key ---- */

/* Appends to `out`. */
static void show_key(struct node *node, uint8_t db, const char *key, enum detail detail, struct buffer *out)
{
    const struct viewer viewer = {node, db, key, detail, out};
    ask(&viewer, "TYPE", "");
    struct slice type = answer.words[0];
    if (word_is(type, "none")) return;
    if (word_is(type, "string")) {
        ask(&viewer, "GET", "");
        text_add_bytes(out, answer.words[0].len ? answer.words[0] : SLICE("\"\""));
    } else if (word_is(type, "list")) {
        ask(&viewer, "LRANGE", "0 -1");
        show_elements(out, "[]", 1, false);
    } else if (word_is(type, "set")) {
        ask(&viewer, "SMEMBERS", "");
        show_elements(out, "()", 1, true);
    } else if (word_is(type, "zset")) {
        ask(&viewer, "ZRANGE", "0 -1 WITHSCORES");
        show_elements(out, "()", 2, true);
    } else if (word_is(type, "ReJSON-RL")) {
        ask(&viewer, "JSON.GET", "");
        buffer_append(out, answer.words[0].ptr, answer.words[0].len);
    } else if (word_is(type, "MBbloom--")) {
        ask(&viewer, "BF.INFO", "");
        text_add_answer(out);
        ask(&viewer, "BF.MEXISTS", "0 1 2 3 4 5 6 7 8 9 10 11");
        text_add_answer(out);
    } else if (word_is(type, "stream")) {
        show_stream(&viewer);
    } else if (!show_hash(&viewer)) {
        return;
    }
    ask(&viewer, "PEXPIRETIME", "");
    int64_t expiry_ms = word_number(answer.words[0]);
    if (expiry_ms != -1) text_add(out, " @%lld", (long long)(expiry_ms - START_MS));
}

/* A key of database 0. The result lasts for the next three calls. */
static inline const char *shown(struct node *node, const char *key, enum detail detail)
{
    static struct buffer texts[4];
    static unsigned calls;
    struct buffer *text = &texts[calls++ % 4];
    buffer_clear(text);
    show_key(node, 0, key, detail, text);
    return text_of(text);
}

/* After enough rounds of reports a node has state only for keys that clients see, and nothing to compact.
 * Only streams with groups, and `large_keys` others, may keep their note and their cells in the side
 * table. */
static inline void expect_nothing_left(struct node *node, unsigned large_keys)
{
    struct buffer names = {0}, text = {0};
    size_t count = list_keys(node, NULL, &names);
    unsigned indexes = 0;
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        buffer_clear(&text);
        show_key(node, name->db, name->bytes, SHOW_GROUPS, &text);
        expect(buffer_len(&text), "%c keeps state of %s in db %d, which no client sees", node->name,
               name->bytes, name->db);
        /* It stays, with its name in an index, until the group is used again. */
        indexes += crdt_has_hidden_delivery(node->crdt, name->db, (struct slice){name->bytes, name->len});
        indexes += crdt_has_exposed_dots(node->crdt, name->db, (struct slice){name->bytes, name->len});
        large_keys += *text.begin == '<' && strstr(text_of(&text), "{");
    }
    expect(crdt_side_entries(node->crdt) <= UINT64_C(2) * large_keys + indexes,
           "%c keeps %llu side records at rest", node->name,
           (unsigned long long)crdt_side_entries(node->crdt));
    expect(unsettled_keys(node) == 0, "%c has unsettled keys at rest", node->name);
    buffer_free(&names);
    buffer_free(&text);
}

#endif
