/* The order of member entries, and the encoding and join of their table. See table.h. */
#include "cluster/membership/table.h"

#include "base/check.h"
#include "base/crc.h"
#include "crdt/lattice/codec.h"

#define ALL_FLAGS                                                                                            \
    (MEMBER_IS_SERVING | MEMBER_HAS_AUTOMATIC_ID | MEMBER_IS_FORGOTTEN | MEMBER_IS_DRAINING |                \
     MEMBER_IS_WITNESS)
#define HAS_PLACEMENT 8 /* flags of the encoding only */
#define HAS_ENDPOINT  32
#define HAS_CONSOLE   64

enum { FORMAT_PLAIN = 1, FORMAT_WITH_FACTOR, FORMAT_WITH_VERSIONS, FORMAT_WITH_SITES };

static bool is_word(const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (text[i] <= ' ' || text[i] > '~' || text[i] == ',' || text[i] == '=') return false;
    return true;
}

bool member_host_is_valid(const char host[MEMBER_ADDRESS_HOST_MAX])
{
    size_t len = strnlen(host, MEMBER_ADDRESS_HOST_MAX);
    return len < MEMBER_ADDRESS_HOST_MAX && is_word(host, len);
}

bool member_zone_is_valid(struct slice zone)
{
    return zone.len < MEMBER_ZONE_MAX && is_word(zone.ptr, zone.len);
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
        {a->factor, b->factor},
        {a->endpoint.tls_port, b->endpoint.tls_port},
        {a->endpoint.console_port, b->endpoint.console_port},
        {a->endpoint.console_has_tls, b->endpoint.console_has_tls},
    };
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        if (fields[i][0] != fields[i][1]) return fields[i][0] < fields[i][1] ? -1 : 1;
    int order = strcmp(a->address.host, b->address.host);
    if (!order) order = strcmp(a->zone, b->zone);
    if (!order) order = strcmp(a->endpoint.hostname, b->endpoint.hostname);
    /* Last, so that nodes which do not know these fields order all else in the same way. */
    if (!order) order = a->topology - b->topology;
    if (!order) order = a->protocol - b->protocol;
    if (!order) order = (a->release > b->release) - (a->release < b->release);
    if (!order) order = (a->reused > b->reused) - (a->reused < b->reused);
    if (!order) order = a->is_reusing - b->is_reusing;
    return order ? order : strcmp(a->site, b->site);
}

static uint8_t *put(uint8_t *at, const void *bytes, size_t len)
{
    memcpy(at, bytes, len);
    return at + len;
}

static uint8_t *put_endpoint(uint8_t *at, const struct member_endpoint *endpoint)
{
    const size_t len = strlen(endpoint->hostname);
    return put(varint_put(varint_put(at, endpoint->tls_port), len), endpoint->hostname, len);
}

