/* stream: both forms of a stream (contract and layout: stream.h).
 *
 * Chunk and directory carry their own sizes. A chunk's `begin` moves up as entries leave at the front, so
 * that trimming moves nothing. An append reserves in this order: the small form becomes a large one with the
 * same entries, the directory gets a free slot, the chunk is made; failing at any of these leaves the same
 * stream. Tests: test/unit/types/stream_test.c.
 */
#include "types/stream.h"

#include "base/mark.h"
#include "base/number.h"
#include "types/list_chunk.h"
#include "types/stream_form.h"

#define COPY_WORK   16u                 /* of a chunk */
#define CHUNK_BYTES LIMIT(stream_chunk) /* 4 KiB */
#define SEAL_SPARE  (CHUNK_BYTES / 16)  /* a full chunk keeps no more room than this */
#define SMALL_AGAIN                                                                                          \
    (STREAM_SMALL_MAX / 4) /* bytes of entries at which the only chunk becomes the small form again */
#define DIRECTORY_NEW 4u

struct stream_chunk {
    uint64_t base_ms;
    uint32_t cap, begin, end, count; /* bytes of data, of them used, entries */
    uint8_t data[];
};
#define DATA_BYTES (CHUNK_BYTES - (uint32_t)sizeof(struct stream_chunk))
#define ENTRY_MIN  7u /* bytes of an entry with one empty field and value, without metadata */
/* Metadata may add a byte to each of the two lengths around an entry, but not if that is shorter than 100
 * bytes. */
#define LENGTHS_GROWTH (DATA_BYTES / 100 * 2)

struct slot {
    struct stream_id lowest; /* <= the IDs in the chunk, > those in the chunks before it */
    slab_handle chunk;
    uint32_t unused;
};

struct stream_directory {
    uint32_t cap, begin, count, unused;
    uint64_t bytes; /* what the chunks take in the slab */
    struct slot slots[];
};

static struct stream_directory *directory_at(const struct slab *slab, slab_handle handle)
{
    return slab_ptr(slab, handle);
}

static size_t directory_size(uint32_t cap)
{
    return sizeof(struct stream_directory) + cap * sizeof(struct slot);
}

static struct slot *slot_at(struct stream_directory *directory, uint32_t index)
{
    return &directory->slots[directory->begin + index];
}

static struct stream_chunk *chunk_of(const struct slab *slab, struct stream_directory *directory,
                                     uint32_t index)
{
    return slab_ptr(slab, slot_at(directory, index)->chunk);
}

/* 0: there is none. */
static slab_handle newest_chunk(const struct slab *slab, slab_handle handle)
{
    struct stream_directory *directory = directory_at(slab, handle);
    return directory->count > 0 ? slot_at(directory, directory->count - 1)->chunk : 0;
}

static size_t stream_chunk_size(uint32_t cap)
{
    return sizeof(struct stream_chunk) + cap;
}

size_t stream_id_format(char text[STREAM_ID_TEXT_MAX], struct stream_id id)
{
    size_t len = number_format_u64(text, id.ms);
    text[len++] = '-';
    return len + number_format_u64(text + len, id.seq);
}

/* ---- entries ---- */

/* What metadata takes in each entry. */
static uint32_t meta_bytes_of(const struct slab *slab)
{
    return UNLIKELY(slab->has_meta) ? (uint32_t)meta_size(META_FRESH) : 0;
}

uint64_t stream_fields_size(const struct slice *strings, uint32_t n)
{
    uint64_t size = varint_size(n);
    for (uint32_t i = 0; i < n; i++) size += varint_size(strings[i].len) + strings[i].len;
    return size;
}

uint32_t stream_fields_count(struct slice *fields)
{
    uint32_t n;
    const uint8_t *at = varint_read32((const uint8_t *)fields->ptr, &n);
    size_t used = (size_t)(at - (const uint8_t *)fields->ptr);
    *fields = (struct slice){(const char *)at, fields->len - used};
    return n;
}

struct slice stream_fields_take(struct slice *fields)
{
    uint64_t len;
    const uint8_t *at = varint_read((const uint8_t *)fields->ptr, &len);
    size_t used = (size_t)(at - (const uint8_t *)fields->ptr) + len;
    DCHECK(used <= fields->len);
    *fields = (struct slice){fields->ptr + used, fields->len - used};
    return (struct slice){(const char *)at, len};
}

bool stream_fields_check(struct slice fields)
{
    const uint8_t *at = (const uint8_t *)fields.ptr;
    uint64_t n, len;
    size_t left = fields.len;
    if (left > STREAM_FIELDS_MAX) return false;
    int used = varint_get(at, left, &n);
    if (used <= 0 || n == 0 || n % 2 == 1 || n > left) return false;
    for (at += used, left -= (size_t)used; n > 0; n--) {
        used = varint_get(at, left, &len);
        if (used <= 0 || len > left - (size_t)used) return false;
        at += (size_t)used + len;
        left -= (size_t)used + len;
    }
    return left == 0;
}

/* What is to be appended: strings, or fields packed already. */
struct draft {
    struct stream_id id;
    const struct slice *strings;
    uint32_t n, fields_len, chunk_entries;
    uint32_t meta_bytes; /* of fresh metadata to put behind the fields */
    const char *packed;  /* NULL: strings */
};

static uint32_t draft_content(const struct draft *draft, uint64_t base_ms)
{
    return (uint32_t)(varint_size(draft->id.ms - base_ms) + varint_size(draft->id.seq)) + draft->fields_len +
           draft->meta_bytes;
}

