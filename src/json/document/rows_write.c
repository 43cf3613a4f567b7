/* Adding, opening and removing rows, together with their groups and index rows. See rows.h. */
#include "json/document/rows.h"

#include "io/heap.h"

#define STACK_BYTES (JSON_ROW_HEAD_MAX + LIMIT_MOST(json_text_bytes) + 256)

enum placing { INSERT, REPLACE };

/* The row's text is the pieces, which may point into the document. Not inlined into any recursion. */
static __attribute__((noinline)) void store_pieces(struct json_writer *w, enum placing placing,
                                                   const struct json_row *row, const struct slice pieces[3])
{
    struct slab *slab = w->document->slab;
    uint8_t stack[STACK_BYTES];
    const size_t size = JSON_ROW_HEAD_MAX + pieces[0].len + pieces[1].len + pieces[2].len;
    const slab_handle scratch = size > sizeof stack && !w->failed ? slab_alloc(slab, size) : 0;
    w->failed |= size > sizeof stack && !scratch;
    if (w->failed) return;
    uint8_t *start = scratch ? slab_ptr(slab, scratch) : stack;
    uint8_t *at = start + json_row_write_head(row, start);
    for (int i = 0; i < 3; i++)
        if (pieces[i].len) at = mempcpy(at, pieces[i].ptr, pieces[i].len);
    const struct slice bytes = {(const char *)start, (size_t)(at - start)};
    w->failed = (placing == INSERT ? list_insert_bare : list_set)(w->document, row->index, bytes) != VALUE_OK;
    if (scratch) slab_free(slab, scratch, size);
}

static void store(struct json_writer *w, enum placing placing, const struct json_row *row)
{
    store_pieces(w, placing, row, (const struct slice[3]){row->text});
}

static void store_item(struct json_writer *w, enum placing placing, const struct json_row *row,
                       struct json_item item)
{
    const enum json_kind kind = json_text_kind(item.value);
    if (row->inner && json_kind_is_container(kind))
        item.value = kind == JSON_ARRAY ? SLICE("[]") : SLICE("{}");
    store_pieces(w, placing, row, (const struct slice[]){item.name, {":", item.name.len > 0}, item.value});
}

static void store_header(struct json_writer *w, enum placing placing, struct json_header header)
{
    uint8_t text[VARINT_MAX + VARINT_MAX + sizeof header.seed];
    uint8_t *end = varint_put(varint_put(text, header.parts), header.bytes << 1 | header.is_shared);
    if (header.is_indexed) end = mempcpy(end, &header.seed, sizeof header.seed);
    header.row.text = (struct slice){(const char *)text, (size_t)(end - text)};
    store(w, placing, &header.row);
}

static void remove_span(struct json_writer *w, struct json_span span)
{
    if (!w->failed && span.end > span.first) list_remove(w->document, span.first, span.end - span.first);
}

/* ---- the index of an object ---- */

static void index_member(struct json_writer *w, const struct json_header *header, struct json_row member)
{
    uint32_t hash;
    struct json_row row = json_rows_index_key(header, json_text_split(member.text).name, &hash);
    row.place = member.place;
    row.index = json_rows_seek(w->document, NULL, &row);
    store(w, INSERT, &row);
}

static void index_if_large(struct json_writer *w, uint64_t group)
{
    const struct json_span shown = json_rows_span(w->document, ROW_SHOWN, group);
    if (shown.end - shown.first <= LIMIT(json_members)) return;
    struct json_header header = json_rows_header(w->document, group);
    header.is_indexed = true;
    header.seed = w->hash_seed;
    store_header(w, REPLACE, header);
    for (uint32_t at = shown.first; at < shown.end && !w->failed; at++)
        index_member(w, &header, json_row_at(w->document, at));
    for (enum json_role role = ROW_KEPT; role <= ROW_LOST; role++) {
        const struct json_span hidden = json_rows_span(w->document, role, group);
        for (uint32_t i = 0; i < hidden.end - hidden.first; i++) /* each index row moves them on by one */
            index_member(w, &header, json_row_at(w->document, hidden.first + 2 * i));
    }
}

