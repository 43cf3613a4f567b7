/* The keys that requests to S3 are signed with, from the first of these that is set up:
 *
 *  1. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN
 *  2. AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN: asked of STS
 *  3. the profile in the shared files: keys, or a web identity
 *  4. AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or _FULL_URI: asked of the container's agent
 *  5. the instance's metadata service, version 2
 *
 * They are fetched when they are wanted. When half of their time is over new ones are fetched beside their
 * use, so that no request waits and a source may fail for a while. Shares the io and the thread of the store.
 * Tests: test/unit/persist/aws_test.c, sim_bucket_test.c. */
#ifndef WEFT_BUCKET_CREDENTIALS_H
#define WEFT_BUCKET_CREDENTIALS_H

#include "bucket/aws.h"
#include "http/client.h"

/* All zeros, with `aws` and `http.io` set, is a new one. Its owner gives `http` its completions, and ends
 * it. */
struct credentials {
    struct aws *aws;
    struct http_client http;
    enum credentials_step {
        CREDENTIALS_IDLE,
        CREDENTIALS_STS,
        CREDENTIALS_CONTAINER,
        CREDENTIALS_SESSION, /* the three questions to the instance */
        CREDENTIALS_ROLE,
        CREDENTIALS_INSTANCE
    } step;
    struct http_url url;
    char session[256];            /* of the instance's service */
    char form[3 * AWS_TOKEN_MAX]; /* for STS */
    struct aws_keys keys;
    uint32_t issue;                         /* grows with each fetch that succeeds */
    int64_t fetched_us, renew_us, until_us; /* monotonic */
    char error[TLS_ERROR_MAX];              /* why the last fetch has failed */
    bool error_stays;                       /* ... and that it is a matter of settings or rights */
};

/* Keys that may be used now; begins a fetch if it is time. NULL: wait while credentials_are_coming(); if they
 * are not, see `error`. */
const struct aws_keys *credentials_get(struct credentials *c);
bool credentials_are_coming(const struct credentials *c);
/* Each turn. True: a fetch has just ended, and credentials_now() has what it has brought, or NULL. */
bool credentials_go_on(struct credentials *c);
const struct aws_keys *credentials_now(const struct credentials *c);
/* The store has turned the keys of that issue down: they are used no more. */
void credentials_drop(struct credentials *c, uint32_t issue);
/* It has refused something: others may have more rights. They are renewed soon, and used until then. */
void credentials_doubt(struct credentials *c);

#endif
