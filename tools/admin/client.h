/* A blocking RESP2 client. It connects and logs in when it has to, and never sends a request twice. */
#ifndef WEFT_TOOLS_ADMIN_CLIENT_H
#define WEFT_TOOLS_ADMIN_CLIENT_H

#include "base/slice.h"
#include "tools/admin/stream.h"
#include "tools/admin/value.h"

struct client {
    struct endpoint endpoint;
    struct stream stream;
    const char *name;
    bool was_refused; /* the last request got an error reply, rather than none */
    struct client *next;
};

#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})
/* The reply, or NULL with client_error(). */
#define TRY(client, ...) client_try(client, WORDS(__VA_ARGS__), NULL)
/* The reply. An error ends the run. */
#define CALL(client, ...) client_call(client, WORDS(__VA_ARGS__))

struct client *client_new(struct endpoint endpoint); /* it lives until the program ends */
/* `words` ends with NULL. `payload` is an optional last argument. */
bool client_send(struct client *client, const char *const *words, const struct slice *payload);
json_t *client_try(struct client *client, const char *const *words, const struct slice *payload);
json_t *client_call(struct client *client, const char *const *words);
const char *client_error(const struct client *client);            /* with the server's name */
bool client_got(const struct client *client, const char *prefix); /* the last reply was such an error */

json_t *info_of(const json_t *reply);
json_t *client_info(struct client *client, const char *section);
const char *client_config(struct client *client, const char *directive);
int64_t client_count_keys(struct client *client); /* in all databases of that one server */

#endif
