/* See s3_address.h. */
#include "bucket/s3_address.h"
#include "base/check.h"

#include <stdio.h>

#define LOWER "abcdefghijklmnopqrstuvwxyz0123456789-"

enum parameter { ENDPOINT, REGION, STYLE, ENCRYPTION, KMS_KEY, CA_FILE, PARAMETERS };
typedef char parameter_value[HTTP_PATH_MAX];

/* These return NULL, or what is wrong. */

static const char *parse_parameters(const char *query, parameter_value values[PARAMETERS])
{
    static const char *const names[PARAMETERS] = {
        "endpoint=", "region=", "style=", "encryption=", "kms-key=", "ca-file="};
    for (size_t len; *query; query += len) {
        len = strcspn(++query, "&"); /* behind the ? or & */
        size_t i = 0;
        while (i < PARAMETERS && strncmp(query, names[i], strlen(names[i])) != 0) i++;
        if (i == PARAMETERS)
            return "unknown URL parameter; s3:// accepts endpoint, region, style, encryption, kms-key and "
                   "ca-file";
        if (!http_unescape(query + strlen(names[i]), len - strlen(names[i]), values[i], sizeof values[i]))
            return "a URL parameter is too long, or has a % that is not followed by two hex digits";
    }
    return NULL;
}

static const char *parse_place(struct s3_address *address, const char *text, size_t len)
{
    size_t bucket_len = strspn(text, LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ._");
    if (memchr(text, '@', len))
        return "the URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY "
               "instead";
    if (!bucket_len || bucket_len >= sizeof address->bucket || text[0] == '.' ||
        (bucket_len < len && text[bucket_len] != '/'))
        return "s3:// must be followed by a bucket name; to set the host, add ?endpoint=https://host:port";
    memcpy(address->bucket, text, bucket_len);
    while (len > bucket_len && text[len - 1] == '/') len--;
    if (len == bucket_len) return NULL;
    char path[S3_PREFIX_MAX];
    if (len - bucket_len + 1 >= sizeof path) return "the prefix is too long";
    snprintf(path, sizeof path, "%.*s/", (int)(len - bucket_len), text + bucket_len);
    if (!http_is_word(path) || strchr(path, '%') || strstr(path, "//") || strstr(path, "/./") ||
        strstr(path, "/../"))
        return "the prefix must be printable ASCII without spaces or %, and no path segment may be empty, "
               "'.' or '..'";
    strcpy(address->prefix, path + 1);
    return NULL;
}

/* What the address leaves open. */
static void fill_in(const struct aws *aws, parameter_value value, const char *first, const char *second,
                    const char *setting)
{
    const char *variable = aws_variable(aws, first) ? aws_variable(aws, first) : aws_variable(aws, second);
    if (value[0]) return;
    if (variable)
        snprintf(value, sizeof(parameter_value), "%s", variable);
    else
        aws_setting(aws, setting, value, sizeof(parameter_value));
}

static const char *use_parameters(struct s3_address *address, struct aws *aws,
                                  parameter_value values[PARAMETERS])
{
    const char *style = values[STYLE], *encryption = values[ENCRYPTION];
    struct http_url *endpoint = &address->endpoint;
    fill_in(aws, values[ENDPOINT], "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "endpoint_url");
    fill_in(aws, values[REGION], "AWS_REGION", "AWS_DEFAULT_REGION", "region");
    if (values[ENDPOINT][0] && (!http_url_parse(values[ENDPOINT], endpoint) || strlen(endpoint->path) > 256 ||
                                strlen(endpoint->host) > 180 || strchr(endpoint->path, '?')))
        return "the endpoint must be a URL such as https://host or http://host:port";
    size_t len = strlen(endpoint->path);
    if (len > 0 && endpoint->path[len - 1] == '/') endpoint->path[len - 1] = 0;
    if (!aws_set_region(aws, values[REGION][0] ? values[REGION] : "us-east-1"))
        return "the region must be a name such as eu-west-1";
    if (*style && strcmp(style, "path") != 0 && strcmp(style, "virtual") != 0)
        return "style must be path or virtual";
    bool fits_certificate = !address->bucket[strspn(address->bucket, LOWER)];
    address->is_virtual = *style ? *style == 'v' : !endpoint->host[0] && fits_certificate;
    if (!*encryption && values[KMS_KEY][0]) encryption = "aws:kms";
    bool is_kms = strcmp(encryption, "aws:kms") == 0 || strcmp(encryption, "aws:kms:dsse") == 0;
    if (*encryption && !is_kms && strcmp(encryption, "AES256") != 0)
        return "encryption must be AES256, aws:kms or aws:kms:dsse";
    if (values[KMS_KEY][0] && (!is_kms || !http_is_word(values[KMS_KEY])))
        return "kms-key must be a key's ID, ARN or alias, and requires encryption=aws:kms or aws:kms:dsse";
    memcpy(address->encryption, encryption, strlen(encryption));
    strcpy(address->kms_key, values[KMS_KEY]);
    strcpy(aws->ca_file, values[CA_FILE]);
    return NULL;
}

bool s3_address_parse(struct s3_address *address, struct aws *aws, const char *text,
                      char error[BUCKET_ERROR_MAX])
{
    parameter_value values[PARAMETERS] = {""};
    size_t len = strcspn(text, "?");
    *address = (struct s3_address){0};
    const char *wrong = parse_place(address, text, len);
    if (!wrong) wrong = parse_parameters(text + len, values);
    if (!wrong) wrong = use_parameters(address, aws, values);
    if (wrong) snprintf(error, BUCKET_ERROR_MAX, "%s", wrong);
    return !wrong;
}

void s3_address_locate(const struct s3_address *address, const struct aws *aws, struct http_url *url)
{
    const struct http_url *endpoint = &address->endpoint;
    *url = endpoint->host[0] ? *endpoint : (struct http_url){.tls = true, .port = 443};
    struct http_text host = HTTP_TEXT(url->host), path = HTTP_TEXT(url->path);
    if (address->is_virtual) http_print(&host, "%s.", address->bucket);
    if (endpoint->host[0])
        http_print(&host, "%s", endpoint->host);
    else
        http_print(&host, "s3.%s.%s", aws->region, aws_domain(aws));
    http_print(&path, "%s", endpoint->path);
    if (!address->is_virtual) http_print(&path, "/%s", address->bucket);
    CHECK(!host.is_cut && !path.is_cut);
}