/* Writes the entry; returns where its packed fields are. */
static struct slice draft_write(const struct draft *draft, uint64_t base_ms, uint8_t *at)
{
    uint8_t *out = varint_put(at, draft_content(draft, base_ms));
    out = varint_put(out, draft->id.ms - base_ms);
    out = varint_put(out, draft->id.seq);
    struct slice stored = {(const char *)out, draft->fields_len};
    if (draft->packed) {
        memcpy(out, draft->packed, draft->fields_len);
        out += draft->fields_len;
    } else {
        out = varint_put(out, draft->n);
        for (uint32_t i = 0; i < draft->n; i++) {
            out = varint_put(out, draft->strings[i].len);
            if (draft->strings[i].len) memcpy(out, draft->strings[i].ptr, draft->strings[i].len);
            out += draft->strings[i].len;
        }
    }
    if (UNLIKELY(draft->meta_bytes)) {
        meta_write_fresh(out, META_FRESH);
        out += draft->meta_bytes;
    }
    size_t front = (size_t)(out - at), n = varint_size(front);
    for (size_t i = n; i-- > 0; front >>= 7) out[i] = (uint8_t)((front & 0x7f) | (front > 0x7f ? 0x80 : 0));
    return stored;
}

/* The entry's `fields` include its metadata, as is right for moving it. */
static const uint8_t *read_entry(const uint8_t *at, uint64_t base_ms, struct stream_entry *entry)
{
    struct slice content;
    const uint8_t *next = entry_read(at, &content), *bytes = (const uint8_t *)content.ptr;
    uint64_t delta;
    bytes = varint_read(bytes, &delta);
    bytes = varint_read(bytes, &entry->id.seq);
    entry->id.ms = base_ms + delta;
    entry->fields =
        (struct slice){(const char *)bytes, content.len - (size_t)(bytes - (const uint8_t *)content.ptr)};
    return next;
}

/* ---- chunks and their directory ---- */

static slab_handle make_chunk(struct slab *slab, uint64_t base_ms, uint32_t cap)
{
    slab_handle handle = slab_alloc(slab, stream_chunk_size(cap));
    if (handle)
        *(struct stream_chunk *)slab_ptr(slab, handle) =
            (struct stream_chunk){.base_ms = base_ms, .cap = cap};
    return handle;
}

/* A chunk to append to. It has extra room for the metadata of as many entries as it may get. */
static slab_handle new_chunk(struct slab *slab, uint64_t base_ms, uint32_t need, uint32_t chunk_entries)
{
    uint32_t most = chunk_entries < DATA_BYTES / ENTRY_MIN ? chunk_entries : DATA_BYTES / ENTRY_MIN;
    uint32_t cap = DATA_BYTES;
    if (UNLIKELY(slab->has_meta)) cap += most * meta_bytes_of(slab) + LENGTHS_GROWTH;
    return make_chunk(slab, base_ms, need > cap ? need : cap);
}

/* Makes room for one more slot behind the last. */
static bool directory_reserve(struct slab *slab, slab_handle *handle)
{
    struct stream_directory *directory = directory_at(slab, *handle);
    if (directory->begin + directory->count < directory->cap) return true;
    size_t bytes = directory->count * sizeof(struct slot);
    if (directory->begin > directory->cap / 2) {
        memmove(directory->slots, slot_at(directory, 0), bytes);
        directory->begin = 0;
        return true;
    }
    if (directory->cap > UINT32_MAX / 64) return false;
    slab_handle grown = slab_alloc(slab, directory_size(directory->cap * 2));
    if (!grown) return false;
    struct stream_directory *to = directory_at(slab, grown);
    *to = *directory;
    to->cap = directory->cap * 2;
    to->begin = 0;
    memcpy(to->slots, slot_at(directory, 0), bytes);
    slab_free(slab, *handle, directory_size(directory->cap));
    *handle = grown;
    return true;
}

static void directory_put(const struct slab *slab, struct stream_directory *directory, uint32_t index,
                          struct stream_id lowest, slab_handle handle)
{
    const struct stream_chunk *chunk = slab_ptr(slab, handle);
    struct slot *slot = slot_at(directory, index);
    directory->bytes += slab_rounded(stream_chunk_size(chunk->cap));
    memmove(slot + 1, slot, (directory->count++ - index) * sizeof *slot);
    *slot = (struct slot){.lowest = lowest, .chunk = handle};
}

static void directory_push(const struct slab *slab, struct stream_directory *directory,
                           struct stream_id lowest, slab_handle handle)
{
    directory_put(slab, directory, directory->count, lowest, handle);
}

/* Moves a chunk that gets no more entries to a place that fits. */
static void seal(struct slab *slab, struct stream_directory *directory, uint32_t index)
{
    struct slot *slot = slot_at(directory, index);
    struct stream_chunk *chunk = slab_ptr(slab, slot->chunk);
    uint32_t used = chunk->end - chunk->begin, cap = chunk->cap;
    if (cap - used <= SEAL_SPARE) return;
    size_t before = slab_rounded(stream_chunk_size(cap)), after = slab_rounded(stream_chunk_size(used));
    if (after >= before) return;
    slab_handle handle = slab_alloc_smaller(slab, stream_chunk_size(used));
    struct stream_chunk *to = slab_ptr(slab, handle);
    *to = (struct stream_chunk){.base_ms = chunk->base_ms, .cap = used, .end = used, .count = chunk->count};
    memcpy(to->data, chunk->data + chunk->begin, used);
    slab_free(slab, slot->chunk, stream_chunk_size(cap));
    slot->chunk = handle;
    directory->bytes -= before - after;
}

/* The last chunk whose lowest ID is <= id; the first one if there is none. */
static uint32_t directory_find(struct stream_directory *directory, struct stream_id id)
{
    uint32_t low = 0, high = directory->count;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (stream_id_compare(slot_at(directory, middle)->lowest, id) <= 0)
            low = middle;
        else
            high = middle;
    }
    return low;
}

/* ---- from one form to the other ---- */

