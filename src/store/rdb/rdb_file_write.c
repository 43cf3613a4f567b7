/* Writing snapshots (contract and layout in rdb_file.h). */
#include "store/rdb/rdb_file.h"

#include "base/crc.h"

#include <stdio.h>

void rdb_file_write_begin(struct rdb_file_writer *writer, uint16_t version, bool compress)
{
    char header[16];
    *writer = (struct rdb_file_writer){.db = UINT64_MAX};
    rdb_writer_init(&writer->out, compress);
    writer->out.version = version;
    snprintf(header, sizeof header, version == RDB_FILE_VERSION_VALKEY ? "VALKEY%03u" : "REDIS%04u", version);
    rdb_write_bytes(&writer->out, header, 9);
}

void rdb_file_write_note(struct rdb_file_writer *writer, struct slice name, struct slice value)
{
    rdb_write_byte(&writer->out, RDB_FILE_NOTE);
    rdb_write_string(&writer->out, name.ptr, name.len);
    rdb_write_string(&writer->out, value.ptr, value.len);
}

static void select_database(struct rdb_file_writer *writer, uint64_t db)
{
    if (db == writer->db) return;
    rdb_write_byte(&writer->out, RDB_FILE_DATABASE);
    rdb_write_len(&writer->out, db);
    writer->db = db;
}

void rdb_file_write_sizes(struct rdb_file_writer *writer, uint64_t db, uint64_t keys, uint64_t expires)
{
    select_database(writer, db);
    rdb_write_byte(&writer->out, RDB_FILE_SIZES);
    rdb_write_len(&writer->out, keys);
    rdb_write_len(&writer->out, expires);
}

void rdb_file_write_head(struct rdb_file_writer *writer, uint64_t db, int64_t deadline_ms)
{
    select_database(writer, db);
    if (deadline_ms == RDB_NO_DEADLINE) return;
    rdb_write_byte(&writer->out, RDB_FILE_DEADLINE_MS);
    rdb_write_u64(&writer->out, (uint64_t)deadline_ms);
}

void rdb_file_write_end(struct rdb_file_writer *writer)
{
    rdb_write_byte(&writer->out, RDB_FILE_END);
    rdb_write_u64(&writer->out, crc64(writer->sum, writer->out.begin, rdb_writer_len(&writer->out)));
}

struct slice rdb_file_hand_out(struct rdb_file_writer *writer)
{
    struct slice bytes = {writer->out.begin, rdb_writer_len(&writer->out)};
    writer->sum = crc64(writer->sum, bytes.ptr, bytes.len);
    return bytes;
}
