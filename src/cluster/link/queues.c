/* The sending side of a link's channels. See channels.h. */
#include "cluster/link/channels.h"

#include <stdlib.h>

#include "cluster/stream/frame.h"

#define COPIED_MAX (16U << 10) /* a run up to this is copied, so that it keeps no large buffer alive */

/* The memory of an output buffer, which runs of several channels may share. */
struct link_chunk {
    size_t references, capacity;
    char *memory;
};

/* Consecutive bytes of one channel. They lie in a loan, in a chunk, or in `copy`. */
struct link_run {
    struct link_run *next;
    struct slice rest; /* not yet in a piece */
    struct link_loan loan;
    struct link_chunk *chunk;
    size_t copied_bytes;
    char copy[];
};

static void free_run(struct link_queues *queues, struct link_run *run)
{
    if (run->loan.owner) run->loan.release(run->loan.owner);
    if (run->chunk && !--run->chunk->references) {
        queues->memory_bytes -= run->chunk->capacity;
        free(run->chunk->memory);
        free(run->chunk);
    }
    queues->memory_bytes -= sizeof *run + run->copied_bytes;
    free(run);
}

static void free_runs(struct link_queues *queues, struct link_run **first)
{
    for (struct link_run *run; (run = *first);) {
        *first = run->next;
        free_run(queues, run);
    }
}

void link_queues_end_send(struct link_queues *queues)
{
    free_runs(queues, &queues->sent);
}

void link_queues_free(struct link_queues *queues)
{
    free_runs(queues, &queues->sent);
    for (int channel = 0; channel < CHANNEL_COUNT; channel++)
        free_runs(queues, &queues->channels[channel].first);
    CHECK(!queues->memory_bytes);
    *queues = (struct link_queues){0};
}

/* ---- adding ---- */

/* NULL: no memory. */
static struct link_run *append(struct link_queues *queues, enum link_channel channel, struct slice bytes,
                               bool copies)
{
    struct link_queue *queue = &queues->channels[channel];
    const size_t copied_bytes = copies ? bytes.len : 0;
    struct link_run *run = malloc(sizeof *run + copied_bytes);
    if (!run) return NULL;
    *run = (struct link_run){.rest = bytes, .copied_bytes = copied_bytes};
    if (copies) run->rest.ptr = memcpy(run->copy, bytes.ptr, bytes.len);
    *(queue->first ? &queue->last->next : &queue->first) = run;
    queue->last = run;
    queue->bytes += bytes.len;
    queues->bytes += bytes.len;
    queues->memory_bytes += sizeof *run + copied_bytes;
    return run;
}

static bool is_partial(const struct link_queues *queues, enum link_channel channel, const void *message)
{
    const struct link_partial *partial = &queues->channels[channel].partial;
    return partial->have && !memcmp(&partial->head, message, sizeof partial->head);
}

/* If the receiver has the beginning of the message with this head, queues a LINK_REST in its place.
 * `*skipped` becomes the length of that beginning. False: no memory. */
static bool resume(struct link_queues *queues, enum link_channel channel, const void *message,
                   size_t *skipped)
{
    struct link_partial *partial = &queues->channels[channel].partial;
    *skipped = is_partial(queues, channel, message) ? partial->have : 0;
    if (!*skipped) return true;
    const size_t rest = sizeof partial->head + partial->head.len - partial->have;
    const struct message_head head = link_piece_head(LINK_REST, (uint32_t)rest);
    partial->have = 0;
    return append(queues, channel, (struct slice){(const char *)&head, sizeof head}, true) != NULL;
}

static struct slice skip(struct slice bytes, size_t *skipped)
{
    const size_t len = *skipped < bytes.len ? *skipped : bytes.len;
    *skipped -= len;
    return (struct slice){bytes.ptr + len, bytes.len - len};
}

static bool add_copy(struct link_queues *queues, enum link_channel channel, struct slice bytes)
{
    return !bytes.len || append(queues, channel, bytes, true);
}

/* Queues the lent bytes if all before them has been queued, and releases the loan otherwise. */
static bool add_loan(struct link_queues *queues, enum link_channel channel, struct link_loan loan,
                     bool has_memory)
{
    struct link_run *run = has_memory && loan.bytes.len ? append(queues, channel, loan.bytes, false) : NULL;
    if (run)
        run->loan = loan;
    else
        loan.release(loan.owner);
    return run || (has_memory && !loan.bytes.len);
}

static void release_frame(void *frame)
{
    frame_release(frame);
}

bool link_queues_add_frame(struct link_queues *queues, struct frame *frame)
{
    size_t skipped;
    const bool has_memory = resume(queues, CHANNEL_STREAM, frame->message, &skipped);
    const struct slice bytes = skip((struct slice){(const char *)frame->message, frame->len}, &skipped);
    return add_loan(queues, CHANNEL_STREAM, (struct link_loan){bytes, frame, release_frame}, has_memory);
}

