/* The mutators of JSON documents, and their change records.
 *
 *     RECORD_JSON_SET      location, text          an absent key takes it at the root
 *     RECORD_JSON_INSERT   location, text, name
 *     RECORD_JSON_REMOVE   location, count, name   the name of a single member, or else empty
 *     RECORD_JSON_APPEND   location, text
 *
 * A location is a varint for each index. A record is emitted after the change.
 * Threading: whoever holds the partition. Tests: test/unit/json/. */
#ifndef WEFT_JSON_MUTATE_H
#define WEFT_JSON_MUTATE_H

#include "base/varint.h"
#include "json/document/edit.h"
#include "store/partition.h"

/* Before several edits of one partition, of which all or none must happen: `bytes` is the sum of their
 * json_edit_cost(). It holds until mutate_release(). VALUE_OK or VALUE_NO_MEMORY. */
int json_mutate_reserve(struct entry *entry, uint64_t bytes);

/* The entry is a document, or absent for a JSON_SET of the root. Its TTL stays. VALUE_NO_MEMORY: nothing has
 * changed. */
int json_mutate(struct entry *entry, const struct json_edit *edit);

/* For the merge: the two halves of json_mutate(). The first is for the root. */
int json_replace_document(struct entry *entry, struct slice text);
void json_emit(struct entry *entry, const struct json_edit *edit);

/* A record with only its op and arguments, which point into this struct and to the edit's texts. */
struct json_record {
    struct record record;
    int64_t count;
    uint8_t location[JSON_DEPTH_MAX * VARINT_MAX];
};
void json_record_of_edit(const struct json_edit *edit, struct json_record *made);
/* False: the record is malformed. The edit points into it and into `indexes`. */
bool json_edit_of_record(const struct record *record, uint32_t indexes[JSON_DEPTH_MAX],
                         struct json_edit *edit);

#endif
