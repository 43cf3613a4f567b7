/* See claims.h. */
#include "cluster/home/claims.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "command/home_keys.h"

#define MINUTE_US   INT64_C(60000000)
#define MINUTE_BITS 16
#define PREFIX_MIN  3 /* bytes: a shorter prefix, like Django's ":1:", would take in too many keys */

enum { SAMPLE_EMPTY, SAMPLE_FILLING, SAMPLE_FULL };

/* ---- noting ---- */

/* What the names of similar keys share: up to a colon, or to the first digit. */
static size_t prefix_len(struct slice key)
{
    for (size_t i = 1; i < key.len; i++) {
        if (key.ptr[i] == ':' && i >= PREFIX_MIN) return i + 1;
        if (key.ptr[i] >= '0' && key.ptr[i] <= '9' && i >= PREFIX_MIN) return i;
    }
    return key.len;
}

static uint64_t dated(uint64_t hash, int64_t minute)
{
    return hash << MINUTE_BITS | (uint16_t)minute;
}

/* A prefix has four places, other ones in each round, so that a busy prefix does not hide the rest. */
static void offer_sample(struct claims *claims, uint64_t hash, struct slice key)
{
    if (key.len > CLAIMS_NAME_MAX) key.len = CLAIMS_NAME_MAX;
    const uint32_t round = atomic_load_explicit(&claims->round, memory_order_relaxed);
    const uint64_t place = hash_bytes(key.ptr, prefix_len(key), round) + (hash >> round % 62 & 3);
    struct claims_sample *sample = &claims->samples[place % CLAIMS_SAMPLES];
    uint8_t state = atomic_load_explicit(&sample->state, memory_order_relaxed);
    if (state != SAMPLE_EMPTY || !atomic_compare_exchange_strong(&sample->state, &state, SAMPLE_FILLING))
        return;
    sample->hash = hash;
    sample->len = (uint8_t)key.len;
    memcpy(sample->name, key.ptr, key.len);
    atomic_store(&sample->state, SAMPLE_FULL);
}

void claims_note(struct claims *claims, uint8_t db, struct slice key, int64_t now_us)
{
    if (!key.len) return; /* no pattern but * matches it */
    const uint64_t hash = hash_bytes(key.ptr, key.len, db), entry = dated(hash, now_us / MINUTE_US);
    _Atomic uint64_t *noted = &claims->hashes[hash % CLAIMS_HASHES];
    if (atomic_load_explicit(noted, memory_order_relaxed) != entry)
        atomic_store_explicit(noted, entry, memory_order_relaxed);
    offer_sample(claims, hash, key);
}

void claims_write_samples(struct claims *claims, struct buffer *out)
{
    atomic_fetch_add(&claims->round, 1);
    for (struct claims_sample *sample = claims->samples; sample < claims->samples + CLAIMS_SAMPLES;
         sample++) {
        if (atomic_load(&sample->state) != SAMPLE_FULL) continue;
        write_word(out, sample->hash);
        write_string(out, (struct slice){sample->name, sample->len});
        atomic_store(&sample->state, SAMPLE_EMPTY);
    }
}

/* ---- advice ---- */

/* A byte that is special in a pattern, a quoted argument or a terminal becomes a wildcard. */
static void suggest_word(struct slice key, char word[CLAIMS_WORD_MAX])
{
    const char *preset = home_keys_preset_matching(key);
    if (preset) {
        snprintf(word, CLAIMS_WORD_MAX, "@%s", preset);
        return;
    }
    size_t len = prefix_len(key);
    for (size_t i = 0; i < len; i++) {
        const uint8_t byte = (uint8_t)key.ptr[i];
        word[i] = byte <= ' ' || byte > '~' || strchr("*[\\\"',@$`", byte) ? '?' : (char)byte;
    }
    if (len < key.len || len == CLAIMS_NAME_MAX) word[len++] = '*';
    word[len] = 0;
}

static bool needs_no_escape(const char *text)
{
    for (; *text; text++)
        if ((uint8_t)*text < ' ' || (uint8_t)*text > '~' || *text == '"' || *text == '\\') return false;
    return true;
}

