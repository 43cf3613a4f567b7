/* A buffered byte stream over TCP, TLS or a Unix socket. Each wait is limited by --timeout.
 *
 * A function that returns false has closed the stream, and set `error`. All zeros is a closed stream. */
#ifndef WEFT_TOOLS_ADMIN_STREAM_H
#define WEFT_TOOLS_ADMIN_STREAM_H

#include <openssl/bio.h>

#include "tools/admin/endpoint.h"

struct stream {
    BIO *bio; /* NULL while it is closed */
    int fd;
    size_t begin, end; /* the unread part of `input` */
    char input[16384];
    char error[1024];
};

bool stream_open(struct stream *stream, const struct endpoint *endpoint);
void stream_close(struct stream *stream);
bool stream_fail(struct stream *stream, const char *error);
/* It is open, and the server has neither closed it nor sent anything that is still unread. */
bool stream_is_idle(const struct stream *stream);

bool stream_write(struct stream *stream, const void *bytes, size_t len);
bool stream_read(struct stream *stream, void *bytes, size_t len);
bool stream_read_line(struct stream *stream, char *line, size_t size); /* drops the line ending */

#endif