size_t member_table_encode(const struct member_table *table, uint8_t out[MEMBER_TABLE_BYTES_MAX])
{
    out[0] = FORMAT_WITH_VERSIONS;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (table->entries[node].site[0]) out[0] = FORMAT_WITH_SITES;
    uint8_t *at = put(out + 1, &table->cluster_id, sizeof table->cluster_id);
    at = put(varint_put(at, table->factor_version), &table->factor, 1);
    at = varint_put(at, table->rules);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct member_entry *entry = &table->entries[node];
        if (!entry->version) continue;
        size_t host_len = strlen(entry->address.host);
        const size_t zone_len = strlen(entry->zone);
        const bool has_placement = entry->factor || zone_len;
        const struct member_endpoint *endpoint = &entry->endpoint;
        const bool has_endpoint = endpoint->tls_port || endpoint->hostname[0];
        at = put(at, &entry->origin, sizeof entry->origin);
        at = put(at, &entry->replaces, sizeof entry->replaces);
        at = varint_put(at, entry->version);
        *at++ = entry->flags | (has_placement ? HAS_PLACEMENT : 0) | (has_endpoint ? HAS_ENDPOINT : 0) |
                (endpoint->console_port ? HAS_CONSOLE : 0);
        at = varint_put(varint_put(at, entry->address.port), entry->address.client_port);
        at = put(varint_put(at, host_len), entry->address.host, host_len);
        if (has_placement) at = put(varint_put(put(at, &entry->factor, 1), zone_len), entry->zone, zone_len);
        if (has_endpoint) at = put_endpoint(at, endpoint);
        if (endpoint->console_port) {
            at = varint_put(at, endpoint->console_port);
            *at++ = (uint8_t)endpoint->console_has_tls;
        }
        at = varint_put(varint_put(at, entry->protocol + 256U * entry->topology), entry->release);
        *at++ = entry->reused ? 1 + entry->is_reusing : 0;
        if (entry->reused) at = put(at, &entry->reused, sizeof entry->reused);
        const size_t site_len = strlen(entry->site);
        if (out[0] == FORMAT_WITH_SITES) at = put(varint_put(at, site_len), entry->site, site_len);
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

static uint8_t read_factor(struct reader *reader)
{
    const uint8_t factor = read_byte(reader);
    reader_require(reader, factor < ORIGIN_NODES);
    return factor;
}

/* `name` is all zeros. */
static void read_zone_name(struct reader *reader, char name[MEMBER_ZONE_MAX])
{
    const struct slice text = read_string(reader);
    reader_require(reader, member_zone_is_valid(text));
    if (!reader->failed && text.len) memcpy(name, text.ptr, text.len);
}

static void read_placement(struct reader *reader, struct member_entry *entry)
{
    entry->flags &= (uint8_t)~HAS_PLACEMENT;
    entry->factor = read_factor(reader);
    read_zone_name(reader, entry->zone);
}

/* `host` is all zeros. */
static void read_host(struct reader *reader, char host[MEMBER_ADDRESS_HOST_MAX])
{
    const struct slice text = read_string(reader);
    reader_require(reader, text.len < MEMBER_ADDRESS_HOST_MAX && is_word(text.ptr, text.len));
    if (!reader->failed && text.len) memcpy(host, text.ptr, text.len);
}

static void read_endpoint(struct reader *reader, struct member_entry *entry)
{
    entry->flags &= (uint8_t)~HAS_ENDPOINT;
    entry->endpoint.tls_port = read_port(reader);
    read_host(reader, entry->endpoint.hostname);
}

static void read_console(struct reader *reader, struct member_entry *entry)
{
    entry->flags &= (uint8_t)~HAS_CONSOLE;
    entry->endpoint.console_port = read_port(reader);
    entry->endpoint.console_has_tls = read_byte(reader);
    reader_require(reader, entry->endpoint.console_port && entry->endpoint.console_has_tls <= 1);
}

static uint64_t read_at_most(struct reader *reader, uint64_t most)
{
    const uint64_t number = read_varint(reader);
    reader_require(reader, number <= most);
    return number;
}

static void read_entry(struct reader *reader, uint8_t format, struct member_entry *entry)
{
    *entry = (struct member_entry){.origin = read_word(reader)};
    entry->replaces = read_word(reader);
    entry->version = read_varint(reader);
    entry->flags = read_byte(reader);
    entry->address.port = read_port(reader);
    entry->address.client_port = read_port(reader);
    read_host(reader, entry->address.host);
    if (entry->flags & HAS_PLACEMENT) read_placement(reader, entry);
    if (entry->flags & HAS_ENDPOINT) read_endpoint(reader, entry);
    if (entry->flags & HAS_CONSOLE) read_console(reader, entry);
    if (format >= FORMAT_WITH_VERSIONS) {
        const uint64_t both = read_at_most(reader, UINT16_MAX);
        entry->protocol = (uint8_t)(both % 256);
        entry->topology = (uint8_t)(both / 256);
        entry->release = (uint32_t)read_at_most(reader, UINT32_MAX);
        const uint64_t reuse = read_at_most(reader, 2);
        entry->is_reusing = reuse == 2;
        entry->reused = reuse ? read_word(reader) : 0;
        reader_require(reader, !reuse || origin_node(entry->reused) == origin_node(entry->origin));
    }
    if (format >= FORMAT_WITH_SITES) read_zone_name(reader, entry->site);
    reader_require(reader, !(entry->flags & ~ALL_FLAGS));
    reader_require(reader, entry->version > 0 && entry->version <= INT64_MAX);
}

static bool are_entries_valid(struct reader reader, uint8_t format)
{
    struct member_entry entry;
    for (unsigned previous = 0; reader_has_more(&reader); previous = origin_node(entry.origin)) {
        read_entry(&reader, format, &entry);
        reader_require(&reader, origin_node(entry.origin) > previous);
    }
    return !reader.failed;
}

static bool is_older_cluster(uint64_t id, uint64_t other)
{
    return id && (!other || id < other);
}

/* Up to version 1 a factor is only configured, and the older cluster keeps its own, even if that is none. */
static bool join_factor(struct member_table *table, uint64_t cluster_id, uint64_t version, uint8_t factor)
{
    const bool is_larger = table->factor && (!factor || factor > table->factor);
    bool wins = version == table->factor_version ? is_larger : version > table->factor_version;
    if (version <= 1 && table->factor_version <= 1 && cluster_id != table->cluster_id)
        wins = is_older_cluster(cluster_id, table->cluster_id);
    if (!wins) return false;
    table->factor_version = version;
    table->factor = factor;
    return true;
}

enum member_join member_table_join(struct member_table *table, struct slice encoded)
{
    uint32_t checksum;
    if (encoded.len < sizeof checksum) return MEMBER_TABLE_INVALID;
    encoded.len -= sizeof checksum;
    memcpy(&checksum, encoded.ptr + encoded.len, sizeof checksum);
    struct reader reader = reader_of(encoded);
    const uint8_t format = read_byte(&reader);
    reader_require(&reader, checksum == crc32c(0, encoded.ptr, encoded.len));
    uint64_t cluster_id = read_word(&reader);
    const uint64_t factor_version = format != FORMAT_PLAIN ? read_at_most(&reader, INT64_MAX) : 0;
    const uint8_t factor = format != FORMAT_PLAIN ? read_factor(&reader) : 0;
    const uint16_t rules = format >= FORMAT_WITH_VERSIONS ? (uint16_t)read_at_most(&reader, UINT16_MAX) : 0;
    reader_require(&reader, format >= FORMAT_PLAIN && format <= FORMAT_WITH_SITES);
    reader_require(&reader, factor_version || (format != FORMAT_WITH_FACTOR && !factor));
    if (!are_entries_valid(reader, format)) return MEMBER_TABLE_INVALID;

    bool has_changed = join_factor(table, cluster_id, factor_version, factor);
    if (is_older_cluster(cluster_id, table->cluster_id)) {
        table->cluster_id = cluster_id;
        has_changed = true;
    }
    has_changed |= rules > table->rules;
    if (rules > table->rules) table->rules = rules;
    while (reader_has_more(&reader)) {
        struct member_entry entry;
        read_entry(&reader, format, &entry);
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

unsigned member_table_protocol(const struct member_table *table)
{
    const unsigned rules = member_table_rules(table);
    unsigned least = 0;
    for (uint64_t left = member_table_nodes(table); left; left &= left - 1) {
        const unsigned protocol = table->entries[__builtin_ctzll(left)].protocol;
        if (protocol <= rules) return rules;
        if (!least || protocol < least) least = protocol;
    }
    return least ? least : rules;
}

bool member_table_has_sites(const struct member_table *table)
{
    bool has_sites = false;
    for (uint64_t left = member_table_nodes(table); left; left &= left - 1) {
        const struct member_entry *entry = &table->entries[__builtin_ctzll(left)];
        if (entry->flags & MEMBER_IS_WITNESS) continue;
        const bool has_served = entry->version >= MEMBER_VERSION_NOTES || entry->flags & MEMBER_IS_SERVING;
        if (!entry->site[0] && has_served) return false;
        has_sites |= entry->site[0] != 0;
    }
    return has_sites;
}