bool link_queues_add_lent(struct link_queues *queues, enum link_message kind, struct slice before,
                          struct link_loan loan, struct slice after)
{
    const enum link_channel channel = link_channel_of(kind);
    const struct slice parts[] = {before, loan.bytes, after};
    if (before.len + loan.bytes.len + after.len > UINT32_MAX) return add_loan(queues, channel, loan, false);
    const struct message_head head = link_message_head_of_parts(kind, parts, ARRAY_LEN(parts));
    size_t skipped;
    const bool has_memory =
        resume(queues, channel, &head, &skipped) &&
        add_copy(queues, channel, skip((struct slice){(const char *)&head, sizeof head}, &skipped)) &&
        add_copy(queues, channel, skip(before, &skipped));
    loan.bytes = skip(loan.bytes, &skipped);
    return add_loan(queues, channel, loan, has_memory) && add_copy(queues, channel, skip(after, &skipped));
}

/* The leading messages that have one channel. Only the first of them can be partial. */
static struct slice first_run(const struct link_queues *queues, struct slice messages,
                              enum link_channel *channel)
{
    struct message_head head;
    size_t len = 0;
    for (; len < messages.len; len += sizeof head + head.len) {
        memcpy(&head, messages.ptr + len, sizeof head);
        if (len && (link_channel_of(head.kind) != *channel || is_partial(queues, *channel, &head))) break;
        *channel = link_channel_of(head.kind);
    }
    CHECK(len <= messages.len);
    return (struct slice){messages.ptr, len};
}

/* `*chunk` is NULL until a run refers to the buffer. */
static bool add_long_run(struct link_queues *queues, enum link_channel channel, struct slice bytes,
                         const struct buffer *buffer, struct link_chunk **chunk)
{
    struct link_chunk *shared = *chunk ? *chunk : malloc(sizeof *shared);
    struct link_run *run = shared ? append(queues, channel, bytes, false) : NULL;
    if (!run) {
        if (!*chunk) free(shared);
        return false;
    }
    if (!*chunk) {
        *shared = (struct link_chunk){0, (size_t)(buffer->end - buffer->begin), buffer->begin};
        queues->memory_bytes += shared->capacity;
    }
    shared->references++;
    run->chunk = *chunk = shared;
    return true;
}

bool link_queues_add(struct link_queues *queues, struct buffer *messages, struct buffer *control)
{
    struct link_chunk *chunk = NULL;
    bool has_memory = true;
    for (struct slice rest = buffer_contents(messages); rest.len && has_memory;) {
        enum link_channel channel = CHANNEL_CONTROL;
        struct slice run = first_run(queues, rest, &channel);
        rest = (struct slice){rest.ptr + run.len, rest.len - run.len};
        if (channel == CHANNEL_CONTROL) {
            buffer_append(control, run.ptr, run.len);
            continue;
        }
        size_t skipped;
        has_memory = resume(queues, channel, run.ptr, &skipped);
        run = skip(run, &skipped);
        has_memory =
            has_memory && (run.len <= COPIED_MAX ? add_copy(queues, channel, run)
                                                 : add_long_run(queues, channel, run, messages, &chunk));
    }
    if (chunk) buffer_init(messages);
    buffer_clear(messages);
    return has_memory && !control->failed;
}

/* ---- cutting ---- */

/* Returns the number of slices: a head, and at least one more. */
static int cut_piece(struct link_queues *queues, enum link_channel channel, size_t room,
                     struct io_slice *slices, int most)
{
    struct link_queue *queue = &queues->channels[channel];
    size_t len = 0;
    int count = 1;
    while (queue->first && count < most && len < room) {
        struct link_run *run = queue->first;
        const size_t part = run->rest.len < room - len ? run->rest.len : room - len;
        slices[count++] = (struct io_slice){run->rest.ptr, part};
        run->rest = (struct slice){run->rest.ptr + part, run->rest.len - part};
        len += part;
        if (run->rest.len) break;
        queue->first = run->next;
        run->next = queues->sent;
        queues->sent = run;
    }
    CHECK(len && len <= queue->bytes && (len == queue->bytes) == !queue->first);
    queue->bytes -= len;
    queues->bytes -= len;
    queue->head = link_piece_head(link_piece_kind(channel), (uint32_t)len);
    slices[0] = (struct io_slice){&queue->head, sizeof queue->head};
    return count;
}

int link_queues_cut(struct link_queues *queues, bool with_stream, struct io_slice *slices)
{
    const struct link_queue *commands = &queues->channels[CHANNEL_COMMANDS];
    const size_t used = commands->bytes ? sizeof commands->head + commands->bytes : 0;
    const size_t piece_bytes = link_piece_bytes(queues);
    const size_t large_room = used < piece_bytes ? piece_bytes - used : 0;
    int count = 0;
    CHECK(!queues->sent);
    for (int channel = CHANNEL_HOME; channel < CHANNEL_COUNT; channel++) {
        if (!queues->channels[channel].bytes || (channel == CHANNEL_STREAM && !with_stream)) continue;
        if (channel == CHANNEL_LARGE && (commands->bytes || !large_room)) continue; /* O3 */
        const size_t room = channel == CHANNEL_LARGE ? large_room : piece_bytes;
        const int share = (LINK_PIECE_SLICES_MAX - count) / (CHANNEL_COUNT - channel);
        count += cut_piece(queues, channel, room, slices + count, share);
    }
    return count;
}
