/* What s3://bucket/prefix?name=value&… says, together with AWS's variables and the profile
 * (docs/operate/object-stores.md). Tests: test/unit/persist/aws_test.c. */
#ifndef WEFT_BUCKET_S3_ADDRESS_H
#define WEFT_BUCKET_S3_ADDRESS_H

#include "bucket/aws.h"
#include "bucket/bucket.h"

#define S3_PREFIX_MAX 512

struct s3_address {
    char bucket[64];
    char prefix[S3_PREFIX_MAX]; /* "", or with a slash at its end */
    struct http_url endpoint;   /* host "": AWS's own for the region */
    bool is_virtual;            /* the bucket is a part of the host's name, not of the path */
    char encryption[16], kms_key[HTTP_PATH_MAX]; /* "": as the bucket is set up */
};

/* `text`: what stands behind "s3://". Sets the region and the ca_file of `aws`. False with a sentence, which
 * repeats no value: somebody may have written a secret there. */
bool s3_address_parse(struct s3_address *address, struct aws *aws, const char *text,
                      char error[BUCKET_ERROR_MAX]);
/* Whom to ask in the region that `aws` has now, and the bucket's path there, without a slash at its end. */
void s3_address_locate(const struct s3_address *address, const struct aws *aws, struct http_url *url);

#endif
