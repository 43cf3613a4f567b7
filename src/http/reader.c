/* See reader.h. The library's parser lives in `library`, and its `data` points back to the reader. */
#include "http/reader.h"

#include <string.h>

#ifdef WEFT_LLHTTP
#include <llhttp.h>
typedef llhttp_t parser_t;
typedef llhttp_settings_t settings_t;
#else
#include <http_parser.h>
typedef http_parser parser_t;
typedef http_parser_settings settings_t;
#endif

static_assert(sizeof(parser_t) <= sizeof((struct http_reader){0}.library), "the parser fits");

/* ---- what differs between the libraries ---- */

static enum http_reader_method method_of(unsigned method)
{
    switch (method) {
    case HTTP_GET: return HTTP_METHOD_GET;
    case HTTP_HEAD: return HTTP_METHOD_HEAD;
    case HTTP_POST: return HTTP_METHOD_POST;
    default: return HTTP_METHOD_OTHER;
    }
}

#ifdef WEFT_LLHTTP

static void start(parser_t *parser, enum http_reader_kind kind, const settings_t *settings)
{
    llhttp_init(parser, kind == HTTP_READS_REQUESTS ? HTTP_REQUEST : HTTP_RESPONSE, settings);
}

static void describe(struct http_reader *reader, parser_t *parser)
{
    reader->method = method_of(llhttp_get_method(parser));
    reader->status = llhttp_get_status_code(parser);
    reader->major = llhttp_get_http_major(parser);
    reader->minor = llhttp_get_http_minor(parser);
    reader->is_upgrade = llhttp_get_upgrade(parser);
}

static bool keeps_alive(const parser_t *parser)
{
    return llhttp_should_keep_alive(parser);
}

static int pause_in_callback(parser_t *parser)
{
    return HPE_PAUSED;
}

/* Health checks made with echo and nc end their lines with a bare LF, which http-parser accepts. llhttp's
 * lenient modes mistake that at the end of a request line, so it gets a head line by line, with each CR. */
static size_t execute(parser_t *parser, const settings_t *settings, const char *data, size_t len,
                      bool *failed)
{
    struct http_reader *reader = parser->data;
    llhttp_errno_t error = len ? HPE_OK : llhttp_finish(parser);
    size_t parsed = 0;
    while (parsed < len && error == HPE_OK) {
        const char *piece = data + parsed;
        const char *lf = reader->is_in_body ? NULL : memchr(piece, '\n', len - parsed);
        const bool is_lf = lf && *piece == '\n';
        const size_t piece_len = !lf ? len - parsed : is_lf ? 1 : (size_t)(lf - piece);
        if (is_lf && !reader->is_after_cr) error = llhttp_execute(parser, "\r", 1);
        if (error != HPE_OK) break;
        reader->is_after_cr = piece[piece_len - 1] == '\r';
        error = llhttp_execute(parser, piece, piece_len);
        parsed += error == HPE_OK ? piece_len : (size_t)(llhttp_get_error_pos(parser) - piece);
    }
    *failed = error != HPE_OK && error != HPE_PAUSED;
    return parsed;
}

#else

static void start(parser_t *parser, enum http_reader_kind kind, const settings_t *settings)
{
    http_parser_init(parser, kind == HTTP_READS_REQUESTS ? HTTP_REQUEST : HTTP_RESPONSE);
}

/* http_parser.h documents these fields as readable. */
static void describe(struct http_reader *reader, parser_t *parser)
{
    reader->method = method_of(parser->method);
    reader->status = parser->status_code;
    reader->major = parser->http_major;
    reader->minor = parser->http_minor;
    reader->is_upgrade = parser->upgrade;
}

static bool keeps_alive(const parser_t *parser)
{
    return http_should_keep_alive(parser);
}

static int pause_in_callback(parser_t *parser)
{
    http_parser_pause(parser, 1);
    return 0;
}

static size_t execute(parser_t *parser, const settings_t *settings, const char *data, size_t len,
                      bool *failed)
{
    size_t parsed = http_parser_execute(parser, settings, len ? data : "", len);
    *failed = HTTP_PARSER_ERRNO(parser) != HPE_OK && HTTP_PARSER_ERRNO(parser) != HPE_PAUSED;
    return len ? parsed : 0;
}

#endif

/* ---- the library's callbacks ---- */

static int on_begin(parser_t *parser)
{
    const struct http_reader *reader = parser->data;
    return reader->calls->on_begin ? reader->calls->on_begin(reader->user) : 0;
}

static int on_path(parser_t *parser, const char *at, size_t len)
{
    const struct http_reader *reader = parser->data;
    return reader->calls->on_path ? reader->calls->on_path(reader->user, at, len) : 0;
}

static int on_name(parser_t *parser, const char *at, size_t len)
{
    const struct http_reader *reader = parser->data;
    return reader->calls->on_name ? reader->calls->on_name(reader->user, at, len) : 0;
}

static int on_value(parser_t *parser, const char *at, size_t len)
{
    const struct http_reader *reader = parser->data;
    return reader->calls->on_value ? reader->calls->on_value(reader->user, at, len) : 0;
}

static int on_head(parser_t *parser)
{
    struct http_reader *reader = parser->data;
    describe(reader, parser);
    reader->is_in_body = true;
    return reader->calls->on_head ? reader->calls->on_head(reader->user) : 0;
}

static int on_body(parser_t *parser, const char *at, size_t len)
{
    const struct http_reader *reader = parser->data;
    return reader->calls->on_body ? reader->calls->on_body(reader->user, at, len) : 0;
}

static int on_end(parser_t *parser)
{
    struct http_reader *reader = parser->data;
    reader->keeps_alive = keeps_alive(parser);
    reader->is_in_body = false;
    return reader->calls->on_end && reader->calls->on_end(reader->user) ? pause_in_callback(parser) : 0;
}

static const settings_t settings = {.on_message_begin = on_begin,
                                    .on_url = on_path,
                                    .on_header_field = on_name,
                                    .on_header_value = on_value,
                                    .on_headers_complete = on_head,
                                    .on_body = on_body,
                                    .on_message_complete = on_end};

/* ---- the reader ---- */

void http_reader_init(struct http_reader *reader, enum http_reader_kind kind,
                      const struct http_reader_calls *calls, void *user)
{
    *reader = (struct http_reader){.calls = calls, .user = user};
    parser_t *parser = (parser_t *)reader->library;
    start(parser, kind, &settings);
    parser->data = reader;
}

size_t http_reader_feed(struct http_reader *reader, const char *data, size_t len)
{
    parser_t *parser = (parser_t *)reader->library;
    size_t parsed = execute(parser, &settings, data, len, &reader->has_failed);
    if (reader->has_failed) describe(reader, parser);
    return parsed;
}
