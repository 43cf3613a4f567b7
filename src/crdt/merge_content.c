/* See merge_content.h. */
#include "crdt/merge_content.h"

#include <math.h>

#include "store/internal.h"
#include "crdt/merge_stream.h"
#include "types/hash.h"
#include "types/set.h"
#include "types/zset.h"

void content_read(const struct entry *entry, struct slice element, struct content *out)
{
    struct hash_field field;
    out->exists = false;
    out->bytes = SLICE("");
    out->deadline_ms = HASH_NO_DEADLINE;
    if (!entry->item) return;
    switch (item_type(entry->item)) {
    case ITEM_STRING:
        out->exists = true;
        out->bytes = entry_string(entry, out->text);
        return;
    case ITEM_HASH:
        out->exists = hash_find(&entry->value, element, &field);
        if (!out->exists) return;
        out->bytes = field.value;
        out->deadline_ms = field.deadline_ms;
        return;
    case ITEM_SET: out->exists = set_has(&entry->value, element); return;
    case ITEM_STREAM: out->exists = merge_stream_find(entry, element, &out->bytes); return;
    case ITEM_ZSET:
        out->exists = zset_score(&entry->value, element, &out->score);
        out->bytes = (struct slice){(const char *)&out->score, sizeof out->score};
        return;
    default: return;
    }
}

bool entry_has_element(const struct entry *entry, struct slice element)
{
    struct content value;
    content_read(entry, element, &value);
    return value.exists;
}

static int64_t add_saturating(int64_t a, int64_t b)
{
    int64_t sum;
    return !__builtin_add_overflow(a, b, &sum) ? sum : a < 0 ? INT64_MIN : INT64_MAX;
}

void content_add_score(struct content *value, const struct crdt_note *note)
{
    double score = 0, amount;
    memcpy(&amount, note->bytes, sizeof amount);
    if (value->exists) memcpy(&score, value->bytes.ptr, sizeof score);
    value->score = isnan(score + amount) ? score : score + amount;
    value->bytes = (struct slice){(const char *)&value->score, sizeof value->score};
    value->exists = true;
}

/* Whoever has made it was told that it is done: numbers add up, whatever their kind. Text stays. */
void content_add_number(struct content *value, const struct crdt_note *note)
{
    int64_t integer = 0, amount = 0;
    long double real = 0, real_amount = 0;
    struct slice text = value->exists ? value->bytes : SLICE("0");
    bool is_integer = number_parse_i64(text.ptr, text.len, &integer);
    if (!is_integer && !number_parse_long_double(text.ptr, text.len, &real)) return;
    value->exists = true;
    value->bytes = (struct slice){value->text, 0};
    if (note->kind == NOTE_INTEGER) {
        memcpy(&amount, note->bytes, sizeof amount);
        real_amount = (long double)amount;
    } else if (!number_parse_long_double(note->bytes, note->len, &real_amount)) {
        real_amount = 0;
    }
    if (is_integer && note->kind == NOTE_INTEGER) {
        value->bytes.len = number_format_i64(value->text, add_saturating(integer, amount));
        return;
    }
    long double before = is_integer ? (long double)integer : real;
    real = isfinite(before + real_amount) ? before + real_amount : before;
    value->bytes.len = number_format_long_double(value->text, real);
}
