/* What the layer (io_tls.c) needs of whoever does the encryption: OpenSSL (tls_openssl.c), or in the
 * simulator what stands in for it (tls_standin.c). Neither does I/O: they read and write a `struct
 * tls_wire`. Only src/io includes this. */
#ifndef WEFT_IO_TLS_TLS_CIPHER_H
#define WEFT_IO_TLS_TLS_CIPHER_H

#include "io/tls/tls.h"

#include <stdatomic.h>

#define TLS_RECORD_BYTES 16384 /* of plain text in one record at most */
#define TLS_RECORD_MORE  256   /* what encryption adds to it, at most */
#define TLS_BUFFER_BYTES (4 * (TLS_RECORD_BYTES + TLS_RECORD_MORE))

#define TLS_PLAIN_PEER_ALERT "\x15\x03\x03\x00\x02\x02\x46" /* a record: fatal alert, protocol_version */

/* Encrypted bytes on their way out. */
struct tls_buffer {
    struct tls_buffer *next; /* of those that are free */
    size_t len;
    uint8_t bytes[TLS_BUFFER_BYTES];
};

/* What the ends of an io's connections read from and write to, one after the other. */
struct tls_wire {
    const uint8_t *in; /* received and not read yet */
    size_t in_len;
    struct tls_buffer *out; /* never NULL while an end is working */
};

/* One end of one connection's encryption. */
struct tls_end;

struct tls_context {
    const struct tls_cipher *cipher;
    int64_t expires_s; /* tls_context_expires_s() */
    bool has_ca;
    _Atomic int users;
};

struct tls_cipher {
    void (*destroy)(struct tls_context *context);
    /* `host`: whom it connects to; NULL: it accepts. NULL: no memory. */
    struct tls_end *(*open)(struct tls_context *context, const char *host);
    void (*close)(struct tls_end *end);
    void (*attach)(struct tls_end *end, struct tls_wire *wire); /* before all else, and after each move */
    int (*shake)(struct tls_end *end); /* 1: the handshake is done. 0: more of the peer is wanted. -EPROTO */
    /* One record at most; `room` >= TLS_RECORD_BYTES. 0: the peer has said that it ends. -EAGAIN: more of the
     * peer is wanted. -EPROTO. */
    int64_t (*read)(struct tls_end *end, uint8_t *to, size_t room);
    bool (*write)(struct tls_end *end, const void *bytes, size_t len); /* one record; false: it is broken */
    void (*finish)(struct tls_end *end); /* tells the peer that this is the end */
    bool (*peer_name)(struct tls_end *end, enum tls_name which, char *buf, size_t size);
    const char *(*distrust)(
        struct tls_end *end); /* what is wrong with the peer's certificate; NULL: nothing */
    const char *(*failure)(struct tls_end *end); /* io_tls_failure() */
};

/* For both ends. NULL: no memory. */
struct tls_context *tls_standin_create(void);

#endif
