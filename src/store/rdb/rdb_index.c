/* See rdb_index.h. */
#include "store/rdb/rdb_index.h"

#include <stdlib.h>

#include "base/number.h"

#define WORDS_MIN      3
#define WORD_BYTES_MIN (sizeof "$0\r\n\r\n" - 1)

static void write_header(struct buffer *out, char kind, size_t count)
{
    char text[1 + NUMBER_I64_MAX] = {kind};
    buffer_append(out, text, 1 + number_format_u64(text + 1, count));
    BUFFER_APPEND_LITERAL(out, "\r\n");
}

void index_definition_write(struct buffer *out, const struct slice *words, size_t count)
{
    CHECK(count >= WORDS_MIN);
    write_header(out, '*', count);
    for (size_t i = 0; i < count; i++) {
        write_header(out, '$', words[i].len);
        buffer_append(out, words[i].ptr, words[i].len);
        BUFFER_APPEND_LITERAL(out, "\r\n");
    }
}

static bool read_header(struct slice *rest, char kind, uint64_t *count)
{
    const char *end = rest->len && rest->ptr[0] == kind ? memchr(rest->ptr, '\n', rest->len) : NULL;
    const size_t len = end ? (size_t)(end - rest->ptr) + 1 : 0;
    if (len < 4 || end[-1] != '\r' || !number_parse_u64(rest->ptr + 1, len - 3, count)) return false;
    *rest = (struct slice){end + 1, rest->len - len};
    return true;
}

static bool read_words(struct slice rest, struct slice *words, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        uint64_t len;
        if (!read_header(&rest, '$', &len) || rest.len < 2 || len > rest.len - 2) return false;
        if (memcmp(rest.ptr + len, "\r\n", 2) != 0) return false;
        words[i] = (struct slice){rest.ptr, len};
        rest = (struct slice){rest.ptr + len + 2, rest.len - len - 2};
    }
    return !rest.len && (slice_equal(words[0], SLICE(INDEX_CREATE)) ||
                         (slice_equal(words[0], SLICE(INDEX_ALIAS)) && count == WORDS_MIN));
}

struct slice *index_definition_read(struct slice code, size_t *count)
{
    uint64_t announced;
    *count = 0;
    if (!read_header(&code, '*', &announced) || announced < WORDS_MIN ||
        announced > code.len / WORD_BYTES_MIN)
        return NULL;
    struct slice *words = malloc(announced * sizeof *words);
    if (words && !read_words(code, words, announced)) {
        free(words);
        return NULL;
    }
    *count = announced;
    return words;
}
