/* The encoding and order of rows, and searches among them. See rows.h. */
#include "json/document/rows.h"

#include "base/hash.h"
#include "base/mark.h"
#include "base/mutant.h"

enum { FLAG_ROLE = 7, FLAG_DOT = 8, FLAG_INNER = 16, FLAG_PART = 32 };
#define PLACE_SHIFT 6
#define PLACE_LONG  3U    /* its length follows */
#define LENGTH_HOME 0x80U /* in that length: a home follows the place */

#define FIRST_GROUPS 2U
#define FIRST_ROWS   6U

/* ---- places ---- */

static int compare_numbers(uint64_t number, uint64_t other)
{
    return (number > other) - (number < other);
}

uint64_t json_place_ordinal(struct slice place)
{
    uint64_t ordinal = 0;
    for (size_t i = place.len; i-- > 0;) ordinal = ordinal << 8 | (uint8_t)place.ptr[i];
    return ordinal;
}

struct slice json_place_of_ordinal(uint64_t ordinal, struct position *room)
{
    for (room->len = 0; ordinal || room->len == 0; ordinal >>= 8) room->bytes[room->len++] = (uint8_t)ordinal;
    return position_name(room);
}

struct slice json_place_copy(struct slice place, struct position *room)
{
    room->len = (uint8_t)place.len;
    if (place.len) memcpy(room->bytes, place.ptr, place.len);
    return position_name(room);
}

/* Ordinals lie between the positions at the head and those at the tail. */
struct slice json_place_position(struct slice place, struct position *room)
{
    if (!json_place_is_ordinal(place)) return place;
    const uint32_t digits = __builtin_bswap32(1U << 31 | (uint32_t)json_place_ordinal(place));
    position_at_end(room, POSITION_BETWEEN, 0);
    memcpy(room->bytes + room->len, &digits, sizeof digits);
    room->len += sizeof digits;
    return position_name(room);
}

int json_place_compare(const struct origins *origins, struct slice place, struct slice other)
{
    struct position rooms[2];
    if (place.len == 0 || other.len == 0) return compare_numbers(place.len, other.len);
    if (place.len < POSITION_MIN && other.len < POSITION_MIN)
        return compare_numbers(json_place_ordinal(place), json_place_ordinal(other));
    if (MUTANT(json_positions_without_origin) && place.len == POSITION_MIN && other.len == POSITION_MIN &&
        place.ptr[0] == POSITION_TAIL && other.ptr[0] == POSITION_TAIL)
        origins = NULL;
    if (MUTANT(json_pieces_by_origin) && origins && place.len == POSITION_MIN && other.len == POSITION_MIN &&
        place.ptr[0] == other.ptr[0] && dot_alias(position_dot(place)) != dot_alias(position_dot(other)))
        return compare_numbers(dot_origin(origins, position_dot(place)),
                               dot_origin(origins, position_dot(other)));
    if (origins)
        return position_compare(origins, json_place_position(place, &rooms[0]),
                                json_place_position(other, &rooms[1]));
    if (place.len != other.len) return compare_numbers(place.len, other.len);
    return compare_numbers(dot_time(position_dot(place)), dot_time(position_dot(other)));
}

/* ---- one row ---- */

size_t json_row_write_head(const struct json_row *row, uint8_t *out)
{
    const size_t form = row->place.len < PLACE_LONG && !row->home ? row->place.len : PLACE_LONG;
    out[0] = (uint8_t)(row->role | (row->dot ? FLAG_DOT : 0) | (row->inner ? FLAG_INNER : 0) |
                       (row->is_part ? FLAG_PART : 0) | form << PLACE_SHIFT);
    uint8_t *at = varint_put(out + 1, row->group);
    if (form == PLACE_LONG) *at++ = (uint8_t)(row->place.len | (row->home ? LENGTH_HOME : 0));
    if (row->place.len) at = mempcpy(at, row->place.ptr, row->place.len);
    if (row->home) at = mempcpy(at, &row->home, sizeof row->home);
    if (row->dot) at = mempcpy(at, &row->dot, sizeof row->dot);
    if (row->inner) at = varint_put(at, row->inner);
    return (size_t)(at - out);
}

static inline uint64_t take_varint(const uint8_t **at)
{
    uint64_t value = 0;
    for (unsigned shift = 0;; shift += 7) {
        const uint8_t byte = *(*at)++;
        value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) return value;
    }
}