static void unindex_member(struct json_writer *w, const struct json_header *header, struct json_row member)
{
    uint32_t hash;
    const struct json_row key = json_rows_index_key(header, json_text_split(member.text).name, &hash);
    struct json_row row = json_row_at(w->document, json_rows_seek(w->document, NULL, &key));
    while (row.role == ROW_INDEX && !slice_equal(row.place, member.place))
        row = json_row_at(w->document, row.index + 1);
    CHECK(json_row_compare(NULL, &row, &key) == 0); /* R3 */
    list_remove(w->document, row.index, 1);
}

/* ---- adding ---- */

static uint32_t end_of_groups(const struct json_writer *w)
{
    return json_rows_first(w->document, ROW_INDEX, 0);
}

static uint64_t next_group(const struct json_writer *w)
{
    const uint32_t end = end_of_groups(w);
    return end ? json_row_at(w->document, end - 1).group + 1 : 1;
}

static uint64_t group_for(const struct json_writer *w, struct slice value)
{
    const bool may_have_holes = w->origins && json_kind_is_container(json_text_kind(value));
    return json_text_is_split(value) || (may_have_holes && json_text_has_holes(value)) ? next_group(w) : 0;
}

static struct json_header header_for(const struct json_row *owner, struct slice value)
{
    struct json_header header = {.row = {.role = ROW_HEADER,
                                         .group = owner->inner,
                                         .inner = owner->group,
                                         .place = owner->place,
                                         .dot = owner->dot,
                                         .home = owner->home}};
    struct json_item item;
    if (json_text_is_split(value)) return header;
    for (struct slice items = json_text_items(value); json_text_next(&items, &item);) header.parts++;
    return header;
}

/* Makes the inner group of a row that has just been stored. Neither argument points into the document.
 * Unless `kept` is NULL, the text from there on is discarded once it is stored. */
static void fill_group(struct json_writer *w, const struct json_row *owner, struct slice value,
                       const char **kept)
{
    const enum json_kind kind = json_text_kind(value);
    const bool has_places = kind == JSON_OBJECT || w->document->slab->has_meta;
    struct json_header header = header_for(owner, value);
    struct json_row row = {.group = owner->inner, .is_part = !json_text_is_split(value)};
    struct json_item item;
    struct position place;
    header.row.index = end_of_groups(w);
    store_header(w, INSERT, header);
    uint32_t stubs = 0;
    uint32_t rows = 0;
    uint64_t ordinal = 0;
    for (struct slice items = json_text_items(value); !w->failed && json_text_next(&items, &item);
         ordinal++) {
        if (slice_equal(item.value, JSON_HOLE)) continue;
        row.role = slice_equal(item.value, JSON_STUB) ? ROW_STUB : ROW_SHOWN;
        row.index = header.row.index + 1 + (row.role == ROW_STUB ? stubs++ : rows);
        rows++;
        if (has_places) row.place = json_place_of_ordinal(ordinal, &place);
        row.inner = group_for(w, item.value);
        store_item(w, INSERT, &row, item);
        if (row.inner) fill_group(w, &row, item.value, kept);
        if (kept) *kept = io_heap_discard(*kept, items.ptr);
    }
    if (kind == JSON_OBJECT && rows > LIMIT(json_members)) index_if_large(w, row.group);
}

static void insert_item(struct json_writer *w, const struct json_row *row, struct json_item item)
{
    store_item(w, INSERT, row, item);
    if (!item.name.len) return;
    const struct json_header header = json_rows_header(w->document, row->group);
    if (header.is_indexed)
        index_member(w, &header, json_row_at(w->document, row->index));
    else
        index_if_large(w, row->group);
}

void json_rows_add(struct json_writer *w, struct json_row row, struct json_item item)
{
    struct position place;
    row.place = json_place_copy(row.place, &place);
    row.inner = group_for(w, item.value);
    insert_item(w, &row, item);
    if (row.inner) fill_group(w, &row, item.value, NULL);
}

