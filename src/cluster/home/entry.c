/* Letters, the encoding of entries, and the patterns in force. See home.h. */
#include "cluster/home/home.h"

struct home_letter *home_letter_create(enum home_letter_kind kind, struct slice head, struct slice body)
{
    struct home_letter *letter = malloc(sizeof *letter + head.len + body.len);
    if (!letter) return NULL;
    *letter = (struct home_letter){.letter.kind = (uint8_t)kind, .references = 1, .len = head.len + body.len};
    if (head.len) memcpy(letter->bytes, head.ptr, head.len);
    if (body.len) memcpy(letter->bytes + head.len, body.ptr, body.len);
    return letter;
}

void home_letter_release(struct home_letter *letter)
{
    if (atomic_fetch_sub(&letter->references, 1) == 1) free(letter);
}

void home_letters_release(struct letter *first)
{
    for (struct letter *next; first; first = next) {
        next = first->next;
        home_letter_release(home_letter_of(first));
    }
}

void home_mark_write(struct buffer *out, const struct home_mark *mark)
{
    write_word(out, mark->group);
    write_word(out, mark->term);
    write_varint(out, mark->index);
    write_varint(out, mark->voters);
    write_varint(out, mark->voters_index);
}

struct home_mark home_mark_read(struct reader *reader)
{
    struct home_mark mark;
    mark.group = read_word(reader);
    mark.term = read_word(reader);
    mark.index = read_varint(reader);
    mark.voters = read_varint(reader);
    mark.voters_index = read_varint(reader);
    return mark;
}

void home_entry_write_head(struct buffer *out, const struct home_entry *entry)
{
    home_mark_write(out, &entry->mark);
    write_byte(out, entry->settings.ptr != NULL);
    if (entry->settings.ptr) write_string(out, entry->settings);
}

bool home_entry_read(struct slice bytes, struct home_entry *entry)
{
    struct reader reader = reader_of(bytes);
    *entry = (struct home_entry){.mark = home_mark_read(&reader)};
    if (read_byte(&reader)) entry->settings = read_string(&reader);
    entry->records = read_rest(&reader);
    const struct home_mark *mark = &entry->mark;
    return !reader.failed && mark->group && home_of_term(mark->term) && mark->voters && !(mark->voters & 1) &&
           mark->voters_index <= mark->index && mark->index && mark->index <= INT64_MAX;
}

void home_publish_keys(struct home_shared *home, struct home_keys *keys)
{
    io_mutex_lock(&home->keys_lock);
    struct home_keys *old = home->keys;
    home->keys = keys;
    atomic_fetch_add(&home->keys_version, 1);
    io_mutex_unlock(&home->keys_lock);
    home_keys_release(old);
}

struct home_keys *home_current_keys(struct home_shared *home)
{
    io_mutex_lock(&home->keys_lock);
    struct home_keys *keys = home_keys_retain(home->keys);
    io_mutex_unlock(&home->keys_lock);
    return keys;
}