static inline __attribute__((always_inline)) struct json_row decode(struct slice bytes, uint32_t index)
{
    const uint8_t *at = (const uint8_t *)bytes.ptr;
    const unsigned flags = *at++;
    const uint64_t group = take_varint(&at);
    const size_t length = flags >> PLACE_SHIFT == PLACE_LONG ? *at++ : flags >> PLACE_SHIFT;
    const size_t place_len = length & ~LENGTH_HOME;
    const char *place = (const char *)at;
    uint64_t dot = 0;
    uint64_t home = 0;
    at += place_len;
    if (UNLIKELY(length & LENGTH_HOME)) {
        memcpy(&home, at, sizeof home);
        at += sizeof home;
    }
    if (flags & FLAG_DOT) {
        memcpy(&dot, at, sizeof dot);
        at += sizeof dot;
    }
    const uint64_t inner = flags & FLAG_INNER ? take_varint(&at) : 0;
    return (struct json_row){.role = flags & FLAG_ROLE,
                             .index = index,
                             .group = group,
                             .inner = inner,
                             .place = {place, place_len},
                             .text = {(const char *)at, bytes.len - (size_t)((const char *)at - bytes.ptr)},
                             .dot = dot,
                             .home = home,
                             .is_part = flags & FLAG_PART};
}

struct json_row json_row_decode(struct slice bytes, uint32_t index)
{
    return decode(bytes, index);
}

struct json_row json_row_at(const struct value *document, uint32_t index)
{
    if (index < list_count(document)) return decode(list_get(document, index), index);
    return (struct json_row){
        .role = ROW_LOST, .index = index, .group = UINT64_MAX, .place = SLICE(""), .text = SLICE("null")};
}

static inline int compare_sections(unsigned role, uint64_t group, const struct json_row *other)
{
    const bool is_by_group = role == other->role || (role <= ROW_SHOWN && other->role <= ROW_SHOWN);
    return is_by_group && group != other->group ? compare_numbers(group, other->group)
                                                : (int)role - (int)other->role;
}

int json_row_compare(const struct origins *origins, const struct json_row *row, const struct json_row *other)
{
    int order = compare_sections(row->role, row->group, other);
    if (order) return order;
    if (row->role == ROW_INDEX) return memcmp(row->text.ptr, other->text.ptr, sizeof(uint32_t));
    order = json_place_compare(origins, row->place, other->place);
    if (order || !origins) return order;
    if (row->home != other->home) return dot_is_before(origins, row->home, other->home) ? -1 : 1;
    if (row->dot == other->dot) return 0;
    return dot_is_before(origins, row->dot, other->dot) ? -1 : 1;
}

struct json_node json_row_node(const struct value *document, const struct json_row *row)
{
    return (struct json_node){document, row->inner, json_text_split(row->text).value};
}

/* ---- searches ---- */

struct probe {
    const struct origins *origins;
    const struct json_row *key;
    int below; /* what compares less than this is before */
};

static bool is_before_key(void *context, struct slice bytes)
{
    const struct probe *probe = context;
    const uint8_t *at = (const uint8_t *)bytes.ptr + 1;
    const int order = compare_sections(bytes.ptr[0] & FLAG_ROLE, take_varint(&at), probe->key);
    if (order) return order < 0;
    const struct json_row row = decode(bytes, 0);
    return json_row_compare(probe->origins, &row, probe->key) < 0;
}

static bool is_before_section(void *context, struct slice bytes)
{
    const struct probe *probe = context;
    const uint8_t *at = (const uint8_t *)bytes.ptr + 1;
    return compare_sections(bytes.ptr[0] & FLAG_ROLE, take_varint(&at), probe->key) < probe->below;
}

/* Every path begins with the first groups, so their first rows are tried before any search. */
static inline __attribute__((always_inline)) uint32_t search(const struct value *document,
                                                             list_is_before *is_before, struct probe *probe)
{
    if (probe->key->role <= ROW_SHOWN && probe->key->group <= FIRST_GROUPS) {
        struct list_iter iter;
        struct slice bytes;
        list_iter_seek(document, 0, &iter);
        for (uint32_t index = 0; index < FIRST_ROWS; index++) {
            MARK("json.search_step");
            if (!list_iter_next(&iter, &bytes) || !is_before(probe, bytes)) return index;
        }
    }
    return list_search(document, is_before, probe);
}

