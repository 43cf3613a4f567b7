/* Troubles: what an operator has to mend. Links are tried some times a second, so each sentence is logged
 * once, then once a minute as long as it goes on; INFO cluster shows those of the last seconds. A trouble is
 * known by its words: what changes from one time to the next does not belong into them. */
#include <stdarg.h>
#include <stdio.h>

#include "cluster/internal.h"

#define AGAIN_US 60000000
#define LASTS_US 10000000

static void show(struct cluster_trouble *trouble, const char *sentence)
{
    uint64_t words[TROUBLE_TEXT / 8] = {0};
    if (sentence) memcpy(words, sentence, strlen(sentence));
    trouble->is_shown = sentence != NULL;
    atomic_fetch_add(&trouble->version, 1);
    for (size_t i = 0; i < ARRAY_LEN(words); i++) atomic_store(&trouble->shown[i], words[i]);
    atomic_fetch_add(&trouble->version, 1);
}

void cluster_complain(struct cluster_thread *t, const char *format, ...)
{
    struct cluster *c = t->shared;
    char sentence[TROUBLE_TEXT];
    va_list args;
    va_start(args, format);
    vsnprintf(sentence, sizeof sentence, format, args);
    va_end(args);
    struct cluster_trouble *trouble = &c->troubles[0];
    for (int i = 0; i < CLUSTER_TROUBLES && strcmp(trouble->sentence, sentence) != 0; i++)
        if (!strcmp(c->troubles[i].sentence, sentence) || c->troubles[i].heard_us < trouble->heard_us)
            trouble = &c->troubles[i]; /* or the one that is over for the longest time */
    bool is_known = strcmp(trouble->sentence, sentence) == 0;
    trouble->heard_us = t->now_us;
    if (!is_known || !trouble->is_shown) show(trouble, sentence);
    if (is_known && t->now_us < trouble->said_us + AGAIN_US) return;
    memcpy(trouble->sentence, sentence, sizeof sentence);
    trouble->said_us = t->now_us;
    cluster_say(t, CONFIG_LOG_WARNING, "%s", sentence);
}

void trouble_step(struct cluster_thread *t)
{
    struct cluster *c = t->shared;
    uint64_t refused = atomic_load_explicit(&c->refused_changes, memory_order_relaxed);
    if (refused != t->refused_seen)
        cluster_complain(t,
                         "Changes of other nodes are refused, so this one may lack something. Do all run the "
                         "same version?");
    t->refused_seen = refused;
    for (int i = 0; i < CLUSTER_TROUBLES; i++)
        if (c->troubles[i].is_shown && t->now_us > c->troubles[i].heard_us + LASTS_US)
            show(&c->troubles[i], NULL);
}

bool cluster_trouble(const struct cluster *c, int index, char sentence[TROUBLE_TEXT])
{
    const struct cluster_trouble *trouble = &c->troubles[index];
    uint64_t words[TROUBLE_TEXT / 8];
    uint32_t version;
    do { /* of one sentence */
        version = atomic_load(&trouble->version);
        for (size_t i = 0; i < ARRAY_LEN(words); i++) words[i] = atomic_load(&trouble->shown[i]);
    } while (version & 1 || version != atomic_load(&trouble->version));
    memcpy(sentence, words, sizeof words);
    return sentence[0] != 0;
}
