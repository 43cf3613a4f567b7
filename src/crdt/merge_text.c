/* Edits of text: see merge_text.h. */
#include "crdt/merge_text.h"

#include "base/number.h"
#include "store/internal.h"

bool merge_text_read(const struct record *record, struct edit *edit)
{
    int64_t offset = record_arg_int(record, 0);
    edit->offset = record->op == RECORD_STRING_APPEND ? EDIT_END : offset;
    edit->bytes = record->args[1];
    edit->mask = record->op == RECORD_STRING_BITS ? record->args[2] : SLICE("");
    return offset >= 0 && (uint64_t)offset + edit->bytes.len <= ITEM_STRING_MAX &&
           (record->op != RECORD_STRING_BITS ||
            (edit->mask.len == edit->bytes.len && edit->mask.len <= EDIT_MASK_MAX));
}

void merge_text_keep(char *to, const struct edit *edit)
{
    if (edit->offset != EDIT_END) {
        memcpy(to, &edit->offset, sizeof edit->offset);
        to += sizeof edit->offset;
    }
    if (edit->bytes.len) memcpy(to, edit->bytes.ptr, edit->bytes.len);
    if (edit->mask.len) memcpy(to + edit->bytes.len, edit->mask.ptr, edit->mask.len);
}

size_t merge_text_kept_len(const struct edit *edit)
{
    return (edit->offset == EDIT_END ? 0 : sizeof edit->offset) + edit->bytes.len + edit->mask.len;
}

struct edit merge_text_kept(const struct crdt_note *note)
{
    struct edit edit = {EDIT_END, {note->bytes, note->len}, SLICE("")};
    if (note->kind == NOTE_APPEND) return edit;
    memcpy(&edit.offset, note->bytes, sizeof edit.offset);
    edit.bytes = (struct slice){note->bytes + sizeof edit.offset, note->len - sizeof edit.offset};
    if (note->kind == NOTE_WRITE) return edit;
    edit.bytes.len /= 2;
    edit.mask = (struct slice){edit.bytes.ptr + edit.bytes.len, edit.bytes.len};
    return edit;
}

size_t merge_text_len(size_t len, const struct edit *edit)
{
    size_t end = (edit->offset == EDIT_END ? len : (size_t)edit->offset) + edit->bytes.len;
    return end > len && end <= ITEM_STRING_MAX ? end : len;
}

size_t merge_text_edit(char *text, size_t len, const struct edit *edit)
{
    size_t at = edit->offset == EDIT_END ? len : (size_t)edit->offset, end = merge_text_len(len, edit);
    if (at + edit->bytes.len > end) return len;
    memset(text + len, 0, end - len);
    for (size_t i = 0; i < edit->mask.len; i++)
        text[at + i] = (char)((text[at + i] & ~edit->mask.ptr[i]) | (edit->bytes.ptr[i] & edit->mask.ptr[i]));
    if (edit->mask.len == 0 && edit->bytes.len) memcpy(text + at, edit->bytes.ptr, edit->bytes.len);
    return end;
}

int merge_text_edit_stored(struct entry *entry, const struct edit *edit)
{
    char scratch[NUMBER_I64_MAX + 1], bytes[EDIT_MASK_MAX] = {0};
    size_t len = entry->item ? entry_string_len(entry) : 0;
    size_t at = edit->offset == EDIT_END ? len : (size_t)edit->offset;
    struct slice written = edit->bytes;
    if (at + written.len > ITEM_STRING_MAX) return VALUE_OK;
    if (edit->offset == EDIT_END) return mutate_string_append(entry, written);
    if (!edit->mask.len) return mutate_string_write(entry, at, written);
    struct slice old = len ? entry_string(entry, scratch) : SLICE("");
    if (at < len) memcpy(bytes, old.ptr + at, len - at < written.len ? len - at : written.len);
    merge_text_edit(bytes, written.len, &(struct edit){0, edit->bytes, edit->mask});
    return mutate_string_write_bits(entry, at, (struct slice){bytes, written.len}, edit->mask);
}
