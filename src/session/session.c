/* Sessions: life, input tail, ordered output; see session.h. Tests: test/unit/resp/session_test.c. */
#include "session/session.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "session/relay.h"
#include "session/sending.h"
#include "session/waiter.h"
#include <stdlib.h>

struct session *session_create(struct shard *shard, uint64_t id, int64_t now_us)
{
    struct session *s = calloc(1, sizeof *s);
    if (!s) return NULL;
    s->shard = shard;
    s->id = id;
    s->resp = 2;
    s->moving_socket = IO_SOCKET_NONE;
    s->created_us = s->last_active_us = now_us;
    reply_init(&s->out, 2);
    reply_init(&s->multi.aside, 2);
    reply_init(&s->multi.later, 2);
    return s;
}

void session_destroy(struct session *s)
{
    CHECK(session_is_quiet(s));
    session_multi_reset(s);
    reply_free(&s->multi.aside);
    reply_free(&s->multi.later);
    free(s->multi.items);
    free(s->watches);
    free(s->wish);
    fieldsets_clear(&s->fieldsets);
    fieldsets_clear(&s->script_fieldsets);
    buffer_free(&s->tracking.prefixes);
    free(atomic_load(&s->tracking.tracker_links));
    buffer_free(&s->sentinel_topics);
    resp_parser_reset(&s->parser);
    reply_free(&s->out);
    free(sending_end(s));
    if (s->tail) free(s->tail - s->tail_at);
    acl_user_release(s->user);
    free((char *)(uintptr_t)s->name.ptr);
    free((char *)(uintptr_t)s->library_name.ptr);
    free((char *)(uintptr_t)s->library_version.ptr);
    free(s);
}

bool session_set_text(struct slice *text, struct slice value)
{
    char *copy = NULL;
    if (value.ptr) { /* an empty text is not none */
        copy = malloc(value.len + 1);
        if (!copy) return false;
        memcpy(copy, value.ptr, value.len);
    }
    free((char *)(uintptr_t)text->ptr);
    *text = (struct slice){copy, value.len};
    return true;
}

bool session_is_local(const struct session *s)
{
    return s->flags & SESSION_UNIX || strncmp(s->address, "127.", 4) == 0 ||
           strncmp(s->address, "[::1]", 5) == 0;
}

/* ---- input ---- */

#define TAIL_MIN         256
#define TAIL_SPARE       256 /* for what follows a large argument: options, the next header */
#define TAIL_FIT_MIN     (64 * 1024)
#define TAIL_TRUSTED_MAX (2u << 20)

static void tail_to_front(struct session *s)
{
    if (!s->tail_at) return;
    s->tail = memmove(s->tail - s->tail_at, s->tail, s->tail_len);
    s->tail_at = 0;
}

static bool tail_reserve(struct session *s, size_t len)
{
    size_t with_gap = s->tail_at + len;
    if (with_gap <= s->tail_capacity) return true;
    bool is_worth_it = s->tail_at >= s->tail_len; /* else it would soon be moved again */
    tail_to_front(s);
    if (is_worth_it && len <= s->tail_capacity) return true;
    size_t capacity = s->tail_capacity ? s->tail_capacity : TAIL_MIN;
    while (capacity < with_gap) capacity *= 2;
    /* A big argument says how much will come, which is believed once a part of it has: growing copies it. */
    const size_t trusted = len < TAIL_TRUSTED_MAX / 512 ? 512 * len : TAIL_TRUSTED_MAX;
    if (s->parser.need >= len && s->parser.need < 2 * len + (64u << 10) + trusted)
        capacity = s->parser.need + TAIL_SPARE;
    char *grown = realloc(s->tail, capacity);
    if (!grown) return false;
    s->tail = grown;
    s->tail_capacity = capacity;
    return true;
}

bool session_append_tail(struct session *s, const void *data, size_t len)
{
    if (!tail_reserve(s, s->tail_len + len)) return false;
    memcpy(s->tail + s->tail_len, data, len);
    s->tail_len += len;
    return true;
}

/* What has come in one turn was not known to be one argument: gives back what that will not need. */
static void tail_fit(struct session *s)
{
    size_t need = s->parser.need + TAIL_SPARE;
    if (s->tail_at || need < s->tail_len || s->tail_capacity <= need || s->tail_capacity < TAIL_FIT_MIN)
        return;
    char *fit = realloc(s->tail, need);
    if (!fit) return;
    s->tail = fit;
    s->tail_capacity = need;
}

void session_drop_tail(struct session *s, size_t done)
{
    DCHECK(done <= s->tail_len);
    s->tail_len -= done;
    s->tail_at += done;
    s->tail += done;
    if (s->tail_len) {
        if (s->tail_at >= s->tail_len) tail_to_front(s);
        tail_fit(s);
    } else {
        free(s->tail - s->tail_at); /* an idle session holds no buffer */
        s->tail = NULL;
        s->tail_capacity = s->tail_at = s->tail_granted = 0;
    }
}

bool session_keep_input(struct session *s)
{
    size_t left = s->input_len - s->input_at;
    bool kept = true;
    if (s->input && s->input == s->tail) {
        session_drop_tail(s, s->input_at);
    } else if (left) {
        DCHECK(s->tail_len == 0);
        kept = session_append_tail(s, s->input + s->input_at, left);
    }
    s->input = NULL;
    s->input_len = s->input_at = 0;
    return kept;
}

/* ---- output ---- */

uint64_t session_output_bytes(const struct session *s)
{
    return s->sending_left + reply_size(&s->out) + reply_size(&s->multi.aside) + reply_len(&s->multi.later) +
           (s->relay ? s->relay->reply_bytes : 0);
}

uint64_t session_memory(const struct session *s)
{
    return session_own_memory(s) + s->out.refs.bytes + s->multi.aside.refs.bytes + s->sending_refs.bytes;
}

uint64_t session_own_memory(const struct session *s)
{
    uint64_t bytes = sizeof *s + s->tail_capacity + s->sending_capacity + resp_parser_bytes(&s->parser);
    bytes += (size_t)(s->out.end - s->out.begin) + reply_len(&s->multi.aside);
    bytes += ((size_t)s->out.refs.capacity + s->multi.aside.refs.capacity + s->sending_refs.capacity) *
             sizeof(struct reply_ref);
    if (s->waiter) bytes += s->waiter->bytes;
    if (s->relay) bytes += s->relay->request_bytes + s->relay->reply_bytes;
    bytes += s->name.len + s->library_name.len + s->library_version.len;
    bytes += reply_len(&s->multi.later) + s->subscribed.bytes + s->tracking.prefix_bytes;
    bytes += s->fieldsets.bytes + s->script_fieldsets.bytes;
    return bytes + s->multi.bytes + s->watch_capacity * sizeof *s->watches + s->watch_bytes;
}
