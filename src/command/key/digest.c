/* Digests; see digest.h.
 * Tests: test/blackbox/commands/server_commands_test.py compares with a real Redis. */
#include "command/key/digest.h"
#include "store/keyspace.h"

#include <string.h>
#include "store/type/type.h"

static void mix_number(uint8_t digest[SHA1_BYTES], uint32_t number)
{
    uint8_t big_endian[4] = {(uint8_t)(number >> 24), (uint8_t)(number >> 16), (uint8_t)(number >> 8),
                             (uint8_t)number};
    value_digest_mix(digest, (struct slice){(const char *)big_endian, sizeof big_endian});
}

void digest_value(uint8_t digest[SHA1_BYTES], const struct entry *entry)
{
    mix_number(digest, entry_type(entry)->redis_number);
    entry_type(entry)->digest(digest, entry);
    if (item_deadline(entry->item) != ITEM_NO_DEADLINE) value_digest_blend(digest, "!!expire!!", 10);
}

/* ---- everything ---- */

static void take_key(void *context, struct entry *entry)
{
    uint8_t key[SHA1_BYTES] = {0};
    value_digest_mix(key, entry->key.name);
    digest_value(key, entry);
    value_digest_blend(context, key, sizeof key);
}

void digest_all(uint8_t digest[SHA1_BYTES], struct partition *const *partitions, uint16_t databases)
{
    memset(digest, 0, SHA1_BYTES);
    for (uint16_t db = 0; db < databases; db++) {
        uint64_t keys = 0;
        KEYSPACE_EACH(partition, partitions) keys += partition_keys(partition, (uint8_t)db);
        if (!keys) continue;
        mix_number(digest, db);
        KEYSPACE_EACH(partition, partitions) {
            keyspace_open(partitions, partition);
            uint64_t cursor = 0;
            do cursor = partition_scan(partition, (uint8_t)db, cursor, take_key, digest);
            while (cursor);
        }
    }
}
