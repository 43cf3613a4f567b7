/* See position.h. Digits come in words of four bytes. */
#include "crdt/lattice/position.h"

#include "base/hash.h"

#define HEAD_PREFIX 0x40
#define TAIL_PREFIX 0xc0
#define TIME_BYTES  7U
#define WORD_BYTES  4U
#define WORD_END    (UINT64_C(1) << 32)
#define STEP_MAX    (UINT64_C(1) << 16)

struct sort_key {
    size_t len;
    uint8_t bytes[POSITION_DIGITS_MAX + TIME_BYTES + sizeof(uint64_t)];
};

static void put_big_endian(uint8_t *at, uint64_t value, size_t bytes)
{
    for (size_t i = bytes; i-- > 0; value >>= 8) at[i] = (uint8_t)value;
}

static void expand(const struct origins *origins, struct slice name, struct sort_key *key)
{
    uint64_t dot = position_dot(name);
    uint64_t inversion = name.ptr[0] == POSITION_HEAD ? UINT64_MAX : 0;
    if (name.ptr[0] == POSITION_BETWEEN) {
        key->len = name.len - POSITION_MIN;
        memcpy(key->bytes, name.ptr + POSITION_MIN, key->len);
    } else {
        key->len = 1;
        key->bytes[0] = name.ptr[0] == POSITION_HEAD ? HEAD_PREFIX : TAIL_PREFIX;
    }
    put_big_endian(key->bytes + key->len, dot_time(dot) ^ inversion, TIME_BYTES);
    put_big_endian(key->bytes + key->len + TIME_BYTES, dot_origin(origins, dot) ^ inversion, sizeof dot);
    key->len += TIME_BYTES + sizeof dot;
}

void position_at_end(struct position *position, enum position_form form, uint64_t dot)
{
    position->len = POSITION_MIN;
    position->bytes[0] = (uint8_t)form;
    memcpy(position->bytes + 1, &dot, sizeof dot);
}

int position_compare(const struct origins *origins, struct slice name, struct slice other)
{
    if (name.ptr[0] != POSITION_BETWEEN && other.ptr[0] != POSITION_BETWEEN) {
        if (name.ptr[0] != other.ptr[0]) return name.ptr[0] - other.ptr[0];
        if (position_dot(name) == position_dot(other)) return 0;
        bool is_older = dot_is_before(origins, position_dot(name), position_dot(other));
        return is_older == (name.ptr[0] == POSITION_TAIL) ? -1 : 1;
    }
    struct sort_key first;
    struct sort_key second;
    expand(origins, name, &first);
    expand(origins, other, &second);
    int order = memcmp(first.bytes, second.bytes, first.len < second.len ? first.len : second.len);
    return order ? order : (int)first.len - (int)second.len;
}

static uint64_t word_at(const struct sort_key *key, size_t at)
{
    uint64_t word = 0;
    for (size_t i = at; i < at + WORD_BYTES; i++) word = word << 8 | (i < key->len ? key->bytes[i] : 0);
    return word;
}

/* The new digits stay close to the newer neighbour, since the next insertion tends to come on their other
 * side: a run of 65,000 insertions in either direction then takes one word. */
bool position_between(struct position *position, const struct origins *origins, struct slice before,
                      struct slice after, uint64_t dot)
{
    struct sort_key low;
    struct sort_key high;
    bool is_ascending = dot_is_before(origins, position_dot(after), position_dot(before));
    bool is_bounded = true;
    expand(origins, before, &low);
    expand(origins, after, &high);
    position_at_end(position, POSITION_BETWEEN, dot);
    for (size_t at = 0; at < POSITION_DIGITS_MAX; at += WORD_BYTES) {
        uint64_t least = word_at(&low, at);
        uint64_t most = is_bounded ? word_at(&high, at) : WORD_END;
        CHECK(least <= most);
        uint64_t step = (most - least) / 2 < STEP_MAX ? (most - least) / 2 : STEP_MAX;
        uint64_t word = is_ascending || step == 0 ? least + step : most - step;
        put_big_endian(position->bytes + position->len, word, WORD_BYTES);
        position->len += WORD_BYTES;
        if (step > 0) return true;
        is_bounded &= least == most;
    }
    return false;
}

uint64_t position_digest(const struct origins *origins, struct slice name)
{
    struct sort_key key;
    expand(origins, name, &key);
    return hash_bytes(key.bytes, key.len, 0);
}

void position_check(struct reader *reader, struct slice name)
{
    struct reader within = reader_within(reader, name);
    uint8_t form = read_byte(&within);
    read_dot(&within);
    struct slice digits = read_rest(&within);
    bool has_digits = digits.len > 0 && digits.len <= POSITION_DIGITS_MAX && digits.len % WORD_BYTES == 0;
    reader_require(reader, !within.failed && (form == POSITION_BETWEEN ? has_digits : digits.len == 0));
    reader_require(reader, form <= POSITION_BETWEEN);
}
