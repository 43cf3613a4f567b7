/* See config_encoding.h. UTF-16 is converted here because iconv's modules are absent from small images. */
#include "config/config_encoding.h"

#include "base/check.h"
#include "config/config_text.h"

#define UTF8_BOM SLICE("\xef\xbb\xbf")

static struct slice skip_prefix(struct slice text, struct slice prefix)
{
    return slice_has_prefix(text, prefix) ? (struct slice){text.ptr + prefix.len, text.len - prefix.len}
                                          : text;
}

static void append_utf8(struct config_text *out, uint32_t code)
{
    static const uint8_t first_bits[] = {0, 0xc0, 0xe0, 0xf0};
    size_t more = (size_t)(code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    char bytes[4] = {(char)(first_bits[more] | code >> (6 * more))};
    for (size_t i = 1; i <= more; i++) bytes[i] = (char)(0x80 | (code >> (6 * (more - i)) & 0x3f));
    config_text_append(out, (struct slice){bytes, more + 1});
}

static uint32_t utf16_unit(struct slice text, size_t at, bool is_big_endian)
{
    uint32_t first = (uint8_t)text.ptr[at];
    uint32_t second = (uint8_t)text.ptr[at + 1];
    return is_big_endian ? first << 8 | second : second << 8 | first;
}

static const char *decode_utf16(struct slice text, bool is_big_endian, struct config_text *out)
{
    static const char damaged[] = "it begins as UTF-16, but is not valid UTF-16; save it as UTF-8";
    if (text.len % 2) return damaged;
    for (size_t at = 0; at < text.len; at += 2) {
        uint32_t code = utf16_unit(text, at, is_big_endian);
        if (code >= 0xd800 && code <= 0xdfff) {
            at += 2;
            uint32_t low = at < text.len ? utf16_unit(text, at, is_big_endian) : 0;
            if (code >= 0xdc00 || low < 0xdc00 || low > 0xdfff) return damaged;
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        append_utf8(out, code);
    }
    return NULL;
}

/* Without a mark, UTF-16 shows by the zero half of each ASCII character. `half`: 0 or 1. */
static bool looks_like_utf16(struct slice file, size_t half)
{
    size_t ascii = 0;
    for (size_t at = 0; at + 1 < file.len; at += 2) ascii += !file.ptr[at + half] && file.ptr[at + 1 - half];
    return ascii >= 2 && ascii * 2 > file.len / 4 * 3;
}

const char *config_decode(struct slice file, struct config_text *out)
{
    const struct slice little = SLICE("\xff\xfe");
    const struct slice big = SLICE("\xfe\xff");
    if (slice_has_prefix(file, SLICE("\xff\xfe\0\0")) || slice_has_prefix(file, SLICE("\0\0\xfe\xff")))
        return "it is encoded as UTF-32; save it as UTF-8";
    if (slice_has_prefix(file, little) || looks_like_utf16(file, 1))
        return decode_utf16(skip_prefix(file, little), false, out);
    if (slice_has_prefix(file, big) || looks_like_utf16(file, 0))
        return decode_utf16(skip_prefix(file, big), true, out);
    config_text_append(out, skip_prefix(file, UTF8_BOM));
    return NULL;
}

struct config_lines config_lines_of(struct slice text)
{
    size_t line_feeds = 0;
    size_t lone_returns = 0;
    for (size_t i = 0; i < text.len; i++) {
        line_feeds += text.ptr[i] == '\n';
        lone_returns += text.ptr[i] == '\r' && (i + 1 == text.len || !strchr("\r\n", text.ptr[i + 1]));
    }
    return (struct config_lines){.rest = text, .cr_ends = lone_returns > line_feeds};
}

bool config_lines_next(struct config_lines *lines, struct slice *line)
{
    if (lines->rest.len == 0) return false;
    struct slice rest = skip_prefix(lines->rest, UTF8_BOM);
    size_t len = 0;
    while (len < rest.len && (rest.ptr[len] == ' ' || rest.ptr[len] == '\t')) len++;
    /* In any file a CR ends a comment, which would otherwise hide the setting after it. */
    bool cr_ends = lines->cr_ends || (len < rest.len && rest.ptr[len] == '#');
    while (len < rest.len && rest.ptr[len] != '\n' && !(cr_ends && rest.ptr[len] == '\r')) len++;
    *line = config_trim((struct slice){rest.ptr, len});
    lines->rest =
        skip_prefix(skip_prefix((struct slice){rest.ptr + len, rest.len - len}, SLICE("\r")), SLICE("\n"));
    lines->number++;
    return true;
}

struct slice config_trim_line_ends(struct slice text)
{
    while (text.len && (text.ptr[text.len - 1] == '\n' || text.ptr[text.len - 1] == '\r')) text.len--;
    return text;
}

struct slice config_trim_secret(struct slice secret)
{
    const struct slice trimmed = config_trim_line_ends(secret);
    return trimmed.len ? trimmed : secret;
}

const char *config_invisible_character(struct slice text)
{
    static const struct {
        const char *bytes, *name;
    } characters[] = {{"\n", "a line break"},
                      {"\r", "a carriage return"},
                      {"\xef\xbb\xbf", "a byte-order mark"},
                      {"\xc2\xa0", "a no-break space"},
                      {"\xe2\x80\xaf", "a no-break space"},
                      {"\xe2\x80\x8b", "a zero-width space"}};
    if (text.len == 0) return NULL;
    for (size_t i = 0; i < ARRAY_LEN(characters); i++)
        if (memmem(text.ptr, text.len, characters[i].bytes, strlen(characters[i].bytes)))
            return characters[i].name;
    return config_trim(text).len != text.len ? "a space or tab at its start or end" : NULL;
}