static int become_large(struct value *stream, uint32_t chunk_entries)
{
    struct slab *slab = stream->slab;
    struct root root = root_read(stream);
    uint32_t used = stream->len - STREAM_EMPTY_AREA;
    slab_handle chunk_handle = 0, handle = slab_alloc(slab, directory_size(DIRECTORY_NEW));
    if (!handle) return VALUE_NO_MEMORY;
    struct stream_directory *directory = directory_at(slab, handle);
    *directory = (struct stream_directory){.cap = DIRECTORY_NEW};
    if (root.count > 0) {
        chunk_handle = new_chunk(slab, root.base_ms, used, chunk_entries);
        if (!chunk_handle) {
            slab_free(slab, handle, directory_size(DIRECTORY_NEW));
            return VALUE_NO_MEMORY;
        }
        struct stream_chunk *chunk = slab_ptr(slab, chunk_handle);
        struct stream_entry first;
        memcpy(chunk->data, stream->bytes + STREAM_EMPTY_AREA, used);
        chunk->end = used;
        chunk->count = (uint32_t)root.count;
        read_entry(chunk->data, chunk->base_ms, &first);
        directory_push(slab, directory, first.id, chunk_handle);
    }
    CHECK(stream->resize(stream, STREAM_EMPTY_AREA));
    MARK("stream.becomes_large");
    root.tag = TAG_LARGE;
    root.directory = handle;
    root.newest = chunk_handle;
    root_write(stream, &root);
    return VALUE_OK;
}

/* Frees directory and chunks of a large stream; its root is the caller's to mend. */
static void free_large(struct slab *slab, slab_handle handle)
{
    struct stream_directory *directory = directory_at(slab, handle);
    for (uint32_t i = 0; i < directory->count; i++)
        slab_free(slab, slot_at(directory, i)->chunk, stream_chunk_size(chunk_of(slab, directory, i)->cap));
    slab_free(slab, handle, directory_size(directory->cap));
}

/* A large stream that is empty, or one short chunk, becomes small; without memory it stays. */
static void become_small(struct value *stream)
{
    struct slab *slab = stream->slab;
    struct root root = root_read(stream);
    struct stream_directory *directory = directory_at(slab, root.directory);
    uint64_t base_ms = 0;
    uint32_t used = 0;
    if (directory->count > 1) return;
    if (directory->count == 1) {
        const struct stream_chunk *chunk = chunk_of(slab, directory, 0);
        used = chunk->end - chunk->begin;
        if (used > SMALL_AGAIN || !stream->resize(stream, STREAM_EMPTY_AREA + used)) return;
        chunk = chunk_of(slab, directory, 0);
        memcpy(stream->bytes + STREAM_EMPTY_AREA, chunk->data + chunk->begin, used);
        base_ms = chunk->base_ms;
    }
    free_large(slab, root.directory);
    root.tag = TAG_SMALL;
    root.base_ms = base_ms;
    root_write(stream, &root);
}

/* ---- appending ---- */

static void write_behind(struct stream_chunk *chunk, const struct draft *draft, size_t size,
                         struct slice *stored)
{
    *stored = draft_write(draft, chunk->base_ms, chunk->data + chunk->end);
    chunk->end += (uint32_t)size;
    chunk->count++;
}

static int append_chunk(struct value *stream, const struct draft *draft, struct slice *stored)
{
    struct slab *slab = stream->slab;
    uint32_t need = (uint32_t)entry_size(draft_content(draft, draft->id.ms));
    slab_handle directory = root_at(stream)->directory;
    if (!directory_reserve(slab, &directory)) return VALUE_NO_MEMORY;
    root_at(stream)->directory = directory;
    slab_handle handle = new_chunk(slab, draft->id.ms, need, draft->chunk_entries);
    if (!handle) return VALUE_NO_MEMORY;
    uint32_t count = directory_at(slab, directory)->count;
    if (count > 0) seal(slab, directory_at(slab, directory), count - 1);
    write_behind(slab_ptr(slab, handle), draft, need, stored);
    directory_push(slab, directory_at(slab, directory), draft->id, handle);
    root_at(stream)->newest = handle;
    return VALUE_OK;
}

/* Would the chunk be too full for the entry if there were no metadata? The lengths around an entry would be
 * shorter at times, so near the limit the entries are measured one by one. */
static bool is_full_without_meta(const struct stream_chunk *chunk, const struct draft *draft)
{
    size_t end = entry_size(draft_content(draft, chunk->base_ms) - draft->meta_bytes);
    if (end + chunk->end - (size_t)chunk->count * draft->meta_bytes <= DATA_BYTES) return false;
    struct slice content;
    for (const uint8_t *at = chunk->data + chunk->begin; at != chunk->data + chunk->end;) {
        at = entry_read(at, &content);
        end += entry_size(content.len - draft->meta_bytes);
    }
    return chunk->begin + end > DATA_BYTES;
}

static int append_large(struct value *stream, const struct draft *draft, struct slice *stored)
{
    struct root *root = root_at(stream);
    if (!root->newest) root->newest = newest_chunk(stream->slab, root->directory);
    if (!root->newest) return append_chunk(stream, draft, stored);
    struct stream_chunk *chunk = slab_ptr(stream->slab, root->newest);
    size_t need = entry_size(draft_content(draft, chunk->base_ms));
    if (chunk->count >= draft->chunk_entries || chunk->cap - chunk->end < need ||
        (UNLIKELY(draft->meta_bytes) && is_full_without_meta(chunk, draft)))
        return append_chunk(stream, draft, stored);
    write_behind(chunk, draft, need, stored);
    /* Where the next entry will be: that memory is cold, and there is time until then. */
    __builtin_prefetch(chunk->data + chunk->end + 64);
    __builtin_prefetch(chunk->data + chunk->end + 128);
    return VALUE_OK;
}

/* *fits: the small form can take it. */
static int append_small(struct value *stream, const struct draft *draft, struct slice *stored, bool *fits)
{
    const struct root *root = root_at(stream);
    uint64_t base_ms = root->count ? root->base_ms : draft->id.ms;
    size_t need = entry_size(draft_content(draft, base_ms));
    uint32_t len = stream->len;
    *fits = root->count < draft->chunk_entries && len - STREAM_EMPTY_AREA + need <= STREAM_SMALL_MAX;
    if (!*fits) return VALUE_OK;
    if (!stream->resize(stream, len + (uint32_t)need)) return VALUE_NO_MEMORY;
    root_at(stream)->base_ms = base_ms;
    *stored = draft_write(draft, base_ms, stream->bytes + len);
    return VALUE_OK;
}

