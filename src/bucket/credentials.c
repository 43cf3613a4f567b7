/* See credentials.h. No sentence here has a secret in it, nor the body of an answer. */
#include "bucket/credentials.h"
#include "base/check.h"
#include "base/mutant.h"
#include "config/config_encoding.h"

#include <errno.h>
#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define SECOND_US    INT64_C(1000000)
#define LOOK_AGAIN_S 300              /* at files, and at keys whose end is not told, or seems to be past */
#define AGAIN_US     (10 * SECOND_US) /* after a renewal has failed */
#define NEAR_US      (2 * SECOND_US)  /* of silence from a service on this machine */
#define FAR_US       (10 * SECOND_US)
#define ANSWER_MAX   65536

static const char *const sources[] = {[CREDENTIALS_STS] = "STS",
                                      [CREDENTIALS_CONTAINER] = "the container credentials endpoint",
                                      [CREDENTIALS_SESSION] = "the instance metadata service",
                                      [CREDENTIALS_ROLE] = "the instance metadata service",
                                      [CREDENTIALS_INSTANCE] = "the instance metadata service"};

__attribute__((format(printf, 3, 4))) static void fail(struct credentials *c, bool stays, const char *format,
                                                       ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(c->error, sizeof c->error, format, arguments);
    va_end(arguments);
    int64_t now_us = io_monotonic_us(c->aws->io), half_us = (c->until_us - now_us) / 2;
    c->renew_us = now_us + (half_us < AGAIN_US ? half_us : AGAIN_US);
    c->fetched_us = now_us;
    c->error_stays = stays;
    c->step = CREDENTIALS_IDLE;
}

/* `life_s` <= 0: they are good until the store says otherwise. */
static void adopt(struct credentials *c, const struct aws_keys *keys, int64_t life_s, const char *source)
{
    if (!http_is_word(keys->id) || !http_is_word(keys->secret) ||
        (keys->token[0] && !http_is_word(keys->token)))
        return fail(c, c->step == CREDENTIALS_IDLE, "the keys from %s are incomplete or malformed", source);
    int64_t now_us = io_monotonic_us(c->aws->io);
    c->keys = *keys;
    c->issue++;
    c->fetched_us = now_us;
    c->until_us = life_s > 0 ? now_us + life_s * SECOND_US / 10 * 9 : INT64_MAX;
    c->renew_us = now_us + (life_s > 0 ? life_s * SECOND_US / 2 : LOOK_AGAIN_S * SECOND_US);
    c->step = CREDENTIALS_IDLE;
}

/* ---- asking ---- */

/* Of c->url. `field` and its `value` may be NULL. */
static void ask(struct credentials *c, enum credentials_step step, const char *method, const char *path,
                const char *field, const char *value)
{
    char bytes[2 * AWS_TOKEN_MAX], error[TLS_ERROR_MAX];
    struct http_text head = HTTP_TEXT(bytes);
    if (c->url.tls && !aws_trust(c->aws, error)) return fail(c, true, "%s", error);
    http_print(&head, "%s %s HTTP/1.1\r\nhost: ", method, *path ? path : "/");
    http_print_host(&head, &c->url);
    http_print(&head, "\r\nconnection: close\r\n");
    if (value) http_print(&head, "%s: %s\r\n", field, value);
    if (head.is_cut || (value && strpbrk(value, "\r\n")))
        return fail(c, true, "the token for %s is too long or has more than one line", sources[step]);
    const char *body = step == CREDENTIALS_STS ? c->form : step == CREDENTIALS_SESSION ? "" : NULL;
    c->step = step;
    http_begin(&c->http, &(struct http_request){.url = &c->url,
                                                .tls = c->aws->tls,
                                                .head = bytes,
                                                .body = body,
                                                .body_len = body ? strlen(body) : 0,
                                                .limit = ANSWER_MAX,
                                                .silence_us = step == CREDENTIALS_STS ? FAR_US : NEAR_US});
}

