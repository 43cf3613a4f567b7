/* See message.h. */
#include "cluster/link/message.h"

#include "base/crc.h"

static_assert(LINK_MOVE == 58 && LINK_BACKUP == 78,
              "released kinds keep their numbers: add new ones at the end");

static uint32_t sum_head(const struct message_head *head)
{
    return crc32c(0, head, offsetof(struct message_head, head_sum));
}

struct message_head link_message_head_of_parts(enum link_message kind, const struct slice *parts,
                                               size_t count)
{
    struct message_head head = {.kind = (uint8_t)kind};
    for (const struct slice *part = parts; part < parts + count; part++) {
        CHECK(part->len <= UINT32_MAX - head.len);
        head.len += (uint32_t)part->len;
        head.body_sum = crc32c(head.body_sum, part->ptr, part->len);
    }
    head.head_sum = sum_head(&head);
    return head;
}

struct message_head link_message_head(enum link_message kind, struct slice body)
{
    return link_message_head_of_parts(kind, &body, 1);
}

struct message_head link_piece_head(enum link_message kind, uint32_t len)
{
    struct message_head head = {.len = len, .kind = (uint8_t)kind};
    head.head_sum = sum_head(&head);
    return head;
}

bool link_message_head_is_sound(const struct message_head *head)
{
    return head->head_sum == sum_head(head);
}

void link_message_seal(uint8_t *message, size_t len, enum link_message kind)
{
    struct message_head head;
    head = link_message_head(kind, (struct slice){(const char *)message + sizeof head, len - sizeof head});
    memcpy(message, &head, sizeof head);
}

void link_message_set_kind(uint8_t *message, enum link_message kind)
{
    struct message_head head;
    memcpy(&head, message, sizeof head);
    head.kind = (uint8_t)kind;
    head.head_sum = sum_head(&head);
    memcpy(message, &head, sizeof head);
}

size_t link_message_begin(struct buffer *out, enum link_message kind)
{
    const struct message_head head = {.kind = (uint8_t)kind};
    size_t begun = buffer_len(out);
    buffer_append(out, &head, sizeof head);
    return begun;
}

void link_message_end(struct buffer *out, size_t begun)
{
    out->failed |= buffer_len(out) - begun > UINT32_MAX;
    if (out->failed) return;
    uint8_t *message = (uint8_t *)out->begin + begun;
    link_message_seal(message, buffer_len(out) - begun, message[offsetof(struct message_head, kind)]);
}

uint16_t read_alias(struct reader *reader)
{
    uint16_t alias = 0;
    struct slice bytes = read_bytes(reader, sizeof alias);
    if (bytes.len) memcpy(&alias, bytes.ptr, sizeof alias);
    return alias;
}

uint16_t localize_alias(struct reader *reader, struct stream_names *names)
{
    const uint16_t theirs = read_alias(reader);
    reader_require(reader, theirs < names->count && names->of[theirs].origin);
    if (reader->failed) return 0;
    struct stream_name *name = &names->of[theirs];
    if (UNLIKELY(!name->alias)) name->alias = origins_meet(names->origins, name->origin);
    reader_require(reader, name->alias);
    memcpy((uint8_t *)reader->at - sizeof name->alias, &name->alias, sizeof name->alias);
    return name->alias;
}
