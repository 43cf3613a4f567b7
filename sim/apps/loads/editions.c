/* The keys of the sources. See loads.h. */
#include "sim/apps/loads/loads.h"

#define ELEMENTS      4  /* of a collection */
#define EDITION_STEP  10 /* element N of edition E is E * EDITION_STEP + N */
#define PADDING_BYTES 8000

enum { RDB_STRING, RDB_LIST, RDB_SET, RDB_ZSET, TYPES };

static const struct type {
    const char *add, *score, *read, *range;
} types[TYPES] = {{"INCRBY", "", "GET", ""},
                  {"RPUSH", "", "LRANGE", "0 -1"},
                  {"SADD", "", "SMEMBERS", ""},
                  {"ZADD", "1", "ZRANGE", "0 -1"}};

static int type_of(int key)
{
    return key * TYPES / LOADS_KEYS;
}

static int count_elements(int key)
{
    return type_of(key) == RDB_STRING ? 1 : ELEMENTS;
}

const char *edition_name(const struct run *run, const char *kind, int number, char name[LOADS_NAME_MAX])
{
    snprintf(name, LOADS_NAME_MAX, "%s{%s}%s%d", number % 2 ? "h:" : "", apps_shared_tag(run, number / 2),
             kind, number);
    return name;
}

int edition_count_keys(const struct run *run, int edition)
{
    if (edition == EDITION_EMPTY) return 0;
    return edition == EDITION_FIRST ? LOADS_KEYS : LOADS_KEYS + loads_of(run)->paddings + 1;
}

void edition_write_first(struct process *process)
{
    char name[LOADS_NAME_MAX];
    for (int key = 0; key < LOADS_KEYS; key++)
        for (int i = 0; i < count_elements(key); i++)
            app_demand(process, "%s %s %s %d", types[type_of(key)].add,
                       edition_name(process->run, "key", key, name), types[type_of(key)].score,
                       EDITION_FIRST * EDITION_STEP + i);
}

/* ---- files ---- */

static void add_text(struct buffer *file, const char *text)
{
    buffer_append(file, &(char){(char)strlen(text)}, 1);
    buffer_append(file, text, strlen(text));
}

static void add_key(const struct run *run, int edition, int key, struct buffer *file)
{
    char text[LOADS_NAME_MAX];
    buffer_append(file, &(char){(char)type_of(key)}, 1);
    add_text(file, edition_name(run, "key", key, text));
    if (type_of(key) != RDB_STRING) buffer_append(file, &(char){ELEMENTS}, 1);
    for (int i = 0; i < count_elements(key); i++) {
        snprintf(text, sizeof text, "%d", edition * EDITION_STEP + i);
        add_text(file, text);
        if (type_of(key) == RDB_ZSET) add_text(file, "1");
    }
}

static void add_padding(const struct run *run, const char *kind, int number, struct buffer *file)
{
    static const uint8_t value[2 + PADDING_BYTES] = {0x40 | PADDING_BYTES >> 8, PADDING_BYTES & 0xff};
    char name[LOADS_NAME_MAX];
    buffer_append(file, &(char){RDB_STRING}, 1);
    add_text(file, edition_name(run, kind, number, name));
    buffer_append(file, value, sizeof value);
}

void edition_make_file(const struct run *run, int edition, struct buffer *file)
{
    BUFFER_APPEND_LITERAL(file, "REDIS0009\xfe\0");
    add_padding(run, "only", edition, file); /* the next load has to remove it */
    for (int key = 0; key < LOADS_KEYS; key++) {
        add_key(run, edition, key, file);
        for (int i = key; i < loads_of(run)->paddings; i += LOADS_KEYS) add_padding(run, "pad", i, file);
    }
    BUFFER_APPEND_LITERAL(file, "\xff\0\0\0\0\0\0\0\0");
    CHECK(!file->failed);
}

/* ---- reads ---- */

const char *edition_read_command(const struct run *run, int key, char line[2 * LOADS_NAME_MAX])
{
    char name[LOADS_NAME_MAX];
    snprintf(line, 2 * LOADS_NAME_MAX, "%s %s %s", types[type_of(key)].read,
             edition_name(run, "key", key, name), types[type_of(key)].range);
    return line;
}

int edition_of_reply(int key, const struct answer *answer)
{
    if (answer_is(answer, "$-1") || answer_is(answer, "*0")) return EDITION_EMPTY;
    if (answer->count != (size_t)count_elements(key)) return EDITION_MALFORMED;
    const uint64_t edition = answer->numbers[0] / EDITION_STEP;
    for (size_t i = 0; i < answer->count; i++) {
        const uint64_t element = answer->numbers[i] - edition * EDITION_STEP;
        if (type_of(key) == RDB_SET ? element >= ELEMENTS : element != i) return EDITION_MALFORMED;
    }
    return edition ? (int)edition : EDITION_MALFORMED;
}