static int append(struct value *stream, const struct draft *draft, struct slice *stored)
{
    bool fits = false;
    CHECK(stream_id_compare(draft->id, root_at(stream)->last) > 0 && draft->fields_len <= STREAM_FIELDS_MAX);
    if (root_at(stream)->tag == TAG_SMALL) {
        if (append_small(stream, draft, stored, &fits) != VALUE_OK) return VALUE_NO_MEMORY;
        if (!fits && become_large(stream, draft->chunk_entries) != VALUE_OK) return VALUE_NO_MEMORY;
    }
    if (!fits && append_large(stream, draft, stored) != VALUE_OK) {
        become_small(stream); /* if it is no more than that */
        return VALUE_NO_MEMORY;
    }
    struct root *root = root_at(stream);
    root->last = draft->id;
    root->count++;
    root->added++;
    return VALUE_OK;
}

int stream_append(struct value *stream, uint32_t chunk_entries, struct stream_id id,
                  const struct slice *strings, uint32_t n, struct slice *stored)
{
    uint64_t len = stream_fields_size(strings, n);
    CHECK(len <= STREAM_FIELDS_MAX);
    struct draft draft = {.id = id,
                          .strings = strings,
                          .n = n,
                          .fields_len = (uint32_t)len,
                          .chunk_entries = chunk_entries,
                          .meta_bytes = meta_bytes_of(stream->slab)};
    return append(stream, &draft, stored);
}

int stream_append_packed(struct value *stream, uint32_t chunk_entries, struct stream_id id,
                         struct slice fields)
{
    struct slice stored;
    CHECK(fields.len <= STREAM_FIELDS_MAX);
    struct draft draft = {.id = id,
                          .packed = fields.ptr,
                          .fields_len = (uint32_t)fields.len,
                          .chunk_entries = chunk_entries,
                          .meta_bytes = meta_bytes_of(stream->slab)};
    return append(stream, &draft, &stored);
}

/* ---- inserting ---- */

/* For an entry from read_entry(), which brings its own metadata. */
static struct draft draft_again(const struct stream_entry *entry)
{
    return (struct draft){
        .id = entry->id, .packed = entry->fields.ptr, .fields_len = (uint32_t)entry->fields.len};
}

/* Makes room at `at`, in a run that has it behind its end. */
static void insert_at(const struct draft *draft, uint64_t base_ms, uint8_t *at, const uint8_t *end)
{
    memmove(at + entry_size(draft_content(draft, base_ms)), at, (size_t)(end - at));
    draft_write(draft, base_ms, at);
}

/* The entry gets a chunk of its own, with those behind it from within a chunk, and some room for more that
 * come late. */
static int split(struct value *stream, const struct draft *draft, const struct stream_iter *iter)
{
    struct slab *slab = stream->slab;
    struct stream_entry entry;
    bool is_first = iter->at == iter->begin;
    const uint8_t *tail = is_first ? iter->end : iter->at;
    uint32_t used = (uint32_t)entry_size(draft_content(draft, draft->id.ms)), moved = 0;
    for (const uint8_t *at = tail; at != iter->end; moved++) {
        at = read_entry(at, iter->base_ms, &entry);
        struct draft again = draft_again(&entry);
        used += (uint32_t)entry_size(draft_content(&again, draft->id.ms));
    }
    slab_handle handle = root_at(stream)->directory;
    if (!directory_reserve(slab, &handle)) return VALUE_NO_MEMORY;
    root_at(stream)->directory = handle;
    struct stream_directory *directory = directory_at(slab, handle);
    bool is_last = !is_first && iter->index + 1 == directory->count;
    uint32_t cap = used + CHUNK_BYTES / 8;
    handle = is_last ? new_chunk(slab, draft->id.ms, cap, draft->chunk_entries)
                     : make_chunk(slab, draft->id.ms, cap);
    if (!handle) return VALUE_NO_MEMORY;
    struct stream_chunk *chunk = slab_ptr(slab, handle), *old = chunk_of(slab, directory, iter->index);
    struct slice stored;
    write_behind(chunk, draft, entry_size(draft_content(draft, draft->id.ms)), &stored);
    for (const uint8_t *at = tail; at != iter->end;) {
        at = read_entry(at, iter->base_ms, &entry);
        struct draft again = draft_again(&entry);
        write_behind(chunk, &again, entry_size(draft_content(&again, draft->id.ms)), &stored);
    }
    old->end = (uint32_t)(tail - old->data);
    old->count -= moved;
    if (is_first) {
        read_entry(iter->at, iter->base_ms, &entry);
        slot_at(directory, iter->index)->lowest = entry.id;
    }
    directory_put(slab, directory, iter->index + !is_first, draft->id, handle);
    if (!is_first) seal(slab, directory, iter->index);
    return VALUE_OK;
}

static int insert_large(struct value *stream, const struct draft *draft)
{
    struct stream_iter iter;
    stream_iter_seek(stream, draft->id, false, &iter);
    struct stream_chunk *chunk = chunk_of(stream->slab, iter.directory, iter.index);
    struct slot *slot = slot_at(iter.directory, iter.index);
    if (draft->id.ms < chunk->base_ms || chunk->count >= draft->chunk_entries ||
        chunk->cap - chunk->end < entry_size(draft_content(draft, chunk->base_ms)))
        return split(stream, draft, &iter);
    size_t at = (size_t)(iter.at - chunk->data);
    insert_at(draft, chunk->base_ms, chunk->data + at, chunk->data + chunk->end);
    chunk->end += (uint32_t)entry_size(draft_content(draft, chunk->base_ms));
    chunk->count++;
    if (stream_id_compare(draft->id, slot->lowest) < 0) slot->lowest = draft->id;
    return VALUE_OK;
}