/* Read each time: whoever has put it there renews it. malloc'ed; NULL after failing. */
static char *load_token(struct credentials *c, const char *path)
{
    size_t len;
    int error = 0;
    char *token = io_file_load(c->aws->io, path, 2 * AWS_TOKEN_MAX, &len, &error);
    if (!token) fail(c, error == -ENOENT || error == -EACCES, "%s: %s", path, strerror(-error));
    while (token && len > 0 && strchr(" \r\n", token[len - 1])) token[--len] = 0;
    return token;
}

static void ask_sts(struct credentials *c, const char *role, const char *token_path)
{
    const char *endpoint = aws_variable(c->aws, "AWS_ENDPOINT_URL_STS");
    const char *name = aws_variable(c->aws, "AWS_ROLE_SESSION_NAME");
    char usual[HTTP_HOST_MAX];
    snprintf(usual, sizeof usual, "https://sts.%s.%s", c->aws->region, aws_domain(c->aws));
    if (!endpoint) endpoint = aws_variable(c->aws, "AWS_ENDPOINT_URL");
    if (!http_url_parse(endpoint ? endpoint : usual, &c->url))
        return fail(c, true,
                    "the STS endpoint (AWS_ENDPOINT_URL_STS or AWS_ENDPOINT_URL) must be a URL such as "
                    "https://host:port");
    char *token = load_token(c, token_path);
    if (!token) return;
    struct http_text form = HTTP_TEXT(c->form);
    http_print(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    http_escape(&form, role, "");
    http_print(&form, "&RoleSessionName=");
    http_escape(&form, name ? name : "weft", "");
    http_print(&form, "&WebIdentityToken=");
    http_escape(&form, token, "");
    free(token);
    if (form.is_cut)
        return fail(c, true, "the role ARN, the session name or the web identity token in %s is too long",
                    token_path);
    ask(c, CREDENTIALS_STS, "POST", c->url.path, "content-type", "application/x-www-form-urlencoded");
}

/* Without TLS, keys and the agent's token must not leave the machine. */
static bool is_on_this_machine(const char *host)
{
    static const char *const hosts[] = {"localhost", "::1", "169.254.170.2", "169.254.170.23",
                                        "fd00:ec2::23"};
    for (size_t i = 0; i < ARRAY_LEN(hosts); i++)
        if (strcmp(host, hosts[i]) == 0) return true;
    return strncmp(host, "127.", 4) == 0 && !host[strspn(host, "0123456789.")];
}

/* Without line ends after it, as from a file. `value` may be NULL. False: it is too long. */
static bool copy_variable(char *to, size_t room, const char *value)
{
    const struct slice text = config_trim_line_ends(value ? (struct slice){value, strlen(value)} : SLICE(""));
    return (size_t)snprintf(to, room, "%.*s", (int)text.len, text.ptr) < room;
}

static void ask_container(struct credentials *c, const char *relative, const char *full)
{
    const char *path = aws_variable(c->aws, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    char address[HTTP_HOST_MAX + HTTP_PATH_MAX];
    snprintf(address, sizeof address, "http://169.254.170.2%s", relative ? relative : "");
    if (!http_url_parse(relative ? address : full, &c->url) ||
        (!c->url.tls && !is_on_this_machine(c->url.host)))
        return fail(c, true,
                    "the container credentials endpoint must be an https:// URL, or http:// with a loopback, "
                    "ECS or EKS agent address");
    char *token = path ? load_token(c, path) : NULL;
    if (path && !token) return;
    const char *given = token ? token : aws_variable(c->aws, "AWS_CONTAINER_AUTHORIZATION_TOKEN");
    char trimmed[2 * AWS_TOKEN_MAX];
    if (given && copy_variable(trimmed, sizeof trimmed, given)) given = trimmed;
    ask(c, CREDENTIALS_CONTAINER, "GET", c->url.path, "authorization", given);
    free(token);
}

static void ask_instance(struct credentials *c)
{
    const char *off = aws_variable(c->aws, "AWS_EC2_METADATA_DISABLED");
    const char *endpoint = aws_variable(c->aws, "AWS_EC2_METADATA_SERVICE_ENDPOINT");
    if (off && strcasecmp(off, "true") == 0)
        return fail(c, true, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    if (!http_url_parse(endpoint ? endpoint : "http://169.254.169.254", &c->url))
        return fail(c, true, "AWS_EC2_METADATA_SERVICE_ENDPOINT must be a URL such as http://host:port");
    ask(c, CREDENTIALS_SESSION, "PUT", "/latest/api/token", "x-aws-ec2-metadata-token-ttl-seconds", "60");
}

static void use_variables(struct credentials *c, const char *id)
{
    const char *secret = aws_variable(c->aws, "AWS_SECRET_ACCESS_KEY");
    const char *token = aws_variable(c->aws, "AWS_SESSION_TOKEN");
    struct aws_keys keys;
    if (!copy_variable(keys.id, sizeof keys.id, id) ||
        !copy_variable(keys.secret, sizeof keys.secret, secret) ||
        !copy_variable(keys.token, sizeof keys.token, token))
        keys.id[0] = 0;
    adopt(c, &keys, 0, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
}

/* False: the profile says nothing of credentials. What it says and we cannot do is a failure: going on to the
 * next source would be acting as somebody else. */
static bool use_profile(struct credentials *c)
{
    static const char *const others[] = {"role_arn", "credential_process", "sso_session", "sso_start_url"};
    const struct aws *aws = c->aws;
    struct aws_keys keys;
    char role[2048], path[HTTP_PATH_MAX];
    if (aws_setting(aws, "role_arn", role, sizeof role) > 0 &&
        aws_setting(aws, "web_identity_token_file", path, sizeof path) > 0) {
        ask_sts(c, role, path);
        return true;
    }
    int found = role[0] ? 0 : aws_setting(aws, "aws_access_key_id", keys.id, sizeof keys.id), error = found;
    if (found > 0) error = aws_setting(aws, "aws_secret_access_key", keys.secret, sizeof keys.secret);
    if (found > 0 && error >= 0) error = aws_setting(aws, "aws_session_token", keys.token, sizeof keys.token);
    if (error < 0)
        fail(c, error == -EACCES, "cannot read the AWS credentials or config file: %s", strerror(-error));
    if (found > 0 && error >= 0) adopt(c, &keys, 0, "the AWS profile");
    for (size_t i = 0; !found && i < ARRAY_LEN(others); i++)
        if ((found = aws_setting(aws, others[i], role, sizeof role)) != 0)
            fail(c, true,
                 "the AWS profile uses %s, but weft supports only access keys or a web identity in a profile",
                 others[i]);
    return found != 0;
}

static void fetch(struct credentials *c)
{
    const struct aws *aws = c->aws;
    const char *id = aws_variable(aws, "AWS_ACCESS_KEY_ID"), *role = aws_variable(aws, "AWS_ROLE_ARN");
    const char *token_path = aws_variable(aws, "AWS_WEB_IDENTITY_TOKEN_FILE");
    const char *relative = aws_variable(aws, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const char *full = aws_variable(aws, "AWS_CONTAINER_CREDENTIALS_FULL_URI");
    if (id) return use_variables(c, id);
    if (role && token_path) return ask_sts(c, role, token_path);
    if (use_profile(c)) return;
    if (relative || full) return ask_container(c, relative, full);
    ask_instance(c);
}

/* ---- answers ---- */

/* `value` becomes "" if the member is missing, is not a string, or does not fit. */
static void copy_member(const json_t *object, const char *name, char *value, size_t room)
{
    const char *text = json_string_value(json_object_get(object, name));
    snprintf(value, room, "%s", text && strlen(text) < room ? text : "");
}

/* Their life is measured by the clock of who gives them out, if he tells it. */
static void take_keys(struct credentials *c, const struct http_answer *answer)
{
    struct slice body = {answer->body, answer->body_len};
    struct aws_keys keys;
    char end[64];
    if (c->step == CREDENTIALS_STS) {
        aws_xml(body, "AccessKeyId", keys.id, sizeof keys.id);
        aws_xml(body, "SecretAccessKey", keys.secret, sizeof keys.secret);
        aws_xml(body, "SessionToken", keys.token, sizeof keys.token);
        aws_xml(body, "Expiration", end, sizeof end);
    } else {
        json_t *object = json_loadb(body.ptr, body.len, 0, NULL);
        if (!object) return fail(c, false, "the response from %s is not valid JSON", sources[c->step]);
        copy_member(object, "AccessKeyId", keys.id, sizeof keys.id);
        copy_member(object, "SecretAccessKey", keys.secret, sizeof keys.secret);
        copy_member(object, "Token", keys.token, sizeof keys.token);
        copy_member(object, "Expiration", end, sizeof end);
        json_decref(object);
    }
    int64_t now_s = http_date_s(http_field(answer, "date"));
    adopt(c, &keys, http_date_s(end) - (now_s >= 0 ? now_s : aws_now_s(c->aws)), sources[c->step]);
}

/* The first line of the body is the session's token, and then the name of the instance's role. */
static void go_on_with_instance(struct credentials *c, char *body)
{
    char bytes[HTTP_PATH_MAX];
    struct http_text path = HTTP_TEXT(bytes);
    body[strcspn(body, "\r\n")] = 0;
    http_print(&path, "/latest/meta-data/iam/security-credentials/");
    if (c->step == CREDENTIALS_ROLE) http_escape(&path, body, "+=,@");
    if (!http_is_word(body) || strlen(body) >= sizeof c->session || path.is_cut)
        return fail(c, false, "malformed response from %s", sources[c->step]);
    if (c->step == CREDENTIALS_SESSION) strcpy(c->session, body);
    ask(c, c->step + 1, "GET", bytes, "x-aws-ec2-metadata-token", c->session);
}

bool credentials_go_on(struct credentials *c)
{
    struct http_answer *answer = http_answer(&c->http);
    char code[64];
    if (!answer) return false;
    if (answer->error && c->step == CREDENTIALS_SESSION && !c->issue) {
        fail(c, false, "AWS_ACCESS_KEY_ID is not set, no profile has keys, and the request to %s failed: %s",
             sources[c->step], answer->why);
    } else if (answer->error) {
        fail(c, answer->error == -EKEYREJECTED, "%s: %s", sources[c->step], answer->why);
    } else if (answer->status != 200) {
        aws_xml((struct slice){answer->body, answer->body_len}, "Code", code, sizeof code);
        fail(c, answer->status == 403 || answer->status == 404, "%s returned HTTP %d %s", sources[c->step],
             answer->status,
             c->step == CREDENTIALS_ROLE && answer->status == 404 ? "(the instance has no IAM role)" : code);
    } else if (c->step == CREDENTIALS_SESSION || c->step == CREDENTIALS_ROLE) {
        go_on_with_instance(c, answer->body);
    } else {
        take_keys(c, answer);
    }
    return c->step == CREDENTIALS_IDLE;
}

/* ---- use ---- */

const struct aws_keys *credentials_now(const struct credentials *c)
{
    return io_monotonic_us(c->aws->io) < c->until_us ? &c->keys : NULL;
}

const struct aws_keys *credentials_get(struct credentials *c)
{
    if (MUTANT(credentials_kept_for_ever) && c->issue) return &c->keys;
    if (c->step == CREDENTIALS_IDLE && (!credentials_now(c) || io_monotonic_us(c->aws->io) >= c->renew_us))
        fetch(c);
    return credentials_now(c);
}

bool credentials_are_coming(const struct credentials *c)
{
    return c->step != CREDENTIALS_IDLE;
}

void credentials_drop(struct credentials *c, uint32_t issue)
{
    if (issue == c->issue) c->until_us = 0;
}

void credentials_doubt(struct credentials *c)
{
    if (c->renew_us > c->fetched_us + AGAIN_US) c->renew_us = c->fetched_us + AGAIN_US;
}