void json_rows_add_sharing(struct json_writer *w, struct json_row row, struct json_item item)
{
    struct json_header header = header_for(&row, item.value);
    insert_item(w, &row, item);
    header.row.index = json_rows_seek(w->document, w->origins, &header.row);
    store_header(w, INSERT, header);
}

void json_rows_consume(struct json_writer *w, struct slice text)
{
    const struct json_row root = {.role = ROW_SHOWN, .place = SLICE(""), .inner = group_for(w, text)};
    const char *kept = text.ptr;
    store_item(w, INSERT, &root, (struct json_item){.value = text});
    if (root.inner) fill_group(w, &root, text, &kept);
}

uint64_t json_rows_open(struct json_writer *w, uint32_t index)
{
    char text[LIMIT_MOST(json_text_bytes)];
    struct position place;
    struct json_row row = json_row_at(w->document, index);
    if (row.inner || w->failed) return row.inner;
    const struct json_item item = json_text_split(row.text);
    struct slice value = SLICE("null");
    CHECK(!json_text_is_split(item.value)); /* R2 */
    if (json_kind_is_container(json_text_kind(item.value)))
        value = (struct slice){memcpy(text, item.value.ptr, item.value.len), item.value.len};
    row.place = json_place_copy(row.place, &place);
    row.inner = next_group(w);
    store_item(w, REPLACE, &row, item);
    fill_group(w, &row, value, NULL);
    return row.inner;
}

/* ---- removing ---- */

/* Returns the span's first opened row, behind which the span then begins. Its `inner` is 0 if there is
 * none. */
static __attribute__((noinline)) struct json_row take_opened(const struct json_writer *w,
                                                             struct json_span *span)
{
    struct list_iter iter;
    struct slice bytes;
    struct json_row row = {0};
    list_iter_seek(w->document, span->first, &iter);
    while (!row.inner && span->first < span->end && list_iter_next(&iter, &bytes)) {
        row = json_row_decode(bytes, span->first++);
        if (w->count_row) w->count_row(w->context);
    }
    return row;
}

static void remove_group(struct json_writer *w, uint64_t group)
{
    if (!group || w->failed) return;
    struct json_span shown = json_rows_span(w->document, ROW_SHOWN, group);
    while (shown.first < shown.end) remove_group(w, take_opened(w, &shown).inner);
    remove_span(w, (struct json_span){json_rows_first(w->document, ROW_HEADER, group), shown.end});
    remove_span(w, json_rows_span(w->document, ROW_INDEX, group));
    for (enum json_role role = ROW_KEPT; role <= ROW_LOST;) {
        const struct json_row hidden = json_row_at(w->document, json_rows_first(w->document, role, group));
        if (hidden.role != role || hidden.group != group) {
            role++;
            continue;
        }
        list_remove(w->document, hidden.index, 1);
        remove_group(w, hidden.inner);
    }
}

/* A shared group goes with the last of its creations. */
static void remove_inner(struct json_writer *w, struct json_row owner)
{
    if (!owner.inner || w->failed) return;
    if (json_rows_have_several_homes(w->document, owner.inner))
        list_remove(
            w->document,
            json_rows_header_of(w->document, owner.inner, owner.dot ? owner.dot : owner.home).row.index, 1);
    else
        remove_group(w, owner.inner);
}

void json_rows_remove(struct json_writer *w, uint32_t index, uint32_t count)
{
    if (w->failed || count == 0) return;
    const struct json_row first = json_row_at(w->document, index);
    const struct json_header header = json_rows_header(w->document, first.group);
    struct json_span rest = {index + 1, index + count};
    CHECK(count == 1 || first.role == ROW_SHOWN);
    const struct json_span indexed =
        header.is_indexed ? json_rows_span(w->document, ROW_INDEX, first.group) : (struct json_span){0};
    if (indexed.end - indexed.first == count) remove_span(w, indexed);
    for (uint32_t i = 0; indexed.end - indexed.first > count && i < count; i++)
        unindex_member(w, &header, json_row_at(w->document, index + i));
    while (rest.first < rest.end) remove_inner(w, take_opened(w, &rest));
    list_remove(w->document, index - (header.is_indexed && first.role > ROW_INDEX), count);
    remove_inner(w, first);
}

