/* See resume.h. */
#include "cluster/resume.h"

void batch_queue_add(struct batch_queue *queue, struct transit_batch *batch)
{
    batch->letter.next = NULL;
    *(queue->first ? &queue->last->next : &queue->first) = &batch->letter;
    queue->last = &batch->letter;
}

struct transit_batch *batch_queue_take(struct batch_queue *queue)
{
    struct letter *letter = queue->first;
    if (!letter) return NULL;
    queue->first = letter->next;
    return OWNER_OF(letter, struct transit_batch, letter);
}

static void forget_oldest(struct resume *resume, unsigned channel)
{
    struct transit_batch *batch = batch_queue_take(&resume->kept[channel]);
    resume->own.forgotten[channel]++;
    resume->kept_bytes -= batch->len;
    transit_batch_free(batch);
}

void resume_keep(struct resume *resume, struct transit_batch *batch, size_t budget_bytes)
{
    const unsigned channel = batch->is_large;
    resume->sent[channel]++;
    resume->kept_bytes += batch->len;
    batch_queue_add(&resume->kept[channel], batch);
    while (resume->kept_bytes > budget_bytes && resume->kept[channel].first) forget_oldest(resume, channel);
}

bool resume_acknowledge(struct resume *resume, const uint64_t received[RESUME_CHANNELS])
{
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++) {
        if (received[channel] > resume->sent[channel]) return false;
        while (resume->own.forgotten[channel] < received[channel]) forget_oldest(resume, channel);
    }
    return true;
}

bool resume_fits(const struct resume_position *own, const struct resume_position *theirs)
{
    bool fits = own->token && own->token == theirs->token;
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++)
        fits &= own->forgotten[channel] <= theirs->received[channel] &&
                theirs->forgotten[channel] <= own->received[channel];
    return fits;
}

struct batch_queue resume_rewind(struct resume *resume, unsigned channel)
{
    const struct batch_queue kept = resume->kept[channel];
    for (struct letter *letter = kept.first; letter; letter = letter->next)
        resume->kept_bytes -= OWNER_OF(letter, struct transit_batch, letter)->len;
    resume->kept[channel] = (struct batch_queue){0};
    resume->sent[channel] = resume->own.forgotten[channel];
    return kept;
}

void resume_end(struct resume *resume)
{
    resume_acknowledge(resume, resume->sent);
    *resume = (struct resume){0};
}
