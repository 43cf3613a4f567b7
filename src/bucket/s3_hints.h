/* What a store's response reveals about how it wants to be addressed. Pure.
 * Tests: test/unit/persist/s3_stores_test.c. */
#ifndef WEFT_BUCKET_S3_HINTS_H
#define WEFT_BUCKET_S3_HINTS_H

#include "bucket/aws.h"
#include "http/client.h"
#include "io/checksum.h"

/* `code` is the <Code> of an error response. */

/* True if the response says that the bucket is in another region, and which. The name is not validated. */
bool s3_hints_region(const struct http_answer *answer, const char *code, char region[AWS_REGION_MAX]);
/* True if a PUT was refused for lack of a checksum header, as buckets with Object Lock do. */
bool s3_hints_checksum(const struct http_answer *answer, const char *code, enum checksum_kind *kind);
/* True if the response comes from Google Cloud Storage, under whatever host name it was reached. */
bool s3_hints_google(const struct http_answer *answer);
/* True if a response has a successful status and an error document. Not for a GET of an object, whose body
 * may be anything. */
bool s3_hints_late_error(const struct http_answer *answer);
/* True if a DELETE has only hidden the object, because the bucket is versioned. */
bool s3_hints_delete_marker(const struct http_answer *answer);

#endif
