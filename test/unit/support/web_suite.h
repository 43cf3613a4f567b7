/* A server that says what a test tells it to, for clients of HTTP: it is ios[0] of a suite, and the client
 * has an io of its own. Answers are given in their order, one for each request, on whatever connection that
 * comes.
 */
#ifndef WEFT_TEST_WEB_SUITE_H
#define WEFT_TEST_WEB_SUITE_H

#include "io_suite.h"

#define WEB_TALKS 64

struct web {
    struct suite *s;
    struct io *io; /* the client's */
    struct door door;
    uint16_t port;
    struct talk {
        char *answer;  /* NULL: none is given */
        bool hangs_up; /* behind it */
        bool is_early; /* it does not wait for the body */
        char *request;
    } talks[WEB_TALKS];
    int planned, asked;
    bool hangs_up[64], is_closing[64]; /* by connection */
};

static inline struct web *web_create(struct suite *s)
{
    struct web *w = calloc(1, sizeof *w);
    int error;
    w->s = s;
    w->io = io_create(s->world, &error);
    w->port = door_open(s, 0, &w->door, 0, false);
    return w;
}

static inline void web_destroy(struct web *w)
{
    io_destroy(w->io);
    suite_destroy(w->s);
    for (int i = 0; i < w->door.accepted; i++) peer_free(w->door.peers[i]);
    for (int i = 0; i < w->planned; i++) {
        free(w->talks[i].answer);
        free(w->talks[i].request);
    }
    free(w);
}

static inline struct talk *web_say(struct web *w, const char *answer)
{
    assert_true(w->planned < WEB_TALKS);
    w->talks[w->planned].answer = answer ? strdup(answer) : NULL;
    return &w->talks[w->planned++];
}

/* `fields`: each with its CRLF. */
static inline struct talk *web_answer(struct web *w, int status, const char *fields, const char *body)
{
    struct talk *talk = web_say(w, NULL);
    assert_true(asprintf(&talk->answer, "HTTP/1.1 %d X\r\n%sContent-Length: %zu\r\n\r\n%s", status, fields,
                         strlen(body), body) > 0);
    return talk;
}

static inline void web_serve(struct web *w, int i)
{
    struct peer *p = w->door.peers[i];
    if (w->is_closing[i] || p->sending) return;
    if (w->hangs_up[i] || p->ended) {
        w->is_closing[i] = true;
        io_close(p->conn);
        return;
    }
    const uint8_t *end = p->in_len ? memmem(p->in, p->in_len, "\r\n\r\n", 4) : NULL;
    if (!end) return;
    if (w->asked == w->planned) fail_msg("nobody has expected %.*s", (int)(end - p->in), p->in);
    struct talk *talk = &w->talks[w->asked];
    const char *length = memmem(p->in, (size_t)(end - p->in), "content-length: ", 16);
    if (!talk->is_early && length && p->in_len < (size_t)(end + 4 - p->in) + (size_t)atoll(length + 16))
        return;
    talk->request = strndup((char *)p->in, p->in_len);
    p->in_len = 0;
    w->asked++;
    w->hangs_up[i] = talk->hangs_up;
    if (talk->is_early) io_recv_pause(p->conn);
    if (talk->answer) peer_send(p, talk->answer, strlen(talk->answer));
    if (!talk->answer && talk->hangs_up) web_serve(w, i);
}

/* Time goes on a little; gives what has come for the client. */
static inline int web_turn(struct web *w, int64_t deadline_us, struct io_completion done[64])
{
    struct suite *s = w->s;
    int busy = suite_wait(s, 0, s->simulated ? INT64_MAX : 0);
    for (int i = 0; i < w->door.accepted; i++) web_serve(w, i);
    int count = io_wait(w->io,
                        s->simulated ? deadline_us
                        : busy       ? 0
                                     : io_monotonic_us(w->io) + 100,
                        done, 64);
    if (s->simulated && !busy && !count && !io_sim_ready(s->ios[0]) && !io_sim_ready(w->io))
        io_sim_step(s->world, io_sim_now_us(s->world) + 100000);
    return count;
}

#define assert_has(text, part)                                                                               \
    do {                                                                                                     \
        if (!strstr(text, part)) fail_msg("'%s' is not in: %s", part, text);                                 \
    } while (0)

#endif
