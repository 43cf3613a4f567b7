/* See basis.h. */
#include "cluster/adopt/basis.h"

#include "base/crc.h"

void basis_encode(const struct basis *basis, struct buffer *out)
{
    buffer_clear(out);
    write_word(out, basis->lineage);
    write_word(out, (uint64_t)basis->floor_ms);
    write_word(out, (uint64_t)basis->written_ms);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        write_string(out, basis->parts[p].stamps);
        write_string(out, basis->parts[p].writes);
    }
    write_word(out, crc32c(0, out->begin, buffer_len(out)));
}

bool basis_decode(struct slice bytes, struct basis *basis)
{
    if (bytes.len < sizeof(uint64_t)) return false;
    struct reader reader = reader_of(bytes);
    basis->lineage = (uint32_t)read_word(&reader);
    basis->floor_ms = (int64_t)read_word(&reader);
    basis->written_ms = (int64_t)read_word(&reader);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        basis->parts[p].stamps = read_string(&reader);
        basis->parts[p].writes = read_string(&reader);
    }
    return read_word(&reader) == crc32c(0, bytes.ptr, bytes.len - sizeof(uint64_t)) && !reader.failed &&
           !reader_has_more(&reader);
}

bool basis_covers(const struct basis *basis, unsigned partition, uint64_t stamp)
{
    if (old_stamp_ms(stamp) <= basis->floor_ms) return true;
    for (struct reader reader = reader_of(basis->parts[partition].stamps); reader_has_more(&reader);) {
        const uint64_t newest = read_word(&reader);
        if (old_stamp_origin(newest) == old_stamp_origin(stamp)) return stamp <= newest;
    }
    return false;
}

bool basis_has_newer_write(const struct basis *basis, unsigned partition, struct basis_write write)
{
    for (struct reader reader = reader_of(basis->parts[partition].writes); reader_has_more(&reader);) {
        const uint64_t name = read_word(&reader);
        if (read_word(&reader) > write.stamp && name == write.name) return true;
    }
    return false;
}
