/* Which users and directives differ between this node and a linked member. See settings.h.
 *
 *     summary   { name, with the letter of its kind | digest u16 }*
 *
 * It has the shareable directives that are not at their defaults, and the users. All users beyond NAMED_USERS
 * share one item. A digest is too short to be of use in guessing a password. */
#include "cluster/settings/internal.h"

#include "base/crc.h"

#define NAMED_USERS   256
#define NAME_BYTES    64
#define PAUSE_PER_USE 100
#define OTHER_USERS   "(further users)"

struct summary_item {
    struct slice name;
    uint16_t digest;
};

/* ---- this node's summary ---- */

static void write_item(struct buffer *out, char kind, struct slice name, uint32_t sum)
{
    const uint16_t digest = (uint16_t)sum;
    const size_t len = name.len < NAME_BYTES ? name.len : NAME_BYTES;
    write_varint(out, 1 + len);
    write_byte(out, (unsigned char)kind);
    buffer_append(out, name.ptr, len);
    buffer_append(out, &digest, sizeof digest);
}

/* The order of passwords means nothing. */
static uint32_t sum_user(const struct acl_user *user, struct buffer *scratch)
{
    const struct setting none = {0};
    buffer_clear(scratch);
    buffer_append(scratch, user->name.ptr, user->name.len);
    setting_set_user(&none, NULL, user, 0, scratch);
    return crc32c(0, scratch->begin, buffer_len(scratch));
}

static void summarize(const struct shard *shard, struct buffer *out)
{
    const struct config *config = shard_config(shard);
    const struct acl *acl = shard_node(shard)->acl;
    const char *name;
    if (config->cluster_shared_settings)
        write_item(out, SETTINGS_DIRECTIVE, SLICE("cluster-shared-settings"), 0);
    for (size_t at = 0; (name = config_next_shareable(&at, false));) {
        struct config_text value;
        if (config_has_default(config, config_slice(name))) continue;
        config_get_one(config, config_slice(name), &value);
        write_item(out, SETTINGS_DIRECTIVE, config_slice(name), crc32c(1, value.ptr, value.len));
        config_text_free(&value);
    }
    struct buffer scratch = {0};
    uint32_t others = 0;
    for (uint32_t i = 0; i < acl->count; i++) {
        const uint32_t sum = sum_user(acl_at(acl, i), &scratch);
        out->failed |= scratch.failed;
        if (i < NAMED_USERS)
            write_item(out, SETTINGS_USER, acl_at(acl, i)->name, sum);
        else
            others += sum;
    }
    if (acl->count > NAMED_USERS) write_item(out, SETTINGS_USER, SLICE(OTHER_USERS), others);
    buffer_free(&scratch);
}

static void update_summary(struct shard *shard, struct settings *settings)
{
    const uint64_t acl_stamp = shard_node(shard)->acl->stamp;
    const int64_t began_us = shard_monotonic_us(shard);
    struct buffer next = {0};
    if (!settings->is_summary_stale && acl_stamp == settings->summary_acl_stamp) return;
    if (began_us < settings->summarizes_after_us) return;
    const int64_t from_us = io_monotonic_us(shard_io(shard));
    summarize(shard, &next);
    settings->summarizes_after_us = began_us + PAUSE_PER_USE * (io_monotonic_us(shard_io(shard)) - from_us);
    settings->summary_acl_stamp = acl_stamp;
    settings->is_summary_stale = next.failed;
    if (next.failed || slice_equal(buffer_contents(&next), buffer_contents(&settings->summary))) {
        buffer_free(&next);
        return;
    }
    buffer_free(&settings->summary);
    settings->summary = next;
    settings->summary_version++;
    settings->has_unsent = settings->compares = true;
}

/* ---- comparing ---- */

static bool next_item(struct reader *reader, struct summary_item *item)
{
    if (!reader_has_more(reader)) return false;
    item->name = read_string(reader);
    const struct slice digest = read_bytes(reader, sizeof item->digest);
    if (reader->failed || !item->name.len) return false;
    memcpy(&item->digest, digest.ptr, sizeof item->digest);
    return true;
}

static bool find_item(struct slice summary, struct slice name, struct summary_item *item)
{
    for (struct reader reader = reader_of(summary); next_item(&reader, item);)
        if (slice_equal(item->name, name)) return true;
    return false;
}

static void name_item(struct settings_drift *drift, struct slice name)
{
    const bool is_user = name.ptr[0] == SETTINGS_USER;
    const size_t len = strlen(drift->names);
    const bool is_full = len + NAME_BYTES + 16 > sizeof drift->names;
    drift->has_users |= is_user;
    if (is_full && strcmp(drift->names + len - 3, "...") == 0) return;
    if (len) settings_append_name(drift->names, sizeof drift->names, SLICE(", "), 2);
    if (is_full || is_user)
        settings_append_name(drift->names, sizeof drift->names, is_full ? SLICE("...") : SLICE("user "), 5);
    if (!is_full)
        settings_append_name(drift->names, sizeof drift->names, (struct slice){name.ptr + 1, name.len - 1},
                             NAME_BYTES);
}

/* A witness is meant to be set up differently, but it lets clients in too. */
static void compare(const struct shard *shard, const struct settings *settings, unsigned node,
                    struct settings_drift *drift)
{
    const struct slice summaries[] = {buffer_contents(&settings->summary),
                                      buffer_contents(&settings->peers[node].summary)};
    const uint64_t both = node_id_bit(node) | node_id_bit(shard_node(shard)->cluster->node);
    const bool has_witness = peers_state(shard)->map->witnesses & both;
    if (!summaries[0].len || !summaries[1].len || slice_equal(summaries[0], summaries[1])) return;
    for (int side = 0; side < 2; side++) {
        struct summary_item item;
        struct summary_item other;
        for (struct reader reader = reader_of(summaries[side]); next_item(&reader, &item);) {
            if (has_witness && item.name.ptr[0] != SETTINGS_USER) continue;
            if (!find_item(summaries[!side], item.name, &other) || (!side && other.digest != item.digest))
                name_item(drift, item.name);
        }
    }
}

void drift_step(struct shard *shard, struct settings *settings)
{
    const struct transit *transit = &shard_node(shard)->cluster->transit;
    update_summary(shard, settings);
    for (uint64_t nodes = peers_state(shard)->map->members; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        struct settings_peer *peer = &settings->peers[node];
        struct settings_drift drift = {0};
        if (!atomic_load(&transit->links[node])) {
            peer->differs_us = 0;
        } else if (settings->compares) {
            compare(shard, settings, node, &drift);
            if (!drift.names[0] || !peer->differs_us)
                peer->differs_us = drift.names[0] ? shard_monotonic_us(shard) : 0;
        }
    }
    settings->compares = false;
}

void settings_find_drift(const struct shard *shard, struct settings_drift *drift)
{
    const struct settings *settings = settings_of(shard);
    *drift = (struct settings_drift){0};
    for (unsigned node = 1; settings && node < ORIGIN_NODES && !drift->has_users; node++) {
        struct settings_drift found = {node, settings->peers[node].differs_us,
                                       .is_shared = settings->is_shared};
        if (found.since_us && peers_state(shard)->map->linked & node_id_bit(node))
            compare(shard, settings, node, &found);
        if (found.names[0] && (!drift->peer || found.has_users)) *drift = found;
    }
}
