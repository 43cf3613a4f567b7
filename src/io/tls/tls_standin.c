/* What stands in for OpenSSL in the simulator: handshake, records, tickets and a last word as TLS has them,
 * with checksums in place of secrets, so that a run depends on nothing but its seed and costs little.
 *
 *     client  HELLO ──▶           FINISH ──▶   DATA …
 *     server          ◀── HELLO             ◀── TICKET, DATA …   either: END
 *
 * A record is a header (type, 3, 3, length of the body), the bytes, each changed by its place, and a
 * checksum over type, number and bytes. A record that was broken, lost, repeated or begun by somebody else
 * is -EPROTO. */
#include "io/tls/tls_cipher.h"
#include "base/check.h"
#include "base/hash.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define HEADER_BYTES 5
#define SUM_BYTES    8
#define HELLO_BYTES  200
#define PROOF_BYTES  600 /* of the server: its certificate */
#define TICKET_BYTES 200

enum record_type { RECORD_END = 21, RECORD_HELLO, RECORD_DATA, RECORD_FINISH, RECORD_TICKET };

struct standin {
    struct tls_wire *wire;
    bool accepts, greeted;
    uint32_t sent, received; /* records */
    uint8_t *record;         /* the one that is coming; NULL between two */
    size_t record_len;       /* of it: there already */
};

static struct standin *standin_of(struct tls_end *end)
{
    return (struct standin *)end;
}

static uint8_t change(uint32_t number, size_t at)
{
    return (uint8_t)(0xa5 + number + at);
}

static uint64_t sum(enum record_type type, uint32_t number, const void *bytes, size_t len)
{
    return hash_bytes(bytes, len, (uint64_t)number << 8 | type);
}

static bool put(struct standin *e, enum record_type type, const void *bytes, size_t len)
{
    struct tls_buffer *out = e->wire->out;
    size_t body = len + SUM_BYTES;
    if (out->len + HEADER_BYTES + body > TLS_BUFFER_BYTES) return false;
    uint8_t *to = out->bytes + out->len;
    uint64_t check = sum(type, e->sent, bytes, len);
    memcpy(to, (uint8_t[]){type, 3, 3, (uint8_t)(body >> 8), (uint8_t)body}, HEADER_BYTES);
    for (size_t i = 0; i < len; i++) to[HEADER_BYTES + i] = ((const uint8_t *)bytes)[i] ^ change(e->sent, i);
    memcpy(to + HEADER_BYTES + len, &check, SUM_BYTES);
    out->len += HEADER_BYTES + body;
    e->sent++;
    return true;
}

static bool put_filler(struct standin *e, enum record_type type, size_t len)
{
    static const uint8_t filler[PROOF_BYTES];
    return put(e, type, filler, len);
}

static bool take(struct standin *e, size_t wanted)
{
    struct tls_wire *wire = e->wire;
    size_t step = wanted - e->record_len;
    if (step > wire->in_len) step = wire->in_len;
    memcpy(e->record + e->record_len, wire->in, step);
    e->record_len += step;
    wire->in += step;
    wire->in_len -= step;
    return e->record_len == wanted;
}

/* The type of the next record, whose bytes are in `to` then; 0: it has not come yet. -EPROTO. */
static int get(struct standin *e, uint8_t *to, size_t *len)
{
    if (e->wire->in_len == 0) return 0;
    if (e->record == NULL) e->record = malloc(HEADER_BYTES + TLS_RECORD_BYTES + SUM_BYTES);
    if (e->record == NULL) return -EPROTO;
    if (e->record_len < HEADER_BYTES && !take(e, HEADER_BYTES)) return 0;
    size_t body = (size_t)e->record[3] << 8 | e->record[4];
    if (e->record[1] != 3 || e->record[2] != 3 || body < SUM_BYTES || body > TLS_RECORD_BYTES + SUM_BYTES)
        return -EPROTO;
    if (!take(e, HEADER_BYTES + body)) return 0;
    int type = e->record[0];
    uint64_t check;
    *len = body - SUM_BYTES;
    for (size_t i = 0; i < *len; i++) to[i] = e->record[HEADER_BYTES + i] ^ change(e->received, i);
    memcpy(&check, e->record + HEADER_BYTES + *len, SUM_BYTES);
    if (check != sum((enum record_type)type, e->received, to, *len)) return -EPROTO;
    e->received++;
    e->record_len = 0;
    free(e->record);
    e->record = NULL;
    return type;
}

static struct tls_end *standin_open(struct tls_context *context, const char *host)
{
    struct standin *e = calloc(1, sizeof(*e));
    if (e != NULL) e->accepts = host == NULL;
    return (struct tls_end *)e;
}

static const char *standin_distrust(struct tls_end *end)
{
    return NULL;
}

static void standin_close(struct tls_end *end)
{
    free(standin_of(end)->record);
    free(end);
}

static void standin_attach(struct tls_end *end, struct tls_wire *wire)
{
    standin_of(end)->wire = wire;
}

static int standin_shake(struct tls_end *end)
{
    struct standin *e = standin_of(end);
    uint8_t said[TLS_RECORD_BYTES];
    size_t len;
    if (!e->accepts && !e->greeted)
        return (e->greeted = put_filler(e, RECORD_HELLO, HELLO_BYTES)) ? 0 : -EPROTO;
    int type = get(e, said, &len);
    if (type == 0) return 0;
    if (type != (e->accepts && e->greeted ? RECORD_FINISH : RECORD_HELLO)) return -EPROTO;
    if (!e->accepts) return put_filler(e, RECORD_FINISH, SUM_BYTES) ? 1 : -EPROTO;
    if (e->greeted) return put_filler(e, RECORD_TICKET, TICKET_BYTES) ? 1 : -EPROTO;
    e->greeted = true;
    return put_filler(e, RECORD_HELLO, PROOF_BYTES) ? 0 : -EPROTO;
}

static int64_t standin_read(struct tls_end *end, uint8_t *to, size_t room)
{
    size_t len;
    int type;
    do {
        type = get(standin_of(end), to, &len);
    } while (type == RECORD_TICKET);
    if (type == 0) return -EAGAIN;
    return type == RECORD_DATA ? (int64_t)len : type == RECORD_END ? 0 : -EPROTO;
}

static bool standin_write(struct tls_end *end, const void *bytes, size_t len)
{
    return put(standin_of(end), RECORD_DATA, bytes, len);
}

static void standin_finish(struct tls_end *end)
{
    put_filler(standin_of(end), RECORD_END, 0);
}

static bool standin_peer_name(struct tls_end *end, enum tls_name which, char *buf, size_t size)
{
    return false; /* its clients show no certificate */
}

static void standin_destroy(struct tls_context *context)
{
    free(context);
}

static const struct tls_cipher standin_cipher = {
    .destroy = standin_destroy,
    .open = standin_open,
    .close = standin_close,
    .attach = standin_attach,
    .shake = standin_shake,
    .read = standin_read,
    .write = standin_write,
    .finish = standin_finish,
    .peer_name = standin_peer_name,
    .distrust = standin_distrust,
    .failure = standin_distrust,
};

struct tls_context *tls_standin_create(void)
{
    struct tls_context *context = calloc(1, sizeof(*context));
    if (context != NULL)
        *context = (struct tls_context){
            .cipher = &standin_cipher, .users = 1, .expires_s = INT64_MAX, .has_ca = true};
    return context;
}
