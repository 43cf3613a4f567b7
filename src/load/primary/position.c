/* See position.h. */
#include "load/primary/position.h"

#define FIXED_BYTES  (23 + NODE_ID_LEN)
#define IS_OF_VALKEY 0x80U /* beside the condition */
static_assert(FIXED_BYTES + CONFIG_HOST_MAX <= LOAD_DETAIL_MAX, "a position fits into a record");

static void put(uint8_t **at, uint64_t number, unsigned bytes)
{
    for (unsigned i = 0; i < bytes; i++) *(*at)++ = (uint8_t)(number >> 8 * i);
}

static uint64_t get(const uint8_t **at, unsigned bytes)
{
    uint64_t number = 0;
    for (unsigned i = 0; i < bytes; i++) number |= (uint64_t)(*at)[i] << 8 * i;
    *at += bytes;
    return number;
}

void follow_position_write(const struct follow_position *position, struct load_record *record)
{
    const size_t host_len = strlen(position->address.host);
    uint8_t *at = record->detail;
    CHECK(record->phase == LOAD_FOLLOWING && position->place.id[0]);
    CHECK(position->write_offset <= position->place.offset);
    put(&at, position->condition | (position->is_of_valkey ? IS_OF_VALKEY : 0), 1);
    put(&at, position->address.has_tls, 1);
    put(&at, position->address.has_password, 1);
    put(&at, position->address.port, 2);
    put(&at, position->db, 2);
    put(&at, (uint64_t)position->place.offset, 8);
    put(&at, (uint64_t)position->write_offset, 8);
    memcpy(at, position->place.id, NODE_ID_LEN);
    memcpy(at + NODE_ID_LEN, position->address.host, host_len);
    record->detail_len = (uint16_t)(FIXED_BYTES + host_len);
}

bool follow_position_read(const struct load_record *record, struct follow_position *position)
{
    const uint8_t *at = record->detail;
    if (record->detail_len < FIXED_BYTES || record->detail_len >= FIXED_BYTES + CONFIG_HOST_MAX ||
        (*at & ~IS_OF_VALKEY) >= FOLLOW_CONDITIONS)
        return false;
    *position = (struct follow_position){.is_of_valkey = *at & IS_OF_VALKEY};
    position->condition = (enum follow_condition)(get(&at, 1) & ~IS_OF_VALKEY);
    position->address.has_tls = get(&at, 1);
    position->address.has_password = get(&at, 1);
    position->address.port = (uint16_t)get(&at, 2);
    position->db = (uint16_t)get(&at, 2);
    position->place.offset = (int64_t)get(&at, 8);
    position->write_offset = (int64_t)get(&at, 8);
    memcpy(position->place.id, at, NODE_ID_LEN);
    memcpy(position->address.host, at + NODE_ID_LEN, record->detail_len - FIXED_BYTES);
    return strspn(position->place.id, "0123456789abcdef") == NODE_ID_LEN && position->write_offset >= 0 &&
           position->write_offset <= position->place.offset;
}