static void word_advice(const struct claims *claims, char *text, size_t size)
{
    char words[CLAIMS_CONFLICTS * CLAIMS_WORD_MAX];
    size_t len = 0;
    for (unsigned i = 0; i < claims->conflict_count; i++)
        len += (size_t)snprintf(words + len, sizeof words - len, "%s%s", i ? " " : "",
                                claims->conflicts[i].word);
    const char *old = claims->patterns ? claims->patterns : "";
    const int head = snprintf(
        text, size, "Keys that match %s are popped, locked or written by scripts on several nodes. ", words);
    CHECK(head > 0 && (size_t)head < size);
    text += head;
    size -= (size_t)head;
    if (!needs_no_escape(old) || (size_t)snprintf(text, size, "Run: CONFIG SET cluster-home-keys \"%s%s%s\"",
                                                  old, *old ? " " : "", words) >= size)
        snprintf(text, size, "Add that to cluster-home-keys");
}

static void publish(struct claims *claims)
{
    struct claims_advice advice = {0};
    uint64_t words[ARRAY_LEN(claims->advice)];
    if (claims->conflict_count) {
        advice.since_us = claims->conflicts[0].since_us;
        advice.peer = claims->conflicts[0].peer;
        word_advice(claims, advice.text, sizeof advice.text);
    }
    memcpy(words, &advice, sizeof words);
    atomic_fetch_add(&claims->version, 1);
    for (size_t i = 0; i < ARRAY_LEN(words); i++) atomic_store(&claims->advice[i], words[i]);
    atomic_fetch_add(&claims->version, 1);
}

struct claims_advice claims_advice(const struct claims *claims)
{
    struct claims_advice advice;
    uint64_t words[ARRAY_LEN(claims->advice)];
    uint32_t version;
    do {
        version = atomic_load(&claims->version);
        for (size_t i = 0; i < ARRAY_LEN(words); i++) words[i] = atomic_load(&claims->advice[i]);
    } while (version & 1 || version != atomic_load(&claims->version));
    memcpy(&advice, words, sizeof advice);
    return advice;
}

/* ---- conflicts ---- */

/* True: it is new, and there was room for it. */
static bool add_conflict(struct claims *claims, unsigned peer, struct slice key, int64_t now_us)
{
    struct claims_conflict found = {.peer = peer, .since_us = now_us, .seen_us = now_us};
    suggest_word(key, found.word);
    for (unsigned i = 0; i < claims->conflict_count; i++) {
        if (strcmp(claims->conflicts[i].word, found.word) != 0) continue;
        claims->conflicts[i].seen_us = now_us;
        return false;
    }
    if (claims->conflict_count == CLAIMS_CONFLICTS) return false;
    claims->conflicts[claims->conflict_count++] = found;
    return true;
}

bool claims_compare(struct claims *claims, unsigned peer, struct reader *samples, int64_t now_us)
{
    const int64_t minute = now_us / MINUTE_US;
    bool is_news = false;
    while (reader_has_more(samples)) {
        const uint64_t hash = read_word(samples);
        const struct slice key = read_string(samples);
        reader_require(samples, key.len && key.len <= CLAIMS_NAME_MAX);
        if (samples->failed) break;
        const uint64_t entry = atomic_load(&claims->hashes[hash % CLAIMS_HASHES]);
        if (entry != dated(hash, minute) && entry != dated(hash, minute - 1)) continue;
        if (!add_conflict(claims, peer, key, now_us)) continue;
        offer_sample(claims, hash, key); /* the peer may have missed this node's sample */
        is_news = true;
    }
    if (is_news) publish(claims);
    return is_news;
}

void claims_set_patterns(struct claims *claims, struct slice text)
{
    const char *old = claims->patterns ? claims->patterns : "";
    if (slice_equal(text, (struct slice){old, strlen(old)})) return;
    char *copy = strndup(text.ptr, text.len);
    if (!copy) return;
    free(claims->patterns);
    claims->patterns = copy;
    for (size_t i = 0; i < CLAIMS_HASHES; i++) atomic_store(&claims->hashes[i], 0);
    claims->conflict_count = 0;
    publish(claims);
}

void claims_expire(struct claims *claims, int64_t now_us)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < claims->conflict_count; i++)
        if (now_us < claims->conflicts[i].seen_us + CLAIMS_LASTS_US)
            claims->conflicts[kept++] = claims->conflicts[i];
    if (kept == claims->conflict_count) return;
    claims->conflict_count = kept;
    publish(claims);
}

void claims_free(struct claims *claims)
{
    free(claims->patterns);
}
