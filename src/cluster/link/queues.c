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

/* Consecutive messages of one channel. They lie in a frame, in a chunk, or in `copy`. */
struct link_run {
    struct link_run *next;
    struct slice rest; /* not yet in a piece */
    struct frame *frame;
    struct link_chunk *chunk;
    size_t copied_bytes;
    char copy[];
};

static void free_run(struct link_queues *queues, struct link_run *run)
{
    if (run->frame) frame_release(run->frame);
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

/* If the receiver has the beginning of `bytes`, queues a LINK_REST in its place. False: no memory. */
static bool skip_partial(struct link_queues *queues, enum link_channel channel, struct slice *bytes)
{
    struct link_partial *partial = &queues->channels[channel].partial;
    if (!is_partial(queues, channel, bytes->ptr)) return true;
    const size_t rest = sizeof partial->head + partial->head.len - partial->have;
    const struct message_head head = link_piece_head(LINK_REST, (uint32_t)rest);
    *bytes = (struct slice){bytes->ptr + partial->have, bytes->len - partial->have};
    partial->have = 0;
    return append(queues, channel, (struct slice){(const char *)&head, sizeof head}, true) != NULL;
}

bool link_queues_add_frame(struct link_queues *queues, struct frame *frame)
{
    struct slice bytes = {(const char *)frame->message, frame->len};
    struct link_run *run =
        skip_partial(queues, CHANNEL_STREAM, &bytes) ? append(queues, CHANNEL_STREAM, bytes, false) : NULL;
    if (run)
        run->frame = frame;
    else
        frame_release(frame);
    return run != NULL;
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
        if (channel == CHANNEL_CONTROL)
            buffer_append(control, run.ptr, run.len);
        else if (!skip_partial(queues, channel, &run))
            has_memory = false;
        else if (run.len <= COPIED_MAX)
            has_memory = append(queues, channel, run, true) != NULL;
        else
            has_memory = add_long_run(queues, channel, run, messages, &chunk);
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
