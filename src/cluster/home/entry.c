/* Letters, and the patterns in force. See home.h. */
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
