/* How far a load has followed its primary: the detail of its records from LOAD_FOLLOWING on.
 *
 *     condition u8 | has TLS u8 | has password u8 | port u16 | database u16 | offset u64 | write offset u64 |
 *     replication ID, 40 bytes | host
 *
 * Pure. Tests: test/blackbox/load/primary_test.py. */
#ifndef WEFT_LOAD_PRIMARY_POSITION_H
#define WEFT_LOAD_PRIMARY_POSITION_H

#include "record/load_record.h"
#include "replication/replica/primary_link.h"

enum follow_condition {
    FOLLOW_LIVE,
    FOLLOW_HALTED, /* only an operator resumes it */
    FOLLOW_TORN,   /* a part of the transaction after `place` has run, so nobody can */
    FOLLOW_CONDITIONS
};

struct follow_address {
    char host[CONFIG_HOST_MAX];
    uint16_t port;
    bool has_tls, has_password;
};

struct follow_position {
    enum follow_condition condition;
    struct follow_address address;
    struct replica_place place;
    int64_t write_offset; /* the stream has no write between this and `place` */
    uint16_t db;          /* that the stream has selected */
    bool is_of_valkey;
};

void follow_position_write(const struct follow_position *position, struct load_record *record);
/* False: the record has none. */
bool follow_position_read(const struct load_record *record, struct follow_position *position);

#endif
