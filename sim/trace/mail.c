/* See mail.h. A ring's indexes count all messages since it was made, when the node began; so the
 * trace's own counts, which begin with the node, tell what is new. Slots that were published in this turn
 * still hold their message: nobody else has run. */
#include "sim/trace/mail.h"
#include "shard/inspect.h"

void trace_mail(struct trace *trace, int64_t now_us, int index, const struct node *node, int shard)
{
    for (int other = 0; other < SHARDS_MAX; other++) {
        uint32_t sent, taken;
        struct ring *in = node->rings[other][shard], *out = node->rings[shard][other];
        if (in) {
            uint32_t head = atomic_load_explicit(&in->head, memory_order_relaxed);
            trace_mail_counts(trace, index, other, shard, &sent, &taken);
            while (taken++ != head) trace_taken(trace, now_us, index, other, shard);
        }
        if (out) {
            uint32_t tail = atomic_load_explicit(&out->tail, memory_order_relaxed);
            trace_mail_counts(trace, index, shard, other, &sent, &taken);
            for (; sent != tail; sent++)
                trace_sent(trace, now_us, index, shard, other, shard_inspect_message_name(out->slots[sent & (out->capacity - 1)].kind));
        }
    }
}
