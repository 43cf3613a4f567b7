/* See history.h. */
#include "cluster/settings/history.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/sha256.h"

#define NAME_LEN  (1 + SHA256_HEX_LEN)
#define DIGEST_AT 3

static const char digits[] = "0123456789abcdef";

static void name_fact(unsigned fact, struct slice text, char name[NAME_LEN + 1])
{
    CHECK(fact < FACT_KINDS);
    sha256_hex(text.ptr, text.len, name + 1);
    name[0] = '#';
    name[1] = digits[fact / 16];
    name[2] = digits[fact % 16];
}

/* FACT_KINDS: it is a later version's. */
static unsigned kind_of(struct slice name)
{
    if (name.len != NAME_LEN) return FACT_KINDS;
    const unsigned long kind = strtoul((const char[]){name.ptr[1], name.ptr[2], '\0'}, NULL, 16);
    return kind < FACT_KINDS ? (unsigned)kind : FACT_KINDS;
}

void history_find(const struct setting *history, struct slice text, uint64_t times_ms[FACT_KINDS])
{
    char name[NAME_LEN + 1];
    name_fact(FACT_ENDED, text, name);
    memset(times_ms, 0, FACT_KINDS * sizeof times_ms[0]);
    for (struct credential_walk walk = setting_walk(history, NULL); setting_walk_on(&walk);) {
        const unsigned kind = kind_of(walk.name);
        if (kind < FACT_KINDS &&
            memcmp(walk.name.ptr + DIGEST_AT, name + DIGEST_AT, NAME_LEN - DIGEST_AT) == 0)
            times_ms[kind] = walk.counts[0];
    }
}

uint64_t history_newest_ms(const struct setting *history, enum history_fact first, enum history_fact end)
{
    uint64_t newest_ms = 0;
    for (struct credential_walk walk = setting_walk(history, NULL); setting_walk_on(&walk);)
        if (walk.counts[0] > newest_ms && kind_of(walk.name) >= first && kind_of(walk.name) < end)
            newest_ms = walk.counts[0];
    return newest_ms;
}

bool history_gains_before(const struct setting *own, const struct setting *joined, uint64_t at_ms)
{
    for (struct credential_walk walk = setting_walk(own, joined); setting_walk_on(&walk);)
        if (walk.counts[1] > walk.counts[0] && walk.counts[1] < at_ms) return true;
    return false;
}

/* ---- joining ---- */

static uint64_t time_of(const struct credential_walk *walk)
{
    return walk->counts[walk->counts[1] > walk->counts[0]];
}

/* Returns the oldest time that the join keeps, and in `ties` how many facts of exactly that time. */
static uint64_t find_oldest_kept(const struct setting *a, const struct setting *b, unsigned *ties)
{
    uint64_t newest_ms[HISTORY_FACTS_MAX] = {0}; /* ascending */
    for (struct credential_walk walk = setting_walk(a, b); setting_walk_on(&walk);) {
        const uint64_t at_ms = time_of(&walk);
        size_t i = 0;
        if (at_ms <= newest_ms[0]) continue;
        for (; i + 1 < HISTORY_FACTS_MAX && newest_ms[i + 1] < at_ms; i++) newest_ms[i] = newest_ms[i + 1];
        newest_ms[i] = at_ms;
    }
    for (*ties = 0; *ties < HISTORY_FACTS_MAX && newest_ms[*ties] == newest_ms[0];) ++*ties;
    return newest_ms[0];
}

void history_join(const struct setting *a, const struct setting *b, struct buffer *out)
{
    unsigned ties = 0;
    const uint64_t oldest_ms = find_oldest_kept(a, b, &ties);
    setting_write_head(out, 1, 0, SLICE(""));
    for (struct credential_walk walk = setting_walk(a, b); setting_walk_on(&walk);) {
        const uint64_t at_ms = time_of(&walk);
        if (at_ms < oldest_ms || (at_ms == oldest_ms && !ties)) continue;
        ties -= at_ms == oldest_ms;
        setting_write_credential(out, walk.name, at_ms);
    }
}

/* ---- noting ---- */

void history_note(struct buffer *history, unsigned fact, struct slice text, uint64_t at_ms)
{
    char name[NAME_LEN + 1];
    struct buffer one = {0};
    struct buffer joined = {0};
    struct setting old;
    CHECK(at_ms > 0);
    if (history->failed) return;
    const bool is_read = setting_read(buffer_contents(history), &old);
    CHECK(is_read);
    name_fact(fact, text, name);
    setting_write_credential(&one, (struct slice){name, NAME_LEN}, at_ms);
    if (!one.failed) history_join(&old, &(struct setting){.credentials = buffer_contents(&one)}, &joined);
    joined.failed |= one.failed;
    buffer_free(&one);
    buffer_free(history);
    *history = joined;
}

static bool is_proposed_after(const struct buffer *history, struct slice text, uint64_t at_ms)
{
    uint64_t times_ms[FACT_KINDS];
    struct setting facts;
    if (history->failed || !setting_read(buffer_contents(history), &facts)) return false;
    history_find(&facts, text, times_ms);
    for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++)
        if (times_ms[fact] > at_ms) return true;
    return false;
}

void history_note_change(struct buffer *history, const struct setting *before, const struct setting *after,
                         unsigned begun, uint64_t at_ms)
{
    const bool keeps_value =
        setting_exists(before) && setting_exists(after) && slice_equal(before->value, after->value);
    /* An edit that becomes final may displace a later one that is not final yet, but cannot have ended it. */
    if (setting_exists(before) && !keeps_value && !is_proposed_after(history, before->value, at_ms))
        history_note(history, FACT_ENDED, before->value, at_ms);
    if (setting_exists(after) && !keeps_value) history_note(history, begun, after->value, at_ms);
    for (struct credential_walk walk = setting_walk(before, after); setting_walk_on(&walk);) {
        const bool is_valid = setting_count_is_live(walk.counts[1]);
        if (is_valid != setting_count_is_live(walk.counts[0]))
            history_note(history, is_valid ? begun : FACT_ENDED, walk.name, at_ms);
    }
    if (setting_exists(before) != setting_exists(after))
        history_note(history, setting_exists(after) ? begun : FACT_ENDED, HISTORY_EXISTENCE, at_ms);
}
