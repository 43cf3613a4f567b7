/* The cluster thread's letters to shard 0, in order. The parts of a copy that wait in a file are read as
 * shard 0 makes room for them, and later letters wait behind them. See home.h. */
#include "cluster/home/internal.h"

static void pass_on(struct cluster_thread *t, struct home_letter *letter)
{
    struct home_shared *home = &t->shared->home;
    atomic_fetch_add(&home->unapplied_bytes, (int64_t)(sizeof *letter + letter->len));
    inbox_push(&home->to_shard, &letter->letter);
    t->home->wakes_shard = true;
}

void home_post(struct cluster_thread *t, struct home_letter *letter)
{
    atomic_fetch_add(&t->shared->home.letters_sent, 1);
    if (t->home->outbox.first || letter->letter.kind == HOME_COPY_FILE)
        home_letters_add(&t->home->outbox, letter);
    else
        pass_on(t, letter);
}

bool home_order(struct cluster_thread *t, enum home_letter_kind kind, struct home_letter fields)
{
    struct home_letter *letter = home_letter_create(kind, SLICE(""), SLICE(""));
    if (!letter) return false;
    letter->node = fields.node;
    letter->copy = fields.copy;
    letter->mark = fields.mark;
    home_post(t, letter);
    return true;
}

static bool shard_has_room(const struct cluster_thread *t)
{
    return atomic_load(&t->shared->home.unapplied_bytes) <= HOME_WINDOW_BYTES;
}

void outbox_step(struct cluster_thread *t)
{
    stage_step(t);
    while (t->home->outbox.first && shard_has_room(t)) {
        const struct home_letter *first = home_letter_of(t->home->outbox.first);
        struct home_letter *part = NULL;
        if (first->letter.kind == HOME_COPY_FILE && !stage_load(t, first, &part)) return;
        struct home_letter *letter = home_letters_take(&t->home->outbox);
        if (part) home_letter_release(letter);
        pass_on(t, part ? part : letter);
    }
}

bool outbox_has_room(const struct cluster_thread *t)
{
    return !t->home->outbox.first && shard_has_room(t) && !spill_is_behind(&t->home->spilled.spill);
}