/* *fits: the small form can take it. */
static int insert_small(struct value *stream, const struct draft *draft, bool *fits)
{
    struct stream_iter iter;
    uint64_t base_ms = root_at(stream)->base_ms;
    size_t need = entry_size(draft_content(draft, base_ms));
    uint32_t len = stream->len;
    *fits = root_at(stream)->count > 0 && root_at(stream)->count < draft->chunk_entries &&
            draft->id.ms >= base_ms && len - STREAM_EMPTY_AREA + need <= STREAM_SMALL_MAX;
    if (!*fits) return VALUE_OK;
    stream_iter_seek(stream, draft->id, false, &iter);
    size_t at = (size_t)(iter.at - stream->bytes);
    if (!stream->resize(stream, len + (uint32_t)need)) return VALUE_NO_MEMORY;
    insert_at(draft, base_ms, stream->bytes + at, stream->bytes + len);
    return VALUE_OK;
}

int stream_insert_packed(struct value *stream, uint32_t chunk_entries, struct stream_id id,
                         struct slice fields)
{
    bool fits = false;
    CHECK(fields.len <= STREAM_FIELDS_MAX);
    if (stream_id_compare(id, root_at(stream)->last) > 0)
        return stream_append_packed(stream, chunk_entries, id, fields);
    struct draft draft = {.id = id,
                          .packed = fields.ptr,
                          .fields_len = (uint32_t)fields.len,
                          .chunk_entries = chunk_entries,
                          .meta_bytes = meta_bytes_of(stream->slab)};
    if (root_at(stream)->tag == TAG_SMALL) {
        if (insert_small(stream, &draft, &fits) != VALUE_OK) return VALUE_NO_MEMORY;
        if (!fits && become_large(stream, chunk_entries) != VALUE_OK) return VALUE_NO_MEMORY;
    }
    struct slice stored;
    bool is_empty = root_at(stream)->count == 0;
    if (!fits &&
        (is_empty ? append_chunk(stream, &draft, &stored) : insert_large(stream, &draft)) != VALUE_OK) {
        become_small(stream);
        return VALUE_NO_MEMORY;
    }
    struct root *root = root_at(stream);
    root->count++;
    root->added++;
    root_forget(root);
    return VALUE_OK;
}

/* ---- removing ---- */

static void remove_small(struct value *stream, uint32_t at, uint32_t size)
{
    uint32_t tail = stream->len - at - size;
    memmove(stream->bytes + at, stream->bytes + at + size, tail);
    CHECK(stream->resize(stream, at + tail));
}

static void remove_large(struct slab *slab, struct stream_directory *directory, uint32_t index, uint32_t at,
                         uint32_t size)
{
    struct stream_chunk *chunk = chunk_of(slab, directory, index);
    if (--chunk->count == 0) {
        directory->bytes -= slab_rounded(stream_chunk_size(chunk->cap));
        slab_free(slab, slot_at(directory, index)->chunk, stream_chunk_size(chunk->cap));
        directory->count--;
        if (index == 0)
            directory->begin++;
        else
            memmove(slot_at(directory, index), slot_at(directory, index + 1),
                    (directory->count - index) * sizeof(struct slot));
        return;
    }
    uint32_t front = at - chunk->begin, back = chunk->end - at - size;
    if (front < back) {
        memmove(chunk->data + chunk->begin + size, chunk->data + chunk->begin, front);
        chunk->begin += size;
    } else {
        memmove(chunk->data + at, chunk->data + at + size, back);
        chunk->end -= size;
    }
}

bool stream_remove(struct value *stream, struct stream_id id, bool deleted)
{
    struct stream_iter iter;
    struct stream_entry entry;
    stream_iter_seek(stream, id, false, &iter);
    if (!stream_iter_next(&iter, &entry) || stream_id_compare(entry.id, id) != 0) return false;
    const uint8_t *at = entry_before(iter.at); /* in the run where next() found it */
    uint32_t size = (uint32_t)(iter.at - at);
    struct root root = root_read(stream);
    root.count--;
    root_forget(&root);
    if (deleted && stream_id_compare(id, root.max_deleted) > 0) root.max_deleted = id;
    root_write(stream, &root);
    if (root.tag == TAG_SMALL) {
        remove_small(stream, (uint32_t)(at - stream->bytes), size);
        return true;
    }
    const struct stream_chunk *chunk = chunk_of(stream->slab, iter.directory, iter.index);
    remove_large(stream->slab, iter.directory, iter.index, (uint32_t)(at - chunk->data), size);
    become_small(stream);
    return true;
}

/* ---- trimming ---- */

#define LOOK_AHEAD 8u

/* Chunks at the front of a directory. */
struct front {
    uint32_t chunks;
    uint64_t entries, bytes;
};

static bool is_below(const struct slab *slab, struct stream_directory *directory, uint32_t index,
                     struct stream_id id)
{
    if (index + 1 < directory->count && stream_id_compare(slot_at(directory, index + 1)->lowest, id) <= 0)
        return true;
    const struct stream_chunk *chunk = chunk_of(slab, directory, index);
    struct stream_entry last;
    read_entry(entry_before(chunk->data + chunk->end), chunk->base_ms, &last);
    return stream_id_compare(last.id, id) < 0;
}

/* Do the first `entries` of `count` exceed what one call may take, or have some to stay for their number? */
static bool is_too_much(const struct stream_trim *trim, uint64_t count, uint64_t before, uint64_t entries)
{
    if (trim->limit && (MUTANT(xtrim_over_limit) ? before : entries) > trim->limit) return true;
    return trim->strategy == STREAM_TRIM_MAXLEN && count - entries < trim->maxlen;
}

