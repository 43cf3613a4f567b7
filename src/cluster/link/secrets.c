/* See secrets.h. */
#include "cluster/internal.h"

#include "config/config_encoding.h"

#define DOUBT_US 2000000 /* the peer's new proofs may be on their way */

static_assert(sizeof(struct link_greeting) + sizeof((struct link_trust *)0)->proofs <= LINK_GREETING_MAX,
              "a challenge fits");

struct secrets *secrets_create(const struct config *config)
{
    const struct config_text *texts[SECRETS_MAX] = {&config->cluster_secret,
                                                    &config->cluster_secret_previous};
    struct secrets *secrets = calloc(1, sizeof *secrets + texts[0]->len + texts[1]->len);
    if (!secrets) return NULL;
    char *at = secrets->bytes;
    for (unsigned i = 0; i < SECRETS_MAX && texts[i]->len; i++) {
        secrets->of[secrets->count++] =
            (struct slice){memcpy(at, texts[i]->ptr, texts[i]->len), texts[i]->len};
        at += texts[i]->len;
    }
    CHECK(secrets->count);
    return secrets;
}

/* ---- proofs ---- */

static void prove(const struct cluster_link *link, struct slice key, bool by_dialler,
                  uint8_t proof[HMAC_BYTES])
{
    const size_t len = sizeof(struct link_greeting);
    uint8_t text[2 * sizeof(struct link_greeting) + 1];
    memcpy(text, link->is_dialled ? &link->own : &link->theirs, len);
    memcpy(text + len, link->is_dialled ? &link->theirs : &link->own, len);
    text[2 * len] = by_dialler;
    hmac_make(key.ptr, key.len, text, 2 * len + 1, proof);
}

static bool has_peer_proved(const struct cluster_link *link, struct slice key)
{
    uint8_t proof[HMAC_BYTES];
    prove(link, key, !link->is_dialled, proof);
    for (unsigned i = 0; i < link->trust.proof_count; i++)
        if (hmac_equal(proof, link->trust.proofs[i])) return true;
    return false;
}

static struct slice key_of(const struct cluster_link *link, unsigned secret)
{
    return config_trim_secret(link->thread->secrets->of[secret]);
}

void secrets_write_proof(struct cluster_link *link, unsigned secret)
{
    uint8_t proof[HMAC_BYTES];
    prove(link, key_of(link, secret), link->is_dialled, proof);
    buffer_append(&link->out, proof, sizeof proof);
}

void secrets_write_proofs(struct cluster_link *link)
{
    for (unsigned secret = 0; secret < link->thread->secrets->count; secret++)
        secrets_write_proof(link, secret);
}

static int find_common(const struct cluster_link *link)
{
    for (unsigned secret = 0; secret < link->thread->secrets->count; secret++)
        if (has_peer_proved(link, key_of(link, secret))) return (int)secret;
    return -1;
}

int secrets_take_proofs(struct cluster_link *link, struct slice proofs)
{
    if (!proofs.len || proofs.len % HMAC_BYTES || proofs.len > sizeof link->trust.proofs) return -1;
    memcpy(link->trust.proofs, proofs.ptr, proofs.len);
    link->trust.proof_count = (unsigned)(proofs.len / HMAC_BYTES);
    return find_common(link);
}

/* ---- rotation ---- */

static void set_trusted(struct cluster_link *link, bool is_trusted)
{
    if (is_trusted || !link->trust.doubted_us) link->trust.doubted_us = is_trusted ? 0 : link->thread->now_us;
}

static void read_proofs(struct cluster_link *link, struct reader *reader)
{
    set_trusted(link, secrets_take_proofs(link, read_rest(reader)) >= 0);
}

static bool are_equal(const struct secrets *a, const struct secrets *b)
{
    return a->count == b->count && slice_equal(a->of[0], b->of[0]) &&
           (a->count == 1 || slice_equal(a->of[1], b->of[1]));
}

static void take_new_secrets(struct cluster_thread *t)
{
    struct secrets *next =
        atomic_load(&t->shared->secrets) ? atomic_exchange(&t->shared->secrets, NULL) : NULL;
    if (!next || are_equal(next, t->secrets)) {
        free(next);
        return;
    }
    free(t->secrets);
    t->secrets = next;
    for (struct cluster_link *link = t->links; link; link = link->next) {
        link->trust.owes_proofs = true;
        if (link->trust.proof_count) set_trusted(link, find_common(link) >= 0);
    }
}

static void tick(struct cluster_thread *t)
{
    take_new_secrets(t);
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->trust.doubted_us && t->now_us > link->trust.doubted_us + DOUBT_US)
            link_fail(link, CAUSE_SECRET);
}

/* The side that has dialled has proved only one. */
static void link_opened(struct cluster_link *link)
{
    link->trust.owes_proofs |= link->is_dialled && link->thread->secrets->count > 1;
}

static void fill(struct cluster_link *link)
{
    if (LIKELY(!link->trust.owes_proofs)) return;
    const size_t begun = link_message_begin(&link->out, LINK_SECRETS);
    secrets_write_proofs(link);
    link_message_end(&link->out, begun);
    link->trust.owes_proofs = false;
}

const struct cluster_protocol secrets_protocol = {.messages = {{LINK_SECRETS, .read = read_proofs}},
                                                  .tick = tick,
                                                  .link_opened = link_opened,
                                                  .fill = fill};
