/* Where a server is, and how to log in to it. */
#ifndef WEFT_TOOLS_ADMIN_ENDPOINT_H
#define WEFT_TOOLS_ADMIN_ENDPOINT_H

struct tls_options {
    const char *cacert, *cacertdir, *cert, *key, *sni, *ciphers, *ciphersuites;
    bool insecure;
};

/* Strings are borrowed, and NULL where there is none. */
struct endpoint {
    const char *host, *port;
    const char *socket; /* overrides them */
    const char *user, *password;
    bool uses_tls;
    struct tls_options tls;
};

/* Overrides what `text` names: HOST[:PORT] or redis[s]://[[USER:]PASSWORD@]HOST[:PORT][/DB]. Anything else
 * is a usage error, which quotes `what` and never the text, because that may contain a password. */
void endpoint_parse(struct endpoint *endpoint, const char *text, const char *what);
/* The same login at another address. */
struct endpoint endpoint_at(struct endpoint endpoint, const char *host, const char *port);
const char *endpoint_name(const struct endpoint *endpoint);     /* for messages */
const char *endpoint_argument(const struct endpoint *endpoint); /* for a command line, without the login */

#endif