static struct front front_to_cut(const struct slab *slab, struct stream_directory *directory, uint64_t count,
                                 const struct stream_trim *trim)
{
    struct front front = {0};
    for (; front.chunks < directory->count; front.chunks++) {
        uint64_t entries = front.entries + chunk_of(slab, directory, front.chunks)->count;
        if (is_too_much(trim, count, front.entries, entries)) break;
        if (trim->strategy == STREAM_TRIM_MINID && !is_below(slab, directory, front.chunks, trim->minid))
            break;
        if (front.chunks + LOOK_AHEAD < directory->count)
            __builtin_prefetch(chunk_of(slab, directory, front.chunks + LOOK_AHEAD));
        front.entries = entries;
        front.bytes += slab_rounded(stream_chunk_size(chunk_of(slab, directory, front.chunks)->cap));
    }
    return front;
}

/* Cuts a directory in two: the shorter part moves into a new one. Returns that of the front; 0: no memory,
 * nothing changed. */
static slab_handle directory_cut(struct slab *slab, slab_handle *handle, const struct front *front)
{
    struct stream_directory *directory = directory_at(slab, *handle);
    uint32_t behind = directory->count - front->chunks;
    uint32_t moved = front->chunks < behind ? front->chunks : behind;
    uint32_t cap = moved < DIRECTORY_NEW ? DIRECTORY_NEW : moved;
    slab_handle fresh = slab_alloc(slab, directory_size(cap)), old = *handle;
    if (!fresh) return 0;
    struct stream_directory *to = directory_at(slab, fresh);
    *to = (struct stream_directory){.cap = cap, .count = moved};
    bool front_moves = moved == front->chunks;
    memcpy(to->slots, slot_at(directory, front_moves ? 0 : front->chunks), moved * sizeof(struct slot));
    to->bytes = front_moves ? front->bytes : directory->bytes - front->bytes;
    directory->bytes -= to->bytes;
    directory->count -= moved;
    if (front_moves) directory->begin += moved;
    *handle = front_moves ? old : fresh;
    return front_moves ? fresh : old;
}

static void front_free(struct slab *slab, struct stream_directory *directory, const struct front *front)
{
    for (uint32_t i = 0; i < front->chunks; i++)
        slab_free(slab, slot_at(directory, i)->chunk, stream_chunk_size(chunk_of(slab, directory, i)->cap));
    directory->begin += front->chunks;
    directory->count -= front->chunks;
    directory->bytes -= front->bytes;
}

static uint64_t cut_large(struct value *stream, const struct stream_trim *trim, struct root *gone)
{
    struct slab *slab = stream->slab;
    struct root *root = root_at(stream);
    slab_handle handle = root->directory;
    struct stream_directory *directory = directory_at(slab, handle);
    struct front front = front_to_cut(slab, directory, root->count, trim);
    if (front.chunks == 0) {
        uint32_t oldest = chunk_of(slab, directory, 0)->count;
        root->oldest_count = (uint16_t)(oldest < UINT16_MAX ? oldest : UINT16_MAX);
        return 0;
    }
    if (front.chunks > LIMIT(stream_cut)) gone->directory = directory_cut(slab, &handle, &front);
    if (!gone->directory) front_free(slab, directory, &front);
    gone->tag = gone->directory ? TAG_LARGE : TAG_SMALL;
    gone->count = front.entries;
    root->directory = handle;
    root->count -= front.entries;
    root_forget(root);
    become_small(stream);
    return front.entries;
}

/* The small form counts as one chunk. */
static uint64_t cut_small(struct value *stream, const struct stream_trim *trim)
{
    struct stream_entry last;
    uint64_t count = stream_count(stream);
    if (!stream_last(stream, &last) || is_too_much(trim, count, 0, count)) return 0;
    if (trim->strategy == STREAM_TRIM_MINID && stream_id_compare(last.id, trim->minid) >= 0) return 0;
    CHECK(stream->resize(stream, STREAM_EMPTY_AREA));
    root_at(stream)->count = 0;
    root_forget(root_at(stream));
    return count;
}

uint64_t stream_cut(struct value *stream, const struct stream_trim *trim, uint8_t cut[STREAM_EMPTY_AREA])
{
    const struct root *root = root_at(stream);
    struct root *gone = memset(cut, 0, STREAM_EMPTY_AREA);
    if (is_too_much(trim, root->count, 0, root->oldest_count)) return 0;
    return root->tag == TAG_LARGE ? cut_large(stream, trim, gone) : cut_small(stream, trim);
}

/* ---- reading ---- */

uint64_t stream_count(const struct value *stream)
{
    return root_read(stream).count;
}

struct stream_id stream_last_id(const struct value *stream)
{
    return root_read(stream).last;
}

struct stream_state stream_state(const struct value *stream)
{
    struct root root = root_read(stream);
    return (struct stream_state){.last = root.last, .max_deleted = root.max_deleted, .added = root.added};
}

void stream_set_state(struct value *stream, const struct stream_state *state)
{
    struct root root = root_read(stream);
    DCHECK(state->added >= root.count && stream_id_compare(state->last, state->max_deleted) >= 0);
    root.last = state->last;
    root.max_deleted = state->max_deleted;
    root.added = state->added;
    root_write(stream, &root);
}

static void iter_enter(struct stream_iter *iter, uint32_t index, bool at_end)
{
    const struct stream_chunk *chunk = chunk_of(iter->slab, iter->directory, index);
    iter->index = index;
    iter->base_ms = chunk->base_ms;
    iter->begin = chunk->data + chunk->begin;
    iter->end = chunk->data + chunk->end;
    iter->at = at_end ? iter->end : iter->begin;
}

/* The place behind the entries of the run whose ID is < id, or (after) <= id. Decodes no more than it must:
 * this is most of what reading a few entries costs. */
static const uint8_t *skip_lower(const struct stream_iter *iter, struct stream_id id, bool after)
{
    const uint8_t *at = iter->at;
    if (id.ms < iter->base_ms) return at;
    while (at != iter->end) {
        uint64_t len, ms, seq;
        const uint8_t *content = varint_read(at, &len), *behind_ms = varint_read(content, &ms);
        if (ms >= id.ms - iter->base_ms) {
            varint_read(behind_ms, &seq);
            if (ms > id.ms - iter->base_ms || seq > id.seq || (seq == id.seq && !after)) break;
        }
        size_t front = (size_t)(content - at) + len;
        at += front + (LIKELY(front < 128) ? 1 : varint_size(front));
    }
    return at;
}