/* ---- changing ---- */

void json_rows_replace(struct json_writer *w, struct json_row row, struct slice value)
{
    struct position place;
    row.place = json_place_copy(row.place, &place);
    if (row.inner) {
        remove_inner(w, json_row_at(w->document, row.index));
        row.text = json_row_at(w->document, row.index).text;
    }
    row.inner = group_for(w, value);
    row.is_part = false;
    store_item(w, REPLACE, &row, (struct json_item){json_text_split(row.text).name, value});
    if (row.inner) fill_group(w, &row, value, NULL);
}

/* Extending a row copies it. So a long string is opened, and goes on in pieces of a bounded length. */
void json_rows_extend_string(struct json_writer *w, uint32_t index, struct slice string)
{
    struct json_row last = json_row_at(w->document, index);
    uint64_t group = last.inner;
    if (group) last = json_row_at(w->document, json_rows_span(w->document, ROW_SHOWN, group).end - 1);
    if (last.role == ROW_SHOWN && last.text.len + json_text_inside(string).len <= LIMIT(json_text_bytes)) {
        store_pieces(
            w, REPLACE, &last,
            (const struct slice[3]){{last.text.ptr, last.text.len - 1}, {string.ptr + 1, string.len - 1}});
    } else {
        group = json_rows_open(w, index);
        if (w->failed) return;
        const uint32_t end = json_rows_span(w->document, ROW_SHOWN, group).end;
        store(w, INSERT, &(struct json_row){.role = ROW_SHOWN, .index = end, .group = group, .text = string});
    }
    if (group) json_rows_count_bytes(w, group, (int64_t)json_text_string_len(string));
}

void json_rows_count_bytes(struct json_writer *w, uint64_t group, int64_t bytes)
{
    struct json_header header = json_rows_header(w->document, group);
    header.bytes += (uint64_t)bytes;
    store_header(w, REPLACE, header);
}

void json_rows_move(struct json_writer *w, uint32_t index, enum json_role role)
{
    struct json_row row = json_row_at(w->document, index);
    row.role = role;
    row.index = json_rows_seek(w->document, w->origins, &row);
    store(w, INSERT, &row);
    index += row.index <= index;
    remove_span(w, (struct json_span){index, index + 1});
}

void json_rows_name_root(struct json_writer *w, struct slice place, uint64_t dot)
{
    struct json_row root = json_row_at(w->document, 0);
    root.place = place;
    root.dot = dot;
    store(w, REPLACE, &root);
    if (!root.inner) return;
    struct json_header header = json_rows_header(w->document, root.inner);
    header.row.place = place;
    header.row.dot = dot;
    store_header(w, REPLACE, header);
}

/* Returns the row's inner group. */
static uint64_t set_home(struct json_writer *w, uint32_t index, uint64_t home)
{
    struct json_row row = json_row_at(w->document, index);
    row.home = home;
    store(w, REPLACE, &row);
    return row.inner;
}

void json_rows_share(struct json_writer *w, uint64_t group, uint64_t home)
{
    static const enum json_role roles[] = {ROW_STUB, ROW_SHOWN, ROW_KEPT, ROW_LOST};
    for (size_t i = 0; i < ARRAY_LEN(roles); i++) {
        const struct json_span span = json_rows_span(w->document, roles[i], group);
        for (uint32_t at = span.first; at < span.end && !w->failed; at++) {
            const uint64_t inner = set_home(w, at, home);
            if (!inner) continue;
            struct json_span headers = json_rows_span(w->document, ROW_HEADER, inner);
            headers.first += json_rows_header(w->document, inner).is_shared;
            while (headers.first < headers.end) set_home(w, headers.first++, home);
        }
    }
    struct json_header header = json_rows_header(w->document, group);
    header.row.place = SLICE("");
    header.row.dot = header.row.home = header.parts = 0;
    header.is_shared = true;
    store_header(w, INSERT, header);
}
