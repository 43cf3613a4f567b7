/* The order of member entries, and the encoding and join of their table. See table.h. */
#include "cluster/membership/table.h"

#include "base/crc.h"
#include "crdt/lattice/codec.h"

#define FORMAT    1
#define ALL_FLAGS (MEMBER_IS_SERVING | MEMBER_HAS_AUTOMATIC_ID | MEMBER_IS_FORGOTTEN)

bool member_host_is_valid(const char host[MEMBER_ADDRESS_HOST_MAX])
{
    size_t len = strnlen(host, MEMBER_ADDRESS_HOST_MAX);
    for (size_t i = 0; i < len; i++)
        if (host[i] <= ' ' || host[i] > '~' || host[i] == ',' || host[i] == '=') return false;
    return len < MEMBER_ADDRESS_HOST_MAX;
}

int member_entry_compare(const struct member_entry *a, const struct member_entry *b)
{
    const uint64_t fields[][2] = {
        {a->version, b->version},
        {a->origin, b->origin},
        {a->flags, b->flags},
        {a->replaces, b->replaces},
        {a->address.port, b->address.port},
        {a->address.client_port, b->address.client_port},
    };
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        if (fields[i][0] != fields[i][1]) return fields[i][0] < fields[i][1] ? -1 : 1;
    return strcmp(a->address.host, b->address.host);
}

static uint8_t *put(uint8_t *at, const void *bytes, size_t len)
{
    memcpy(at, bytes, len);
    return at + len;
}

size_t member_table_encode(const struct member_table *table, uint8_t out[MEMBER_TABLE_BYTES_MAX])
{
    out[0] = FORMAT;
    uint8_t *at = put(out + 1, &table->cluster_id, sizeof table->cluster_id);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct member_entry *entry = &table->entries[node];
        if (!entry->version) continue;
        size_t host_len = strlen(entry->address.host);
        at = put(at, &entry->origin, sizeof entry->origin);
        at = put(at, &entry->replaces, sizeof entry->replaces);
        at = varint_put(at, entry->version);
        *at++ = entry->flags;
        at = varint_put(varint_put(at, entry->address.port), entry->address.client_port);
        at = put(varint_put(at, host_len), entry->address.host, host_len);
    }
    uint32_t checksum = crc32c(0, out, (size_t)(at - out));
    return (size_t)(put(at, &checksum, sizeof checksum) - out);
}

static uint16_t read_port(struct reader *reader)
{
    uint64_t port = read_varint(reader);
    reader_require(reader, port <= UINT16_MAX);
    return (uint16_t)port;
}

static void read_entry(struct reader *reader, struct member_entry *entry)
{
    *entry = (struct member_entry){.origin = read_word(reader)};
    entry->replaces = read_word(reader);
    entry->version = read_varint(reader);
    entry->flags = read_byte(reader);
    entry->address.port = read_port(reader);
    entry->address.client_port = read_port(reader);
    struct slice host = read_string(reader);
    reader_require(reader, host.len < MEMBER_ADDRESS_HOST_MAX && !memchr(host.ptr, 0, host.len));
    if (!reader->failed) memcpy(entry->address.host, host.ptr, host.len);
    reader_require(reader, member_host_is_valid(entry->address.host) && !(entry->flags & ~ALL_FLAGS));
    reader_require(reader, entry->version > 0 && entry->version <= INT64_MAX);
}

static bool are_entries_valid(struct reader reader)
{
    struct member_entry entry;
    for (unsigned previous = 0; reader_has_more(&reader); previous = origin_node(entry.origin)) {
        read_entry(&reader, &entry);
        reader_require(&reader, origin_node(entry.origin) > previous);
    }
    return !reader.failed;
}

enum member_join member_table_join(struct member_table *table, struct slice encoded)
{
    uint32_t checksum;
    if (encoded.len < sizeof checksum) return MEMBER_TABLE_INVALID;
    encoded.len -= sizeof checksum;
    memcpy(&checksum, encoded.ptr + encoded.len, sizeof checksum);
    struct reader reader = reader_of(encoded);
    reader_require(&reader, checksum == crc32c(0, encoded.ptr, encoded.len) && read_byte(&reader) == FORMAT);
    uint64_t cluster_id = read_word(&reader);
    if (!are_entries_valid(reader)) return MEMBER_TABLE_INVALID;

    bool has_changed = cluster_id && (!table->cluster_id || cluster_id < table->cluster_id);
    if (has_changed) table->cluster_id = cluster_id;
    while (reader_has_more(&reader)) {
        struct member_entry entry;
        read_entry(&reader, &entry);
        struct member_entry *known = &table->entries[origin_node(entry.origin)];
        if (member_entry_compare(&entry, known) <= 0) continue;
        *known = entry;
        has_changed = true;
    }
    return has_changed ? MEMBER_TABLE_CHANGED : MEMBER_TABLE_UNCHANGED;
}

uint64_t member_table_nodes(const struct member_table *table)
{
    uint64_t nodes = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (table->entries[node].version && !(table->entries[node].flags & MEMBER_IS_FORGOTTEN))
            nodes |= UINT64_C(1) << node;
    return nodes;
}

unsigned member_table_free_id(const struct member_table *table, uint64_t random)
{
    const unsigned ids = ORIGIN_NODES - 1;
    unsigned forgotten = 0;
    for (unsigned i = 0; i < ids; i++) {
        unsigned node = 1 + (random % ids + i) % ids;
        if (!table->entries[node].version) return node;
        if (table->entries[node].flags & MEMBER_IS_FORGOTTEN) forgotten = node;
    }
    return forgotten;
}