void stream_iter_seek(const struct value *stream, struct stream_id id, bool after, struct stream_iter *iter)
{
    struct root root = root_read(stream);
    bool past_all = stream_id_compare(id, root.last) > 0;
    *iter = (struct stream_iter){
        .slab = stream->slab, .meta_bytes = meta_bytes_of(stream->slab), .base_ms = root.base_ms};
    if (root.tag == TAG_LARGE) {
        iter->directory = directory_at(stream->slab, root.directory);
        if (iter->directory->count == 0) return; /* never outside this file */
        uint32_t last = iter->directory->count - 1;
        iter_enter(iter, past_all ? last : directory_find(iter->directory, id), past_all);
    } else {
        iter->begin = stream->bytes + STREAM_EMPTY_AREA;
        iter->end = stream->bytes + stream->len;
        iter->at = past_all ? iter->end : iter->begin;
    }
    iter->at = skip_lower(iter, id, after);
}

bool stream_iter_next(struct stream_iter *iter, struct stream_entry *entry)
{
    MARK("work.stream");
    if (iter->at == iter->end) {
        if (!iter->directory || iter->index + 1 >= iter->directory->count) return false;
        iter_enter(iter, iter->index + 1, false);
    }
    iter->at = read_entry(iter->at, iter->base_ms, entry);
    entry->fields.len -= iter->meta_bytes;
    return true;
}

bool stream_iter_prev(struct stream_iter *iter, struct stream_entry *entry)
{
    if (iter->at == iter->begin) {
        if (!iter->directory || iter->index == 0) return false;
        iter_enter(iter, iter->index - 1, true);
    }
    iter->at = entry_before(iter->at);
    read_entry(iter->at, iter->base_ms, entry);
    entry->fields.len -= iter->meta_bytes;
    return true;
}

bool stream_first(const struct value *stream, struct stream_entry *entry)
{
    struct stream_iter iter;
    stream_iter_seek(stream, (struct stream_id){0}, false, &iter);
    return stream_iter_next(&iter, entry);
}

bool stream_last(const struct value *stream, struct stream_entry *entry)
{
    struct stream_iter iter;
    stream_iter_seek(stream, STREAM_ID_MAX, true, &iter);
    return stream_iter_prev(&iter, entry);
}

bool stream_find(const struct value *stream, struct stream_id id, struct stream_entry *entry)
{
    struct stream_iter iter;
    stream_iter_seek(stream, id, false, &iter);
    return stream_iter_next(&iter, entry) && stream_id_compare(entry->id, id) == 0;
}

uint64_t stream_count_behind(const struct value *stream, struct stream_id id)
{
    struct stream_iter iter;
    struct stream_entry entry;
    uint64_t count = 0;
    bool more;
    stream_iter_seek(stream, id, true, &iter);
    const uint32_t run = iter.index;
    while ((more = stream_iter_next(&iter, &entry)) && iter.index == run) count++;
    for (uint32_t i = iter.index; more && i < iter.directory->count; i++)
        count += chunk_of(stream->slab, iter.directory, i)->count;
    return count;
}

uint32_t stream_chunks(const struct value *stream)
{
    struct root root = root_read(stream);
    return root.tag == TAG_LARGE ? directory_at(stream->slab, root.directory)->count : root.count > 0;
}

/* ---- the whole ---- */

static int copy_chunk(const struct value *from, struct value *to, uint32_t index)
{
    struct stream_directory *source = directory_at(from->slab, root_read(from).directory);
    const struct stream_chunk *chunk = chunk_of(from->slab, source, index);
    slab_handle handle = slab_alloc(to->slab, stream_chunk_size(chunk->cap));
    if (!handle) return VALUE_NO_MEMORY;
    struct stream_chunk *copy = slab_ptr(to->slab, handle);
    *copy = *chunk;
    memcpy(copy->data + chunk->begin, chunk->data + chunk->begin, chunk->end - chunk->begin);
    struct stream_directory *directory = directory_at(to->slab, root_read(to).directory);
    directory_push(to->slab, directory, slot_at(source, index)->lowest, handle);
    return VALUE_OK;
}

static int copy_entries(const struct value *from, struct value *to, uint32_t *cursor, uint32_t *work)
{
    struct root root = root_read(from);
    root.groups = 0;
    root_forget(&root);
    if (root.tag == TAG_SMALL) {
        if (!to->resize(to, from->len)) return VALUE_NO_MEMORY;
        memcpy(to->bytes, from->bytes, from->len);
        root_write(to, &root);
        return VALUE_OK;
    }
    uint32_t count = directory_at(from->slab, root.directory)->count;
    if (*cursor == 0) {
        uint32_t cap = count < DIRECTORY_NEW ? DIRECTORY_NEW : count;
        if (!to->resize(to, STREAM_EMPTY_AREA)) return VALUE_NO_MEMORY;
        root.directory = slab_alloc(to->slab, directory_size(cap));
        if (!root.directory) return VALUE_NO_MEMORY;
        *directory_at(to->slab, root.directory) = (struct stream_directory){.cap = cap};
        root_write(to, &root);
    }
    int result = VALUE_OK;
    for (; result == VALUE_OK && *cursor < count; ++*cursor, value_work_done(work, COPY_WORK)) {
        if (*work == 0) return VALUE_MORE;
        result = copy_chunk(from, to, *cursor);
    }
    return result;
}

int stream_copy_some(const struct value *from, struct value *to, uint32_t *cursor, uint32_t *work)
{
    CHECK(from->slab->has_meta == to->slab->has_meta);
    int result = copy_entries(from, to, cursor, work);
    return result == VALUE_OK && !stream_groups_copy(from, to) ? VALUE_NO_MEMORY : result;
}

