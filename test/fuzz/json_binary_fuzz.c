/* RedisJSON's binary forms: any bytes are refused, or become JSON text of a bounded length. */
#include "json/exchange/exchange.h"
#include "json/text/parse.h"
#include "store/rdb/rdb_reader.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_text(bool is_read, struct buffer *text, size_t size)
{
    struct buffer scratch = {0};
    struct json_parsed parsed;
    /* LZF makes at most 88 bytes of one, and an escape six. A longer input may be too deep. */
    CHECK(buffer_len(text) <= 600 * size);
    if (is_read && size <= JSON_DEPTH_MAX)
        CHECK(json_parse((struct slice){text->begin, buffer_len(text)}, &scratch, &parsed));
    buffer_free(&scratch);
    buffer_free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct rdb_reader reader = {.at = data, .end = data + size};
    struct buffer text = {0};
    check_text(json_from_cbor((struct slice){(const char *)data, size}, &text), &text, size);
    check_text(json_from_nodes(&reader, &text), &text, size);
    rdb_reader_free(&reader);
    return 0;
}
