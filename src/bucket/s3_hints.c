/* See s3_hints.h. */
#include "bucket/s3_hints.h"

#include <stdio.h>
#include <string.h>

#define MESSAGE_MAX 512

static struct slice body_of(const struct http_answer *answer)
{
    return (struct slice){answer->body, answer->body_len};
}

/* Opt-in regions do not redirect. They answer "The af-south-1 location constraint is incompatible ...", where
 * the constraint is the bucket's region, and that of us-east-1 is "unspecified". */
static bool read_location_constraint(const struct http_answer *answer, char region[AWS_REGION_MAX])
{
    static const char before[] = "The ";
    char message[MESSAGE_MAX];
    aws_xml(body_of(answer), "Message", message, sizeof message);
    char *end = strstr(message, " location constraint ");
    const char *name = message + strlen(before);
    if (!end || end <= name || strncmp(message, before, strlen(before)) != 0) return false;
    *end = 0;
    if (strcmp(name, "unspecified") == 0) name = "us-east-1";
    return snprintf(region, AWS_REGION_MAX, "%s", name) < AWS_REGION_MAX;
}

bool s3_hints_region(const struct http_answer *answer, const char *code, char region[AWS_REGION_MAX])
{
    bool is_opt_in = strcmp(code, "IllegalLocationConstraintException") == 0;
    bool is_redirect = answer->status == 301 || answer->status == 307;
    if (!is_opt_in && !is_redirect && strcmp(code, "AuthorizationHeaderMalformed") != 0) return false;
    const char *header = http_field(answer, "x-amz-bucket-region");
    if (header) return snprintf(region, AWS_REGION_MAX, "%s", header) < AWS_REGION_MAX;
    if (aws_xml(body_of(answer), "Region", region, AWS_REGION_MAX)) return true;
    return is_opt_in && read_location_constraint(answer, region);
}

/* SHA-256 where the store offers the choice, because older ones know only Content-MD5. */
bool s3_hints_checksum(const struct http_answer *answer, const char *code, enum checksum_kind *kind)
{
    char message[MESSAGE_MAX];
    if (answer->status != 400) return false;
    aws_xml(body_of(answer), "Message", message, sizeof message);
    if (strcasestr(message, "x-amz-checksum"))
        *kind = CHECKSUM_SHA256;
    else if (strcasestr(message, "content-md5") || strcmp(code, "MissingContentMD5") == 0)
        *kind = CHECKSUM_MD5;
    else
        return false;
    return true;
}

bool s3_hints_google(const struct http_answer *answer)
{
    return http_field(answer, "x-guploader-uploadid") || http_field(answer, "x-goog-generation");
}

/* A store may send its status before it knows the outcome. Names in a listing have their "<" escaped. */
bool s3_hints_late_error(const struct http_answer *answer)
{
    return answer->status < 300 && (strstr(answer->body, "<Error>") || strstr(answer->body, "<Error "));
}

bool s3_hints_delete_marker(const struct http_answer *answer)
{
    const char *marker = http_field(answer, "x-amz-delete-marker");
    return marker && strcasecmp(marker, "true") == 0;
}
