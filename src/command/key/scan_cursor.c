/* See scan_cursor.h. */
#include "command/key/scan_cursor.h"

#include <stdio.h>

#include "base/mutant.h"

#define TAG_NODES 8 /* so many consecutive node IDs never share a tag; its other bits tell restarts apart */

static uint64_t low_bits(uint64_t number, unsigned bits)
{
    return number & ((UINT64_C(1) << bits) - 1);
}

static uint32_t highest_bit(uint32_t counter)
{
    return UINT32_C(1) << (31 - __builtin_clz(counter));
}

static uint64_t own_tag(const struct command_context *ctx)
{
    uint64_t seed = ctx->env->hash_seed;
    return prng_mix(&seed) * TAG_NODES + (uint64_t)ctx->config->cluster_node_id % TAG_NODES;
}

bool scan_cursor_read(struct scan_cursor *cursor, const struct command_context *ctx,
                      struct scan_format format, uint64_t number, uint64_t size)
{
    const uint64_t position = number >> (format.tag_bits + format.counter_bits);
    const uint64_t tag = low_bits(number >> format.counter_bits, format.tag_bits);
    const uint32_t counter = (uint32_t)low_bits(number, format.counter_bits) ?: 1;
    *cursor = (struct scan_cursor){
        .format = format, .hash_seed = ctx->env->hash_seed, .tag = own_tag(ctx), .counter = 1};
    if (!position || position >> format.position_bits) return true;

    cursor->at = position << (64 - format.position_bits);
    cursor->counter = highest_bit(counter);
    if (tag == low_bits(cursor->tag, format.tag_bits)) return true;
    if (MUTANT(scan_trusts_foreign_cursor)) return true;

    cursor->counter = counter + 1;
    if (MUTANT(scan_restarts_for_ever)) cursor->counter = 1;
    cursor->is_foreign = cursor->counter != highest_bit(cursor->counter);
    if (cursor->is_foreign) {
        cursor->tag = tag;
        return true;
    }

    cursor->at = 0;
    if (!(cursor->counter >> format.counter_bits)) return true;
    cursor->counter = highest_bit(counter);
    cursor->is_whole = size <= SCAN_WHOLE_MAX;
    if (!cursor->is_whole)
        reply_error(ctx->reply, "ERR invalid cursor: the scan has changed its node too often. Start again "
                                "from 0, on one connection");
    return cursor->is_whole;
}

bool scan_cursor_continues(struct scan_cursor *cursor, bool has_enough)
{
    DCHECK(!cursor->is_foreign);
    if (has_enough && !cursor->end && !cursor->is_whole) {
        const uint64_t cut = UINT64_MAX >> cursor->format.position_bits;
        cursor->end = (cursor->at + cut) & ~cut; /* 0 again if only the table's end is left */
    }
    if (cursor->at && (!cursor->end || cursor->at < cursor->end)) return true;
    cursor->at = cursor->end;
    cursor->is_whole = false;
    return false;
}

uint64_t scan_cursor_number(const struct scan_cursor *cursor)
{
    const struct scan_format format = cursor->format;
    if (!cursor->at) return 0;
    DCHECK(!(cursor->at << format.position_bits)); /* C3 */
    DCHECK(cursor->counter && !(cursor->counter >> format.counter_bits));
    const uint64_t position = cursor->at >> (64 - format.position_bits);
    return (position << format.tag_bits | low_bits(cursor->tag, format.tag_bits)) << format.counter_bits |
           cursor->counter;
}

void scan_reply_prepend(struct reply *reply, size_t start, uint64_t number, uint64_t count)
{
    char digits[NUMBER_I64_MAX + 1], head[64];
    DCHECK(!(number >> SCAN_CURSOR_BITS));
    const int digits_len = (int)number_format_u64(digits, number);
    const size_t head_len = (size_t)snprintf(head, sizeof head, "*2\r\n$%d\r\n%.*s\r\n*%llu\r\n", digits_len,
                                             digits_len, digits, (unsigned long long)count);
    const size_t strings_len = reply_len(reply) - start;
    reply_raw(reply, head, head_len); /* makes room */
    if (reply->failed) return;
    memmove(reply->begin + start + head_len, reply->begin + start, strings_len);
    memcpy(reply->begin + start, head, head_len);
}
