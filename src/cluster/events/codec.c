/* The form of a keyspace event in queues and on links. See events.h. */
#include "cluster/events/events.h"

void events_write(struct buffer *out, const struct keyspace_event *event)
{
    write_varint(out, event->class);
    write_byte(out, event->db);
    write_string(out, event->name);
    write_string(out, event->key);
}

struct keyspace_event events_read(struct reader *reader)
{
    struct keyspace_event event;
    const uint64_t class = read_varint(reader);
    reader_require(reader, class && class <= UINT32_MAX);
    event.class = (uint32_t)class;
    event.db = read_byte(reader);
    event.name = read_string(reader);
    event.key = read_string(reader);
    return event;
}
