/* See settings.h. */
#include "cluster/home/settings.h"

#define FORMAT 1

void home_text_set(struct home_text *text, struct slice value)
{
    CHECK(value.len <= sizeof text->bytes);
    if (value.len) memmove(text->bytes, value.ptr, value.len);
    text->len = value.len;
}

struct slice home_text_read(struct reader *reader)
{
    const struct slice text = read_string(reader);
    reader_require(reader, text.len <= HOME_KEYS_TEXT_MAX);
    return reader->failed ? SLICE("") : text;
}

void home_settings_write(struct buffer *out, const struct home_settings *settings)
{
    write_byte(out, FORMAT);
    write_word(out, settings->written.group);
    write_word(out, settings->written.term);
    write_varint(out, settings->written.index);
    write_string(out, home_text_slice(&settings->patterns));
    write_string(out, home_text_slice(&settings->next));
    write_string(out, home_text_slice(&settings->agreed));
}

bool home_settings_read(struct slice bytes, struct home_settings *settings)
{
    struct reader reader = reader_of(bytes);
    struct home_mark written = {0};
    struct slice texts[3] = {SLICE(""), SLICE(""), SLICE("")};
    if (bytes.len) {
        reader_require(&reader, read_byte(&reader) == FORMAT);
        written.group = read_word(&reader);
        written.term = read_word(&reader);
        written.index = read_varint(&reader);
        for (size_t i = 0; i < ARRAY_LEN(texts); i++) texts[i] = home_text_read(&reader);
        if (reader.failed || reader_has_more(&reader) || !written.group || !written.term) return false;
    }
    settings->written = written;
    home_text_set(&settings->patterns, texts[0]);
    home_text_set(&settings->next, texts[1]);
    home_text_set(&settings->agreed, texts[2]);
    return true;
}
