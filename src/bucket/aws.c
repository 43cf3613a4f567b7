/* See aws.h. */
#include "bucket/aws.h"
#include "base/environment.h"
#include "http/client.h"
#include "base/calendar.h"
#include "base/check.h"
#include "io/hmac.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define PROFILES_MAX (1u << 20) /* bytes of a file */

/* ---- variables and profiles ---- */

const char *aws_variable(const struct aws *aws, const char *name)
{
    return environment_get(aws->environment, name);
}

static char *trimmed(char *text)
{
    text += strspn(text, " \t");
    for (size_t len = strlen(text); len > 0 && strchr(" \t\r", text[len - 1]);) text[--len] = 0;
    return text;
}

/* "[name]", or in the config file "[profile name]"; `line` is behind the bracket. */
static bool is_profile(char *line, const char *profile, bool is_config)
{
    *strchrnul(line, ']') = 0;
    line = trimmed(line);
    if (is_config && strncmp(line, "profile ", 8) == 0) return strcmp(trimmed(line + 8), profile) == 0;
    return strcmp(line, profile) == 0 && (!is_config || strcmp(profile, "default") == 0);
}

/* Cuts the text up. What is indented below a name without a value belongs to that, not to the profile. */
static const char *find_setting(char *text, const char *profile, bool is_config, const char *name)
{
    bool is_within = false, is_nested = false;
    for (char *line = text, *next; *line; line = next) {
        next = strchrnul(line, '\n');
        if (*next) *next++ = 0;
        if (is_nested && (*line == ' ' || *line == '\t')) continue;
        line = trimmed(line);
        char *equals = strchr(line, '=');
        if (*line == '[') {
            is_within = is_profile(line + 1, profile, is_config);
            is_nested = false;
        } else if (equals && *line != '#' && *line != ';') {
            *equals = 0;
            const char *value = trimmed(equals + 1);
            is_nested = !*value;
            if (is_within && *value && strcmp(trimmed(line), name) == 0) return value;
        }
    }
    return NULL;
}

static int setting_in(const struct aws *aws, bool is_config, const char *name, char *value, size_t room)
{
    const char *path = aws_variable(aws, is_config ? "AWS_CONFIG_FILE" : "AWS_SHARED_CREDENTIALS_FILE");
    const char *home = aws_variable(aws, "HOME"), *profile = aws_variable(aws, "AWS_PROFILE");
    char usual[HTTP_PATH_MAX];
    size_t len;
    int result = 0;
    if (!path && !home) return 0;
    if (!path) snprintf(usual, sizeof usual, "%s/.aws/%s", home, is_config ? "config" : "credentials");
    char *text = io_file_load(aws->io, path ? path : usual, PROFILES_MAX, &len, &result);
    /* A service's home is often closed to it. */
    if (!text) return result == -ENOENT || (!path && (result == -EACCES || result == -ENOTDIR)) ? 0 : result;
    const char *found = find_setting(text, profile ? profile : "default", is_config, name);
    result = !found ? 0 : strlen(found) < room ? 1 : -EOVERFLOW;
    if (result == 1) strcpy(value, found);
    free(text);
    return result;
}

int aws_setting(const struct aws *aws, const char *name, char *value, size_t room)
{
    value[0] = 0;
    int result = setting_in(aws, false, name, value, room);
    return result ? result : setting_in(aws, true, name, value, room);
}

bool aws_trust(struct aws *aws, char error[TLS_ERROR_MAX])
{
    const char *file = aws->ca_file[0] ? aws->ca_file : aws_variable(aws, "AWS_CA_BUNDLE");
    if (!aws->tls) aws->tls = http_trust_create(aws->io, file, aws->environment, error);
    return aws->tls != NULL;
}

