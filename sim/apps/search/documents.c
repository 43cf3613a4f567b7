/* Reads the application's documents from a partition, without changing it. See search.h. */
#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "json/document/node.h"
#include "sim/apps/search/search.h"
#include "store/partition.h"
#include "types/hash.h"

struct reading {
    bool is_json;
    struct search_document *documents;
};

static uint8_t read_tags(struct slice text)
{
    unsigned tags = 0;
    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] >= 'a' && text.ptr[i] < 'a' + SEARCH_TAGS) tags |= 1U << (text.ptr[i] - 'a');
    return (uint8_t)tags;
}

static bool read_number(struct slice text, long *number)
{
    char copy[32];
    char *end;
    snprintf(copy, sizeof copy, "%.*s", (int)text.len, text.ptr);
    *number = strtol(copy, &end, 10);
    return end != copy && !*end;
}

static bool read_place(struct slice text, struct search_document *document)
{
    for (uint8_t i = 0; i < SEARCH_PLACES; i++) {
        if (!slice_equal(text, (struct slice){search_places[i], strlen(search_places[i])})) continue;
        document->place = i;
        document->has_place = true;
    }
    return document->has_place;
}

static bool is_word(const char *at, size_t len, const char *word)
{
    return len == strlen(word) && strncasecmp(at, word, len) == 0;
}

/* Of JSON, it takes the value with its quotes and brackets. */
static void read_text(struct slice text, char letters[SEARCH_TEXT_MAX])
{
    size_t count = 0;
    for (size_t at = 0, len; at < text.len; at += len ? len : 1) {
        for (len = 0; at + len < text.len && isalpha((uint8_t)text.ptr[at + len]);) len++;
        if (len ? is_word(text.ptr + at, len, SEARCH_STOP_WORD) : text.ptr[at] != '"') continue;
        CHECK(count + 1 < SEARCH_TEXT_MAX);
        letters[count] = '|';
        for (int i = 0; i < SEARCH_WORDS; i++)
            if (is_word(text.ptr + at, len, search_words[i].text)) letters[count] = (char)('a' + i);
        count++;
    }
}

static bool read_hash(const struct entry *entry, struct search_document *document)
{
    const struct store_env *env = entry->partition->env;
    struct hash_iter iter;
    struct hash_field field;
    bool exists = false;
    for (hash_iter_begin(&iter, &entry->value); hash_iter_next(&iter, &field);) {
        if (!env->expiry_paused && hash_field_is_due(&field, env->now_ms)) continue;
        exists = true;
        if (slice_equal(field.field, SLICE("t"))) {
            document->tags = read_tags(field.value);
        } else if (slice_equal(field.field, SLICE("n"))) {
            if (!read_number(field.value, &document->number)) return false;
            document->has_number = true;
        } else if (slice_equal(field.field, SLICE("v"))) {
            if (field.value.len != sizeof document->vector) return false;
            memcpy(document->vector, field.value.ptr, field.value.len);
            document->has_vector = true;
        } else if (slice_equal(field.field, SLICE("g"))) {
            if (!read_place(field.value, document)) return false;
        } else {
            read_text(field.value, document->texts[slice_equal(field.field, SLICE("w")) ? TEXT_W : TEXT_U]);
        }
    }
    return exists;
}

static bool read_json_vector(struct slice array, float vector[SEARCH_DIMENSIONS])
{
    struct slice items = json_text_items(array);
    struct json_item item;
    int count = 0;
    while (json_text_next(&items, &item)) {
        long number;
        if (count == SEARCH_DIMENSIONS || !read_number(item.value, &number)) return false;
        vector[count++] = (float)number;
    }
    return count == SEARCH_DIMENSIONS;
}

static bool read_json(const struct entry *entry, struct search_document *document)
{
    struct buffer text = {0};
    struct json_item item;
    bool fits = true;
    json_node_write(json_node_root(&entry->value), &text);
    struct slice items = json_text_items((struct slice){text.begin, buffer_len(&text)});
    while (fits && json_text_next(&items, &item)) {
        if (slice_equal(item.name, SLICE("\"t\"")))
            document->tags = read_tags(item.value);
        else if (slice_equal(item.name, SLICE("\"n\"")))
            fits = document->has_number = read_number(item.value, &document->number);
        else if (slice_equal(item.name, SLICE("\"v\"")))
            fits = document->has_vector = read_json_vector(item.value, document->vector);
        else if (slice_equal(item.name, SLICE("\"g\"")))
            fits = read_place((struct slice){item.value.ptr + 1, item.value.len - 2}, document);
        else
            read_text(item.value, document->texts[slice_equal(item.name, SLICE("\"w\"")) ? TEXT_W : TEXT_U]);
    }
    buffer_free(&text);
    return fits;
}

static void read_entry(void *context, struct entry *entry)
{
    const struct reading *reading = context;
    const struct slice key = entry->key.name;
    const size_t skipped = slice_begins(key, "h:") ? 2 : 0;
    if (!slice_begins((struct slice){key.ptr + skipped, key.len - skipped},
                      search_prefix(reading->is_json)) ||
        item_type(entry->item) != (reading->is_json ? ITEM_JSON : ITEM_HASH))
        return;
    struct search_document document = {0};
    snprintf(document.key, sizeof document.key, "%.*s", (int)key.len, key.ptr);
    const unsigned long number = strtoul(strchr(document.key, '}') + 1, NULL, 10);
    CHECK(number < SEARCH_KEYS_MAX);
    document.is_indexed = reading->is_json ? read_json(entry, &document) : read_hash(entry, &document);
    reading->documents[number] = document;
}

void search_read_documents(struct partition *partition, bool is_json,
                           struct search_document documents[SEARCH_KEYS_MAX])
{
    uint64_t cursor = 0;
    do cursor = partition_scan(partition, 0, cursor, read_entry, &(struct reading){is_json, documents});
    while (cursor);
}
