/* Requests and replies. */
#include "tools/admin/client.h"

#include "base/buffer.h"
#include "base/number.h"
#include "tools/admin/run.h"

/* Limits of one reply, far above what any request of this program gets. */
#define REPLY_DEPTH_MAX 16
#define REPLY_BYTES_MAX (64 << 20)
#define VALUE_BYTES     64 /* what a value costs beside its text */

struct client *client_new(struct endpoint endpoint)
{
    static struct client *all; /* their owner */
    struct client *client = malloc(sizeof *client);
    CHECK(client);
    *client = (struct client){.endpoint = endpoint, .name = endpoint_name(&endpoint), .next = all};
    return all = client;
}

static json_t *reject(struct client *client, const char *why)
{
    stream_fail(&client->stream, why);
    return NULL;
}

static json_t *read_string(struct client *client, size_t len)
{
    char *bytes = malloc(len + 2);
    CHECK(bytes);
    json_t *string = stream_read(&client->stream, bytes, len + 2) ? json_stringn_nocheck(bytes, len) : NULL;
    free(bytes);
    return keep(string);
}

static json_t *read_value(struct client *client, int depth, int64_t *room)
{
    char line[4096];
    int64_t number;
    if (!stream_read_line(&client->stream, line, sizeof line)) return NULL;
    if (line[0] == '-' && depth == 0) {
        snprintf(client->stream.error, sizeof client->stream.error, "%.1000s", line + 1);
        client->was_refused = true;
        return NULL;
    }
    *room -= VALUE_BYTES + (int64_t)strlen(line);
    if (*room < 0 || depth > REPLY_DEPTH_MAX) return reject(client, "its reply is too large");
    if (line[0] == '+' || line[0] == '-') return keep(json_string_nocheck(line + 1));
    if (!line[0] || !strchr(":$*", line[0]) || !number_parse_i64(line + 1, strlen(line + 1), &number))
        return reject(client, "it does not speak the Redis protocol");
    if (line[0] == ':') return keep(json_integer(number));
    if (number < 0) return json_null();
    if (number > *room) return reject(client, "its reply is too large");
    *room -= number;
    if (line[0] == '$') return read_string(client, (size_t)number);
    json_t *array = keep(json_array());
    while (number--)
        if (json_array_append(array, read_value(client, depth + 1, room))) return NULL;
    return array;
}

static json_t *read_reply(struct client *client)
{
    return read_value(client, 0, &(int64_t){REPLY_BYTES_MAX});
}

static void append_header(struct buffer *request, char type, size_t count)
{
    char line[32];
    buffer_append(request, line, (size_t)snprintf(line, sizeof line, "%c%zu\r\n", type, count));
}

static void append_argument(struct buffer *request, const char *bytes, size_t len)
{
    append_header(request, '$', len);
    buffer_append(request, bytes, len);
    BUFFER_APPEND_LITERAL(request, "\r\n");
}

static bool write_request(struct client *client, const char *const *words, const struct slice *payload)
{
    struct buffer request = {0};
    size_t count = 0;
    while (words[count]) count++;
    append_header(&request, '*', count + (payload != NULL));
    for (size_t i = 0; i < count; i++) append_argument(&request, words[i], strlen(words[i]));
    if (payload) append_argument(&request, payload->ptr, payload->len);
    CHECK(!request.failed);
    const bool is_sent = stream_write(&client->stream, request.begin, buffer_len(&request));
    buffer_free(&request);
    return is_sent;
}

static bool log_in(struct client *client)
{
    const char *user = client->endpoint.user, *password = client->endpoint.password;
    if (!user && !password) return true;
    const char *const *words = WORDS("AUTH", user ? user : "default", password ? password : "");
    if (write_request(client, words, NULL) && read_reply(client)) return true;
    stream_close(&client->stream);
    return false;
}

bool client_send(struct client *client, const char *const *words, const struct slice *payload)
{
    client->was_refused = false;
    if (!stream_is_idle(&client->stream) &&
        !(stream_open(&client->stream, &client->endpoint) && log_in(client)))
        return false;
    return write_request(client, words, payload);
}

json_t *client_try(struct client *client, const char *const *words, const struct slice *payload)
{
    return client_send(client, words, payload) ? read_reply(client) : NULL;
}

json_t *client_call(struct client *client, const char *const *words)
{
    json_t *reply = client_try(client, words, NULL);
    if (reply) return reply;
    /* That error quotes the arguments, which may be secrets. */
    if (client_got(client, "ERR unknown command"))
        fail("%s has no command %s: it is renamed, or the server is too old", client->name, words[0]);
    fail("%s", client_error(client));
}

const char *client_error(const struct client *client)
{
    return format("%s: %s", client->name, client->stream.error);
}

bool client_got(const struct client *client, const char *prefix)
{
    return client->was_refused && starts_with(client->stream.error, prefix);
}

json_t *info_of(const json_t *reply)
{
    return map_of_text(text_of(reply), "\r\n", ':');
}

json_t *client_info(struct client *client, const char *section)
{
    return info_of(CALL(client, "INFO", section));
}

const char *client_config(struct client *client, const char *directive)
{
    return text_at(map_of_pairs(CALL(client, "CONFIG", "GET", directive)), directive);
}

int64_t client_count_keys(struct client *client)
{
    json_t *databases = client_info(client, "keyspace"), *line;
    const char *name;
    int64_t keys = 0;
    json_object_foreach(databases, name, line)
        keys += number_at(map_of_text(text_of(line), ",", '='), "keys");
    return keys;
}