bool aws_set_region(struct aws *aws, const char *region)
{
    size_t len = strspn(region, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_");
    if (len == 0 || len >= AWS_REGION_MAX || region[len]) return false;
    strcpy(aws->region, region);
    return true;
}

const char *aws_domain(const struct aws *aws)
{
    return strncmp(aws->region, "cn-", 3) == 0 ? "amazonaws.com.cn" : "amazonaws.com";
}

int64_t aws_now_s(const struct aws *aws)
{
    return io_realtime_us(aws->io) / 1000000 + aws->clock_error_s;
}

/* ---- XML, as far as these services write it ---- */

/* `*text` becomes what is behind the first such mark. */
static bool skip_past(struct slice *text, const char *before, const char *name, const char *behind)
{
    char mark[64];
    size_t len = (size_t)snprintf(mark, sizeof mark, "%s%s%s", before, name, behind);
    CHECK(len < sizeof mark);
    const char *at = memmem(text->ptr, text->len, mark, len);
    if (at) *text = (struct slice){at + len, text->len - (size_t)(at + len - text->ptr)};
    return at != NULL;
}

bool aws_xml_next(struct slice *text, const char *tag, struct slice *within)
{
    if (!skip_past(text, "<", tag, ">")) return false;
    within->ptr = text->ptr;
    if (!skip_past(text, "</", tag, ">")) return false;
    within->len = (size_t)(text->ptr - within->ptr) - strlen(tag) - 3;
    return true;
}

bool aws_xml(struct slice text, const char *tag, char *value, size_t room)
{
    static const char *const entities[] = {"&&amp;",  "<&lt;",   ">&gt;", "\"&quot;",
                                           "'&apos;", "\"&#34;", "'&#39;"};
    struct slice within = {0};
    size_t used = 0, at = 0;
    bool found = aws_xml_next(&text, tag, &within);
    while (at < within.len && used + 1 < room && within.ptr[at]) {
        char c = within.ptr[at];
        size_t len = 1;
        for (size_t i = 0; c == '&' && len == 1 && i < ARRAY_LEN(entities); i++) {
            size_t its_len = strlen(entities[i] + 1);
            if (its_len > within.len - at || memcmp(within.ptr + at, entities[i] + 1, its_len) != 0) continue;
            c = entities[i][0];
            len = its_len;
        }
        value[used++] = c;
        at += len;
    }
    found &= at == within.len;
    value[found ? used : 0] = 0;
    return found;
}

/* ---- signatures ---- */

static void print_hex(const uint8_t bytes[HMAC_BYTES], char hex[AWS_HASH_HEX])
{
    for (int i = 0; i < 2 * HMAC_BYTES; i++)
        hex[i] = "0123456789abcdef"[bytes[i / 2] >> (i % 2 ? 0 : 4) & 15];
    hex[2 * HMAC_BYTES] = 0;
}

void aws_hash(const void *bytes, size_t len, char hex[AWS_HASH_HEX])
{
    uint8_t hash[HMAC_BYTES];
    hmac_hash(bytes, len, hash);
    print_hex(hash, hex);
}

static int compare_fields(const void *a, const void *b)
{
    return strcmp(((const struct aws_field *)a)->name, ((const struct aws_field *)b)->name);
}

static const struct dialect {
    const char *name, *scope_end;
    const char *hash_field, *date_field, *token_field;
} dialects[] = {
    [AWS_DIALECT_S3] = {"AWS4", "s3/aws4_request", "x-amz-content-sha256", "x-amz-date",
                        "x-amz-security-token"},
    [AWS_DIALECT_GOOGLE] = {"GOOG4", "storage/goog4_request", "x-goog-content-sha256", "x-goog-date", NULL},
};

/* `scope`: "20130524/us-east-1/s3/aws4_request"; each of its parts makes a key of the one before. */
static void make_signature(const struct dialect *dialect, const char *secret, const char *scope,
                           const char *text, char hex[AWS_HASH_HEX])
{
    char key[sizeof((struct aws_keys *)0)->secret + 8];
    uint8_t made[HMAC_BYTES];
    size_t key_len = (size_t)snprintf(key, sizeof key, "%s%s", dialect->name, secret);
    for (size_t len; *scope; scope += len + (scope[len] == '/')) {
        len = strcspn(scope, "/");
        hmac_make(key, key_len, scope, len, made);
        memcpy(key, made, key_len = HMAC_BYTES);
    }
    hmac_make(key, key_len, text, strlen(text), made);
    print_hex(made, hex);
}

void aws_sign(struct http_text *head, const struct aws_request *request, const struct aws_keys *keys,
              const char *region, int64_t now_s)
{
    const struct dialect *dialect = &dialects[request->dialect];
    struct calendar d = calendar_of(now_s);
    char date[64], scope[AWS_REGION_MAX + 32], names[512], whole[2 * AWS_TOKEN_MAX], hex[AWS_HASH_HEX];
    snprintf(date, sizeof date, "%04d%02d%02dT%02d%02d%02dZ", d.year, d.month, d.day, d.hour, d.minute,
             d.second);
    snprintf(scope, sizeof scope, "%.8s/%s/%s", date, region, dialect->scope_end);
    struct aws_field fields[AWS_FIELDS_MAX + 4] = {
        {"host", request->host}, {dialect->hash_field, request->body_hash}, {dialect->date_field, date}};
    size_t count = 3;
    if (keys->token[0] && dialect->token_field)
        fields[count++] = (struct aws_field){dialect->token_field, keys->token};
    for (int i = 0; i < request->field_count; i++) fields[count++] = request->fields[i];
    qsort(fields, count, sizeof *fields, compare_fields);

    struct http_text signed_names = HTTP_TEXT(names), text = HTTP_TEXT(whole);
    http_print(head, "%s %s%s%s HTTP/1.1\r\n", request->method, request->path, *request->query ? "?" : "",
               request->query);
    http_print(&text, "%s\n%s\n%s\n", request->method, request->path, request->query);
    for (size_t i = 0; i < count; i++) {
        http_print(head, "%s: %s\r\n", fields[i].name, fields[i].value);
        http_print(&text, "%s:%s\n", fields[i].name, fields[i].value);
        http_print(&signed_names, "%s%s", i ? ";" : "", fields[i].name);
    }
    http_print(&text, "\n%s\n%s", names, request->body_hash);
    head->is_cut |= text.is_cut || signed_names.is_cut;
    aws_hash(whole, text.len, hex);
    snprintf(whole, sizeof whole, "%s-HMAC-SHA256\n%s\n%s\n%s", dialect->name, date, scope, hex);
    make_signature(dialect, keys->secret, scope, whole, hex);
    http_print(head, "authorization: %s-HMAC-SHA256 Credential=%s/%s,SignedHeaders=%s,Signature=%s\r\n",
               dialect->name, keys->id, scope, names, hex);
}
