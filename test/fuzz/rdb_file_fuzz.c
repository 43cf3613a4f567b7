/* Snapshots: any bytes are read or refused, and it does not matter in which pieces they come. */
#include "base/check.h"
#include "base/hash.h"
#include "store/rdb/rdb_file.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct seen {
    uint64_t hash;
    bool every_other;
};

static void mix(struct seen *seen, struct slice s)
{
    seen->hash = hash_bytes(s.ptr, s.len, seen->hash + s.len);
}

static bool wants(void *context, struct slice name)
{
    struct seen *seen = context;
    mix(seen, name);
    return !seen->every_other || seen->hash % 2;
}

static int take_key(void *context, const struct rdb_file_key *key)
{
    struct seen *seen = context;
    seen->hash += key->db + (uint64_t)key->deadline_ms + key->type;
    mix(seen, key->name);
    mix(seen, key->value);
    return RDB_OK;
}

static void take_note(void *context, struct slice name, struct slice value)
{
    mix(context, name);
    mix(context, value);
}

static int take_library(void *context, struct slice code)
{
    mix(context, code);
    return RDB_OK;
}

static void take_sizes(void *context, uint64_t db, uint64_t keys)
{
    ((struct seen *)context)->hash += db * 3 + keys;
}

/* In pieces of `piece` bytes, each an allocation of its own; the result, or 1 if there is more to come. */
static int read_all(const uint8_t *data, size_t size, size_t piece, struct seen *seen)
{
    struct rdb_file file;
    struct rdb_file_visitor visitor = {seen, wants, take_key, take_note, take_library, take_sizes};
    size_t at = 0, left = 0;
    rdb_file_init(&file, &visitor, true);
    while (at + left < size && !file.ended && file.result == RDB_OK) {
        size_t len = left + piece < size - at ? left + piece : size - at;
        uint8_t *copy = malloc(len);
        CHECK(copy != NULL);
        memcpy(copy, data + at, len);
        size_t taken = rdb_file_take(&file, copy, len);
        CHECK(taken <= len && file.value.capacity <= 2 * size + 64);
        free(copy);
        at += taken;
        left = len - taken;
    }
    int result = file.result == RDB_OK && !file.ended ? 1 : file.result;
    rdb_file_free(&file);
    return result;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    struct seen whole = {.every_other = data[0] & 1}, parts = whole;
    int result = read_all(data + 1, size - 1, size, &whole);
    CHECK(read_all(data + 1, size - 1, 1 + data[0] / 2, &parts) == result || result < 0);
    CHECK(result < 0 || whole.hash == parts.hash);
    return 0;
}
