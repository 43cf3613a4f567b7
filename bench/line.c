/* Plain and encrypted connections (contract in line.h). */
#include "line.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#define RECORD_BYTES 16384

bool line_encrypt(struct line *line, const char **why)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set1_groups_list(context, "X25519:P-256"); /* as most clients do, whatever this machine prefers */
    SSL *tls = SSL_new(context);
    SSL_CTX_free(context); /* tls holds it */
    bool good = SSL_set_fd(tls, line->fd) == 1 && SSL_connect(tls) == 1;
    if (!good) {
        *why = ERR_reason_error_string(ERR_peek_last_error());
        if (*why == NULL) *why = "the TLS handshake failed";
        SSL_free(tls);
        return false;
    }
    line->tls = tls;
    return true;
}

void line_unblock(struct line *line)
{
    fcntl(line->fd, F_SETFL, fcntl(line->fd, F_GETFL) | O_NONBLOCK);
}

void line_close(struct line *line)
{
    if (line->tls != NULL) SSL_free(line->tls);
    close(line->fd);
}

static ssize_t outcome(SSL *tls, int result)
{
    if (result > 0) return result;
    int error = SSL_get_error(tls, result);
    if (error == SSL_ERROR_ZERO_RETURN) return 0;
    errno = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? EAGAIN : EPROTO;
    return -1;
}

ssize_t line_send(struct line *line, const struct iovec *parts, size_t count)
{
    char record[RECORD_BYTES];
    size_t len = 0;
    if (line->tls == NULL) {
        struct msghdr message = {.msg_iov = (struct iovec *)(uintptr_t)parts, .msg_iovlen = count};
        return sendmsg(line->fd, &message, MSG_NOSIGNAL);
    }
    for (size_t i = 0; i < count && len < sizeof record; i++) {
        size_t step = parts[i].iov_len < sizeof record - len ? parts[i].iov_len : sizeof record - len;
        memcpy(record + len, parts[i].iov_base, step);
        len += step;
    }
    return outcome(line->tls, SSL_write(line->tls, record, (int)len));
}

ssize_t line_receive(struct line *line, void *buf, size_t size)
{
    if (line->tls == NULL) return recv(line->fd, buf, size, 0);
    return outcome(line->tls, SSL_read(line->tls, buf, (int)size));
}
