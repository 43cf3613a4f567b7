/* Letters, events, and the patterns in force. See home.h. */
#include "cluster/home/home.h"

struct home_letter *home_letter_create_entry(struct slice head, struct slice body, struct slice events)
{
    struct home_letter *letter = malloc(sizeof *letter + head.len + body.len + events.len);
    if (!letter) return NULL;
    *letter = (struct home_letter){
        .letter.kind = HOME_ENTRY, .references = 1, .len = head.len + body.len, .events_len = events.len};
    if (head.len) memcpy(letter->bytes, head.ptr, head.len);
    if (body.len) memcpy(letter->bytes + head.len, body.ptr, body.len);
    if (events.len) memcpy(letter->bytes + letter->len, events.ptr, events.len);
    return letter;
}

struct home_letter *home_letter_create(enum home_letter_kind kind, struct slice head, struct slice body)
{
    struct home_letter *letter = home_letter_create_entry(head, body, SLICE(""));
    if (letter) letter->letter.kind = (uint8_t)kind;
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

void home_event_write(struct buffer *out, const struct home_event *event)
{
    write_byte(out, event->kind);
    write_byte(out, event->db);
    write_varint(out, event->name.len + 1);
    buffer_append(out, event->name.ptr, event->name.len);
    write_byte(out, 0);
    write_string(out, event->text);
}

bool home_event_read(struct reader *reader, struct home_event *event)
{
    event->kind = read_byte(reader);
    event->db = read_byte(reader);
    event->name = read_string(reader);
    event->text = read_string(reader);
    if (reader->failed || event->kind > HOME_LOST_EVENTS || !event->name.len) return false;
    return event->name.ptr[--event->name.len] == 0;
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