void stream_free(struct value *stream)
{
    uint32_t work = UINT32_MAX;
    CHECK(stream_groups_free_some(stream, &work));
    struct root root = root_read(stream);
    if (root.tag == TAG_LARGE) free_large(stream->slab, root.directory);
    CHECK(stream->resize(stream, STREAM_EMPTY_AREA));
    memset(stream->bytes, 0, STREAM_EMPTY_AREA);
}

bool stream_free_some(struct value *stream, uint32_t *cursor, uint32_t *work)
{
    if (!stream_groups_free_some(stream, work)) return false;
    struct root root = root_read(stream);
    struct slab *slab = stream->slab;
    if (root.tag != TAG_LARGE) return true;
    struct stream_directory *directory = directory_at(slab, root.directory);
    for (; directory->count > 0; value_work_done(work, 4)) { /* a page goes back to the system at times */
        if (*work == 0) return false;
        uint32_t cap = chunk_of(slab, directory, directory->count - 1)->cap;
        slab_free(slab, slot_at(directory, directory->count - 1)->chunk, stream_chunk_size(cap));
        directory->count--;
    }
    free_large(slab, root.directory);
    root.tag = TAG_SMALL;
    root_write(stream, &root);
    return true;
}

/* *cursor counts groups and what is in them first, from GROUPS_END on producers, and from PRODUCERS_END on
 * chunks. */
#define GROUPS_END    ((uint64_t)2 << 62)
#define PRODUCERS_END ((uint64_t)3 << 62)

static bool compact_chunks(struct value *stream, uint64_t *cursor, uint32_t *work)
{
    struct root root = root_read(stream);
    struct slab *slab = stream->slab;
    if (root.tag != TAG_LARGE) return true;
    if (*cursor == 0)
        root.directory =
            slab_relocate(slab, root.directory, directory_size(directory_at(slab, root.directory)->cap));
    root_forget(&root);
    root_write(stream, &root);
    struct stream_directory *directory = directory_at(slab, root.directory);
    for (; *cursor < directory->count; ++*cursor, value_work_done(work, 1)) {
        if (*work == 0) return false;
        struct slot *slot = slot_at(directory, (uint32_t)*cursor);
        uint32_t cap = chunk_of(slab, directory, (uint32_t)*cursor)->cap;
        slot->chunk = slab_relocate(slab, slot->chunk, stream_chunk_size(cap));
    }
    return true;
}

bool stream_compact_some(struct value *stream, uint64_t *cursor, uint32_t *work)
{
    if (*cursor < GROUPS_END) {
        if (!stream_groups_compact_some(stream, cursor, work)) return false;
        *cursor = GROUPS_END;
    }
    if (*cursor < PRODUCERS_END) {
        uint64_t at = *cursor - GROUPS_END;
        bool is_through = stream_producers_compact_some(stream, &at, work);
        *cursor = is_through ? PRODUCERS_END : GROUPS_END + at;
        if (!is_through) return false;
    }
    uint64_t chunk = *cursor - PRODUCERS_END;
    bool done = compact_chunks(stream, &chunk, work);
    *cursor = PRODUCERS_END + chunk;
    return done;
}

size_t stream_memory(const struct value *stream)
{
    struct root root = root_read(stream);
    size_t groups = stream_groups_memory(stream);
    if (root.tag == TAG_SMALL) return groups;
    const struct stream_directory *directory = directory_at(stream->slab, root.directory);
    return groups + directory->bytes + slab_rounded(directory_size(directory->cap));
}

void stream_verify(const struct value *stream)
{
    struct root root = root_read(stream);
    struct stream_iter iter;
    struct stream_entry entry;
    struct stream_id before = {0};
    uint64_t count = 0, bytes = 0, in_chunks = 0;
    uint32_t index = 0;
    CHECK(root.tag == TAG_LARGE || stream->len - STREAM_EMPTY_AREA <= STREAM_SMALL_MAX);
    CHECK(root.tag == TAG_SMALL || (stream->len == STREAM_EMPTY_AREA && root.count > 0));
    for (stream_iter_seek(stream, before, false, &iter); stream_iter_next(&iter, &entry); count++) {
        CHECK(stream_id_compare(entry.id, before) > 0 && stream_fields_check(entry.fields));
        CHECK(!stream->slab->has_meta || meta_after(entry.fields).len == META_FRESH);
        if (iter.directory) {
            struct stream_id lowest = slot_at(iter.directory, iter.index)->lowest;
            CHECK(stream_id_compare(lowest, entry.id) <= 0);
            CHECK(iter.index == index || stream_id_compare(lowest, before) > 0);
            index = iter.index;
        }
        before = entry.id;
    }
    CHECK(count == root.count && count <= root.added && stream_id_compare(before, root.last) <= 0);
    for (uint32_t i = 0; iter.directory && i < iter.directory->count; i++) {
        const struct stream_chunk *chunk = chunk_of(stream->slab, iter.directory, i);
        /* Metadata is inside the content, so these are plain entries. */
        CHECK(entry_skip(chunk->data + chunk->begin, chunk->count, false) == chunk->data + chunk->end);
        CHECK(entry_skip_back(chunk->data + chunk->end, chunk->count) == chunk->data + chunk->begin);
        CHECK(chunk->begin < chunk->end && chunk->end <= chunk->cap);
        bytes += slab_rounded(stream_chunk_size(chunk->cap));
        in_chunks += chunk->count;
    }
    if (iter.directory) CHECK(bytes == iter.directory->bytes && in_chunks == count);
    uint32_t oldest =
        iter.directory ? chunk_of(stream->slab, iter.directory, 0)->count : (uint32_t)root.count;
    CHECK(root.oldest_count <= oldest);
    if (iter.directory && root.newest) CHECK(root.newest == newest_chunk(stream->slab, root.directory));
    stream_groups_verify(stream);
}
