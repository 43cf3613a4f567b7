/* The table of entries: finding them, and changing them together with their histories. See settings.h. */
#include "cluster/settings/internal.h"

#include <stdarg.h>
#include <stdio.h>

void settings_say(const struct settings *settings, enum config_log level, const char *format, ...)
{
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (settings->host.log) settings->host.log(settings->host.context, level, line);
}

void settings_append_name(char *text, size_t size, struct slice name, size_t most)
{
    size_t len = strlen(text);
    for (size_t i = 0; i < name.len && i < most && len + 1 < size; i++)
        text[len++] = (char)(name.ptr[i] >= ' ' && name.ptr[i] <= '~' ? name.ptr[i] : '?');
    text[len] = '\0';
}

/* ---- any table ---- */

/* A binary search, which needs no memory for the name with its kind. */
const struct script_source *settings_table_find(const struct script_sources *table, struct settings_item item)
{
    for (size_t at = 0, end = table->live.count; at < end;) {
        const size_t middle = at + (end - at) / 2;
        const struct settings_item found = settings_item_of(table->live.entries[middle]);
        int order = (int)found.kind - (int)item.kind;
        if (!order) order = slice_compare(found.name, item.name);
        if (!order) return table->live.entries[middle];
        *(order < 0 ? &at : &end) = middle + (order < 0);
    }
    return NULL;
}

static struct script_source *create_entry(struct settings_item item, struct slice bytes)
{
    struct buffer key = {0};
    write_byte(&key, item.kind);
    buffer_append(&key, item.name.ptr, item.name.len);
    struct script_source *entry = key.failed ? NULL : script_source_create(buffer_contents(&key), bytes);
    buffer_free(&key);
    return entry;
}

bool settings_table_put(struct script_sources *table, struct settings_item item, struct buffer *bytes)
{
    const struct script_source *old = settings_table_find(table, item);
    const bool is_known = !bytes->failed && old && slice_equal(old->code, buffer_contents(bytes));
    struct script_source *entry =
        is_known || bytes->failed ? NULL : create_entry(item, buffer_contents(bytes));
    buffer_free(bytes);
    if (entry && script_sources_put(table, &entry, 1, false, 0)) return true;
    free(entry);
    return is_known;
}

/* ---- finding ---- */

struct setting settings_find(const struct settings *settings, struct settings_item item)
{
    const struct script_source *entry = settings_table_find(&settings->entries, item);
    struct setting setting;
    const bool is_read = setting_read(entry ? entry->code : SLICE(""), &setting);
    CHECK(is_read);
    return setting;
}

static struct settings_item history_of(struct settings_item item)
{
    switch (item.kind) {
    case SETTINGS_USER: return (struct settings_item){SETTINGS_OF_USER, item.name};
    case SETTINGS_DIRECTIVE: return (struct settings_item){SETTINGS_OF_DIRECTIVE, item.name};
    default: CHECK(item.kind == SETTINGS_ACL_FILE); return settings_nameless(SETTINGS_OF_ACL_FILE);
    }
}

static bool is_history(enum settings_kind kind)
{
    return kind == SETTINGS_OF_USER || kind == SETTINGS_OF_DIRECTIVE || kind == SETTINGS_OF_ACL_FILE;
}

struct setting settings_find_history(const struct settings *settings, struct settings_item item)
{
    return settings_find(settings, history_of(item));
}

struct setting settings_find_directive(const struct settings *settings, struct slice name)
{
    const struct setting entry = settings_find(settings, (struct settings_item){SETTINGS_DIRECTIVE, name});
    const struct setting reset = settings_find(settings, (struct settings_item){SETTINGS_RESET, name});
    if (!reset.life || reset.changed_ms < entry.changed_ms) return entry;
    return (struct setting){.changed_ms = reset.changed_ms, .value = SLICE(""), .credentials = SLICE("")};
}

/* A witness is smaller than the other members. */
static bool is_limit(const char *name)
{
    static const char *const prefixes[] = {"maxmemory", "maxclients", "repl-backlog-"};
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (strncmp(name, prefixes[i], strlen(prefixes[i])) == 0) return true;
    return false;
}

const char *settings_next_directive(const struct settings *settings, size_t *at)
{
    static const char *const always[] = {SETTINGS_FACTOR, SETTINGS_PATTERNS};
    if (*at < ARRAY_LEN(always)) return always[(*at)++];
    if (!settings->is_shared) return NULL;
    size_t row = *at - ARRAY_LEN(always);
    const char *name;
    do name = config_next_shareable(&row, true);
    while (name && settings->is_witness && is_limit(name));
    *at = row + ARRAY_LEN(always);
    return name;
}

uint64_t settings_next_ms(const struct settings *settings, struct settings_item item, int64_t now_ms)
{
    const struct setting history = settings_find_history(settings, item);
    const struct setting entry = item.kind == SETTINGS_DIRECTIVE
                                     ? settings_find_directive(settings, item.name)
                                     : settings_find(settings, item);
    uint64_t newest_ms = history_newest_ms(&history, FACT_ENDED, FACT_KINDS);
    if (entry.changed_ms > newest_ms) newest_ms = entry.changed_ms;
    return now_ms > 0 && (uint64_t)now_ms > newest_ms ? (uint64_t)now_ms : newest_ms + 1;
}

/* ---- changing ---- */

