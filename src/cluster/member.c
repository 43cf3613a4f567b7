/* The table of members: see member.h. An entry: replica u16 | port u16 | client port u16 | round u32 |
 * state u8 | [birth u64] | host, NUL */
#include "cluster/member.h"

#include <stdio.h>
#include <string.h>

uint16_t member_next(const struct members *members, uint16_t replica)
{
    for (; replica < members->end; replica++)
        if (member_lives(members, replica)) return replica;
    return 0;
}

uint16_t member_last_life(const struct members *members, unsigned node)
{
    uint16_t first = (uint16_t)(node * MEMBER_LIVES), last = first;
    for (uint16_t r = first; r < first + MEMBER_LIVES; r++) {
        const struct member *member = &members->of[r], *newest = &members->of[last];
        if (member->state && member->round >= newest->round) last = r;
    }
    return members->of[last].state == MEMBER_NONE ? 0 : last;
}

static uint16_t first_that_is(const struct members *members, enum member_state state)
{
    for (uint16_t r = 0; r < members->end; r++)
        if (members->of[r].state == state) return r;
    return 0;
}
bool member_any_serves(const struct members *members)
{
    return first_that_is(members, MEMBER_SERVES) != 0;
}
uint16_t member_first_lost(const struct members *members)
{
    return first_that_is(members, MEMBER_LOST);
}
uint64_t member_nodes(const struct members *members)
{
    uint64_t nodes = 0;
    for (uint16_t r = 0; r < members->end; r++)
        if (members->of[r].state && members->of[r].state != MEMBER_GONE)
            nodes |= UINT64_C(1) << member_node(r);
    return nodes;
}
bool member_any_but(const struct members *members, unsigned node)
{
    for (uint16_t r = 0; r < members->end; r++)
        if (members->of[r].port && member_node(r) != node) return true;
    return false;
}

/* What two entries of one replica make together. */
static struct member join(const struct member *known, const struct member *told)
{
    if (!known->state || known->round != told->round) return known->round > told->round ? *known : *told;
    bool are_two = known->birth && told->birth && known->birth != told->birth;
    bool takes_told = are_two ? told->birth < known->birth : told->state > known->state;
    struct member both = takes_told ? *told : *known;
    const struct member *other = takes_told ? known : told;
    if (other->state > both.state) both.state = other->state;
    if (are_two && both.state < MEMBER_LOST) both.state = MEMBER_LOST;
    if (!both.birth) both.birth = other->birth;
    if (!both.host[0]) memcpy(both.host, other->host, MEMBER_HOST_MAX); /* a node may not know its own */
    return both;
}

static bool is_same(const struct member *a, const struct member *b)
{
    return a->round == b->round && a->state == b->state && a->birth == b->birth;
}

static void set(struct members *members, uint16_t replica, const struct member *member)
{
    members->of[replica] = *member;
    members->changes++;
    if (replica >= members->end) members->end = replica + 1;
}

bool member_advance(struct members *members, uint16_t replica, enum member_state state)
{
    struct member *member = &members->of[replica];
    if (member->state >= state) return false;
    member->state = (uint8_t)state;
    members->changes++;
    return true;
}

void member_miss(struct members *members, uint16_t replica)
{
    for (uint16_t r = replica / MEMBER_LIVES * MEMBER_LIVES; r <= replica; r++)
        if (!members->of[r].state) set(members, r, &(struct member){.state = MEMBER_LOST});
}

void member_serve(struct members *members, uint16_t replica)
{
    unsigned first = replica / MEMBER_LIVES * MEMBER_LIVES;
    member_advance(members, replica, MEMBER_SERVES);
    for (unsigned r = first; r < first + MEMBER_LIVES; r++)
        if (members->of[r].state == MEMBER_LOST) member_advance(members, (uint16_t)r, MEMBER_GONE);
}

uint16_t member_begin_life(struct members *members, unsigned node, const struct member *born)
{
    uint16_t first = (uint16_t)(node * MEMBER_LIVES), last = member_last_life(members, node);
    for (uint16_t r = first; r < first + MEMBER_LIVES; r++)
        if (members->of[r].state) member_advance(members, r, MEMBER_LOST);
    uint16_t next = last ? last + 1 : first;
    if (next == first + MEMBER_LIVES) next = first;
    const struct member *before = &members->of[next];
    struct member member = *born;
    member.round = before->round + (before->state != MEMBER_NONE);
    member.state = MEMBER_JOINS;
    set(members, next, &member);
    return next;
}

void members_write(const struct members *members, bool with_births, struct reply *out)
{
    for (uint16_t r = 0; r < members->end; r++) {
        const struct member *member = &members->of[r];
        if (!member->state) continue;
        reply_raw(out, &r, sizeof r);
        reply_raw(out, &member->port, sizeof member->port);
        reply_raw(out, &member->client_port, sizeof member->client_port);
        reply_raw(out, &member->round, sizeof member->round);
        reply_raw(out, &member->state, sizeof member->state);
        if (with_births) reply_raw(out, &member->birth, sizeof member->birth);
        reply_raw(out, member->host, strlen(member->host) + 1);
    }
}

/* The next entry, or false. */
static bool read_entry(const uint8_t **at, const uint8_t *end, bool with_births, uint16_t *replica,
                       struct member *member)
{
    *member = (struct member){0};
    const size_t fixed = with_births ? 19 : 11;
    if ((size_t)(end - *at) <= fixed) return false;
    memcpy(replica, *at, 2);
    memcpy(&member->port, *at + 2, 2);
    memcpy(&member->client_port, *at + 4, 2);
    memcpy(&member->round, *at + 6, 4);
    member->state = (*at)[10];
    if (with_births) memcpy(&member->birth, *at + 11, 8);
    *at += fixed;
    const uint8_t *nul = memchr(*at, 0, (size_t)(end - *at));
    if (!nul || nul - *at >= MEMBER_HOST_MAX || *replica < MEMBER_LIVES || *replica >= MEMBER_REPLICAS ||
        member->state == MEMBER_NONE || member->state > MEMBER_GONE)
        return false;
    memcpy(member->host, *at, (size_t)(nul - *at));
    *at = nul + 1;
    return true;
}

bool members_merge(struct members *members, bool with_births, const uint8_t *table, size_t len)
{
    uint16_t replica;
    struct member member;
    const uint8_t *end = table + len;
    for (const uint8_t *at = table; at < end;)
        if (!read_entry(&at, end, with_births, &replica, &member)) return false;
    for (const uint8_t *at = table; at < end;) {
        read_entry(&at, end, with_births, &replica, &member);
        member = join(&members->of[replica], &member);
        if (!is_same(&member, &members->of[replica])) set(members, replica, &member);
    }
    return true;
}
