/* See cache.h. */
#include "sim/apps/caching/cache.h"

#include <string.h>

#include "base/check.h"
#include "base/crc.h"
#include "sim/model/value.h"
#include "sim/workload/answer.h"

void cache_expect(struct cache *cache, struct cache_request request)
{
    CHECK(cache->count < CACHE_REQUESTS_MAX);
    cache->requests[cache->count++] = request;
}

uint64_t cache_stale_keys(const struct cache *cache, const struct cache *truth)
{
    uint64_t stale = cache->keys & ~truth->keys;
    for (int key = 0; key < CACHE_KEYS_MAX; key++)
        if (cache->digests[key] != truth->digests[key]) stale |= cache->keys & UINT64_C(1) << key;
    return stale;
}

/* ---- replies ---- */

/* NOLINTNEXTLINE(misc-no-recursion): the parser limits the depth */
static uint64_t digest(uint64_t crc, const struct value *value)
{
    const int64_t head[] = {value->kind, value->integer, (int64_t)value->count, (int64_t)value->text.len};
    crc = crc64(crc64(crc, head, sizeof head), value->text.ptr, value->text.len);
    for (size_t i = 0; i < value->count; i++) crc = digest(crc, &value->items[i]);
    return crc;
}

static bool fill(struct cache *cache, const struct cache_request *request, const struct value *reply)
{
    size_t item = (size_t)request->first_item;
    for (uint64_t left = request->fills; left; left &= left - 1) {
        const int key = __builtin_ctzll(left);
        const bool is_whole = request->first_item == CACHE_WHOLE_REPLY;
        if (!is_whole && (reply->kind != VALUE_ARRAY || item >= reply->count)) return false;
        const struct value *value = is_whole ? reply : &reply->items[item++];
        if (value_is_error(value) || cache->overtaken >> key & 1) continue;
        cache->keys |= UINT64_C(1) << key;
        cache->digests[key] = digest(0, value);
    }
    return true;
}

static bool take_reply(struct cache *cache, const struct value *reply)
{
    if (cache->answered == cache->count) return false;
    const struct cache_request *request = &cache->requests[cache->answered++];
    for (size_t i = 0; i < reply->count; i++)
        if (reply->items[i].kind == VALUE_PUSH) return false;
    if (!value_is_error(reply) && !fill(cache, request, reply)) return false;
    cache->keys &= ~request->drops;
    cache->has_failed_setup |= request->is_setup && value_is_error(reply);
    if (cache->answered < cache->count) return true;
    cache->count = cache->answered = 0;
    cache->overtaken = 0;
    return true;
}

/* ---- invalidations ---- */

static bool invalidate(struct cache *cache, const struct value *names, bool is_target)
{
    const bool is_flush = names->kind == VALUE_NULL || names->kind == VALUE_NULL_BULK;
    uint64_t keys = is_flush ? UINT64_MAX : 0;
    for (size_t i = 0; i < names->count; i++) {
        const struct slice name = names->items[i].text;
        const char *mark = name.len ? memmem(name.ptr, name.len, "}cached", 7) : NULL;
        if (mark)
            keys |= UINT64_C(1) << answer_number(
                                       (struct slice){mark + 7, name.len - (size_t)(mark + 7 - name.ptr)}) %
                                       CACHE_KEYS_MAX;
    }
    cache->keys &= ~keys;
    if (is_target && cache->count) cache->overtaken |= keys;
    return is_flush || names->count;
}

static bool begins_with(const struct value *message, size_t count, const char *word)
{
    return message->count == count && slice_equal(message->items[0].text, (struct slice){word, strlen(word)});
}

static bool take_message(struct cache *cache, const struct value *message, bool is_target)
{
    if (is_target) {
        if (message->kind == VALUE_INTEGER) cache->target_id = message->integer;
        cache->is_subscribed |= begins_with(message, 3, "subscribe");
        cache->has_failed_setup |= value_is_error(message);
        return !begins_with(message, 3, "message") || invalidate(cache, &message->items[2], true);
    }
    if (message->kind != VALUE_PUSH) return take_reply(cache, message);
    if (begins_with(message, 2, "invalidate")) return invalidate(cache, &message->items[1], false);
    cache->has_failed_setup = true;
    return begins_with(message, 2, "tracking-redir-broken");
}

bool cache_hear(struct cache *cache, struct slice message, bool is_target)
{
    struct value_arena arena = {0};
    const bool is_valid = take_message(cache, value_parse(&arena, message.ptr, message.len).value, is_target);
    value_arena_free(&arena);
    return is_valid;
}