bool settings_put(struct settings *settings, struct settings_item item, struct buffer *bytes)
{
    const uint64_t last_id = settings->entries.last_id;
    const bool is_put = settings_table_put(&settings->entries, item, bytes);
    if (settings->entries.last_id == last_id) return is_put;
    settings->has_unsent = true;
    settings->has_new_directives |= item.kind == SETTINGS_DIRECTIVE || item.kind == SETTINGS_RESET;
    /* A peer's start is no reason to wait for the disk here. Its readings are stored with the next change. */
    const bool is_of_peer = item.kind == SETTINGS_READINGS && item.name.len == 1 &&
                            (unsigned char)item.name.ptr[0] != settings->node;
    if (is_of_peer && settings->stored_id == last_id) settings->stored_id = settings->entries.last_id;
    return true;
}

bool settings_put_value(struct settings *settings, struct settings_item item, struct slice value,
                        uint64_t at_ms)
{
    struct buffer bytes = {0};
    CHECK(at_ms > settings_find(settings, item).changed_ms);
    setting_write_head(&bytes, 1, at_ms, value);
    return settings_put(settings, item, &bytes);
}

static struct buffer copy_history(const struct settings *settings, struct settings_item item)
{
    const struct script_source *old = settings_table_find(&settings->entries, history_of(item));
    struct buffer history = {0};
    if (old) buffer_append(&history, old->code.ptr, old->code.len);
    return history;
}

bool settings_note_change(struct settings *settings, struct settings_item item, const struct setting *before,
                          const struct setting *after, unsigned begun, uint64_t at_ms)
{
    struct buffer history = copy_history(settings, item);
    history_note_change(&history, before, after, begun, at_ms);
    if (history.failed || buffer_len(&history)) return settings_put(settings, history_of(item), &history);
    buffer_free(&history);
    return true;
}

bool settings_note_proposal(struct settings *settings, struct settings_item item, struct slice text,
                            uint64_t at_ms)
{
    struct buffer history = copy_history(settings, item);
    history_note(&history, FACT_PROPOSED + settings->node, text, at_ms);
    return settings_put(settings, history_of(item), &history);
}

bool settings_put_user(struct shard *shard, struct slice name, const struct acl_user *before,
                       const struct acl_user *after, int64_t now_ms)
{
    struct settings *settings = settings_of(shard);
    const struct settings_item item = settings_user(name);
    const uint64_t at_ms = settings_next_ms(settings, item, now_ms);
    struct setting states[2] = {settings_find(settings, item)};
    struct buffer configured = {0};
    struct buffer bytes = {0};
    setting_set_user(&states[0], before, after, (int64_t)at_ms, &bytes);
    forgetting_stamp(shard, &states[0], before != NULL, &bytes);
    if (!states[0].life && before) setting_set_user(&states[0], NULL, before, 0, &configured);
    bytes.failed |= configured.failed;
    /* The history goes first: a peer that has the change must know what it has replaced. */
    bytes.failed = bytes.failed ||
                   (!states[0].life && !setting_read(buffer_contents(&configured), &states[0])) ||
                   !setting_read(buffer_contents(&bytes), &states[1]) ||
                   !settings_note_change(settings, item, &states[0], &states[1], FACT_GIVEN, at_ms);
    buffer_free(&configured);
    return settings_put(settings, item, &bytes);
}

bool settings_put_acl_file(struct settings *settings, uint64_t text_sum, int64_t now_ms)
{
    const struct settings_item item = settings_nameless(SETTINGS_ACL_FILE);
    const struct setting after = settings_value((struct slice){(const char *)&text_sum, sizeof text_sum});
    const uint64_t at_ms = settings_next_ms(settings, item, now_ms);
    struct setting before = settings_find(settings, item);
    struct reading last;
    if (!before.life && reading_find(settings, item, &last)) before = settings_value(last.now);
    return settings_note_change(settings, item, &before, &after, FACT_GIVEN, at_ms) &&
           settings_put_value(settings, item, after.value, at_ms);
}

/* Entries of unknown kinds are a later version's. */
bool settings_join(struct settings *settings, const struct script_source *theirs)
{
    struct setting other;
    struct buffer bytes = {0};
    if (theirs->is_tombstone || !theirs->name.len || !setting_read(theirs->code, &other) || !other.life)
        return false;
    const struct settings_item item = settings_item_of(theirs);
    const struct setting own = settings_find(settings, item);
    if (item.kind == SETTINGS_FORGOTTEN) return true; /* 0.5.0 relays it, out of order */
    if (item.kind == SETTINGS_USER && !forgetting_screen(settings, item.name, &own, &other)) return false;
    /* Its clients must go, although this node has missed the deletion. */
    const bool is_reborn = item.kind == SETTINGS_USER && setting_exists(&other) && other.life > own.life &&
                           other.life > 1 && (!own.life || setting_exists(&own));
    if (is_reborn && settings->is_shared) write_string(&settings->reborn, item.name);
    if (is_history(item.kind))
        history_join(&own, &other, &bytes);
    else
        setting_join(&own, &other, &bytes);
    bytes.failed |= settings->reborn.failed;
    settings->reborn.failed = false;
    struct setting joined;
    if (!bytes.failed && setting_read(buffer_contents(&bytes), &joined) && !setting_equal(&own, &joined))
        bytes.failed = !edits_reopen(settings, item, &own, &joined);
    return settings_put(settings, item, &bytes);
}
