/* Causal order between home keys and ordinary keys (cluster/causal/causal.h).
 *
 * Requests and replies take another way than frames, and could overtake them. So a causal node sends its
 * session token ahead of each batch, and a causal receiver holds that node's batches until it has all that
 * the token names (batch.c):
 *
 *     writer's node ── token, request ──▶ home ── token, reply ──▶ reader's node
 *
 * The home thus has the causes of a write before it runs it, and the reader's node has them before its client
 * sees the value. Entries of the home log name no causes, so a new home first waits for what its peers have.
 *
 * Tests: test/blackbox/home/home_causal_test.py. */
#include "cluster/forward/internal.h"

bool causes_apply(const struct forward_shard *own)
{
    return UNLIKELY(own->cluster->is_causal) && own->home_keys && !home_has_everything(own->home_keys) &&
           !own->map->is_partial;
}

bool causes_write(const struct forward_shard *own, unsigned node, struct buffer *out)
{
    struct token token;
    char text[TOKEN_TEXT_MAX];
    if (!forward_can_ask(own, node)) return false;
    peers_list_causes(own->cluster, &token);
    if (!token.count) return false;
    write_varint(out, 0);
    write_byte(out, RECORD_CAUSES);
    write_string(out, (struct slice){text, token_write(&token, atomic_load(&own->cluster->id), text)});
    return true;
}

/* A token that cannot be read is from before two clusters merged, and its positions mean nothing here. */
bool causes_are_missing(const struct forward_shard *own, struct reader records)
{
    struct token token;
    if (!causes_apply(own) || read_varint(&records) != 0 || read_byte(&records) != RECORD_CAUSES)
        return false;
    if (!token_read(&token, atomic_load(&own->cluster->id), read_string(&records))) return false;
    if (!peers_awaits_token(own->cluster, &token)) return false;
    /* The cluster thread wakes the shard when a position rises. It also polls, for one that has just
     * risen. */
    atomic_fetch_or(&own->cluster->position_waiters, UINT64_C(1) << own->lane);
    return true;
}

void causes_follow_home(struct forward_shard *own)
{
    const bool inherits = own->home == own->self && causes_apply(own);
    own->inheritance = inherits ? syncs_begin(own) : (struct forward_round){0};
}

/* A peer whose answer is held is not slow: it has something that this node lacks. */
void causes_inherit(struct forward_shard *own)
{
    if (LIKELY(!own->inheritance.number) || !syncs_is_over(own, own->inheritance, own->held ? UINT64_MAX : 0))
        return;
    own->inheritance.number = 0;
    forward_retry_in(own, 0);
}