uint32_t json_rows_seek(const struct value *document, const struct origins *origins,
                        const struct json_row *key)
{
    return search(document, is_before_key, &(struct probe){.origins = origins, .key = key});
}

uint32_t json_rows_first(const struct value *document, enum json_role role, uint64_t group)
{
    const struct json_row key = {.role = role, .group = group};
    return search(document, is_before_section, &(struct probe){.key = &key});
}

struct json_span json_rows_span(const struct value *document, enum json_role role, uint64_t group)
{
    const struct json_row key = {.role = role, .group = group};
    return (struct json_span){json_rows_first(document, role, group),
                              search(document, is_before_section, &(struct probe){.key = &key, .below = 1})};
}

/* Its text is | parts | 2 * bytes + 1 if it is shared | [ seed ] |. */
static struct json_header header_at(const struct value *document, uint32_t index)
{
    struct json_header header = {.row = json_row_at(document, index)};
    struct reader reader = reader_of(header.row.text);
    if (header.row.role != ROW_HEADER) return header;
    header.parts = read_varint(&reader);
    const uint64_t word = read_varint(&reader);
    header.bytes = word >> 1;
    header.is_shared = word & 1;
    header.is_indexed = reader_has_more(&reader);
    header.seed = read_word(&reader);
    return header;
}

struct json_header json_rows_header(const struct value *document, uint64_t group)
{
    return header_at(document, json_rows_first(document, ROW_HEADER, group));
}

/* A creation without a dot of its own has come with its home. */
struct json_header json_rows_header_of(const struct value *document, uint64_t group, uint64_t home)
{
    struct json_header header = json_rows_header(document, group);
    while (home && header.row.role == ROW_HEADER &&
           (header.row.dot ? header.row.dot : header.row.home) != home)
        header = header_at(document, header.row.index + 1);
    return header;
}

bool json_rows_have_several_homes(const struct value *document, uint64_t group)
{
    const struct json_header header = json_rows_header(document, group);
    if (!header.is_shared) return false;
    const struct json_row second = json_row_at(document, header.row.index + 2);
    return second.role == ROW_HEADER && second.group == group;
}

struct json_row json_rows_index_key(const struct json_header *header, struct slice name, uint32_t *hash)
{
    *hash = (uint32_t)hash_bytes(name.ptr, name.len, header->seed);
    return (struct json_row){
        .role = ROW_INDEX, .group = header->row.group, .text = {(const char *)hash, sizeof *hash}};
}

/* Looks through the rows that have the role and group of `*key`, and its place if it has one. */
static bool scan_for_member(const struct value *document, struct slice name, const struct json_row *key,
                            struct json_row *found)
{
    struct list_iter iter;
    struct slice bytes;
    uint32_t index = json_rows_seek(document, NULL, key);
    const uint32_t first = index;
    for (list_iter_seek(document, index, &iter); list_iter_next(&iter, &bytes); index++) {
        if (index - first < (uint32_t)LIMIT(json_members)) MARK("json.search_member");
        *found = decode(bytes, index);
        if (found->role != key->role || found->group != key->group) break;
        if (key->place.len && json_place_compare(NULL, found->place, key->place) != 0) break;
        /* No name is the start of another, since each ends with its quote. */
        if (index >= key->index && found->text.len > name.len && !memcmp(found->text.ptr, name.ptr, name.len))
            return true;
    }
    return false;
}

bool json_rows_find_member(const struct value *document, struct slice name, struct json_row *row)
{
    struct json_row key = {.role = row->role, .group = row->group, .index = row->index};
    const struct json_header header = json_rows_header(document, key.group);
    if (!header.is_indexed) return scan_for_member(document, name, &key, row);
    uint32_t hash;
    const struct json_row index_key = json_rows_index_key(&header, name, &hash);
    row->index = UINT32_MAX;
    for (uint32_t at = json_rows_seek(document, NULL, &index_key);; at++) {
        struct json_row each = json_row_at(document, at);
        if (json_row_compare(NULL, &each, &index_key) != 0) return row->index != UINT32_MAX;
        key.place = each.place;
        if (scan_for_member(document, name, &key, &each) && each.index < row->index) *row = each;
    }
}
