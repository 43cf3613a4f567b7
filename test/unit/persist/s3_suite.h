/* A bucket whose every peer (the store, the sources of credentials) is the scripted server of web_suite.h, on
 * the simulated network. */
#ifndef WEFT_TEST_S3_SUITE_H
#define WEFT_TEST_S3_SUITE_H

#include "test/unit/support/web_suite.h"

#include "bucket/s3_address.h"

struct user {
    struct web *web;
    struct bucket *bucket;
    char *environment[8];
    struct bucket_request request;
};

#define KEYS "AWS_ACCESS_KEY_ID=ID", "AWS_SECRET_ACCESS_KEY=hush"

/* A variable that ends in ':' gets the server's port behind it. */
static inline struct user *user_create(const char *parameters, const char *const *variables)
{
    struct user *u = calloc(1, sizeof *u);
    char url[256], error[BUCKET_ERROR_MAX];
    u->web = web_create(suite_create(SUITE_SIM, 1));
    for (int i = 0; variables[i]; i++) {
        bool has_port = variables[i][strlen(variables[i]) - 1] == ':';
        assert_true(asprintf(&u->environment[i], "%s%.0d", variables[i], has_port ? u->web->port : 0) > 0);
    }
    snprintf(url, sizeof url, "s3://b/p=1?endpoint=http://127.0.0.1:%d%s", u->web->port, parameters);
    u->bucket = bucket_open(u->web->io, &(struct bucket_settings){url, u->environment, 0}, error);
    if (!u->bucket) fail_msg("%s", error);
    return u;
}
#define USER(parameters, ...) user_create(parameters, (const char *[]){__VA_ARGS__, NULL})

static inline struct bucket_request *user_turn(struct user *u)
{
    struct io_completion done[64];
    int count = web_turn(u->web, bucket_deadline_us(u->bucket), done);
    for (int i = 0; i < count; i++) assert_true(bucket_take(u->bucket, &done[i]));
    return bucket_next(u->bucket);
}

static inline void user_wait(struct user *u, int64_t seconds)
{
    int64_t until_us = io_monotonic_us(u->web->io) + seconds * 1000000;
    while (io_monotonic_us(u->web->io) < until_us) assert_null(user_turn(u));
}

static inline void user_destroy(struct user *u)
{
    assert_int_equal(u->web->asked, u->web->planned);
    assert_null(strstr(bucket_stats(u->bucket)->error, "hush"));
    web_destroy(u->web);
    bucket_close(u->bucket);
    free(u->request.data);
    free(u->request.entries);
    for (int i = 0; u->environment[i]; i++) free(u->environment[i]);
    free(u);
}

static inline enum bucket_outcome user_ask(struct user *u, struct bucket_request request)
{
    free(u->request.data);
    free(u->request.entries);
    u->request = request;
    bucket_submit(u->bucket, &u->request);
    while (!user_turn(u)) continue;
    return u->request.outcome;
}

static const struct bucket_request get = {BUCKET_GET, "n", .limit = 10};

/* A get that succeeds; what the store has seen of it. */
static inline const char *user_get(struct user *u)
{
    struct talk *talk = web_answer(u->web, 200, "", "v");
    if (user_ask(u, get) != BUCKET_DONE) fail_msg("%s", bucket_stats(u->bucket)->error);
    return talk->request;
}

static inline void assert_refused(struct user *u, const char *words)
{
    assert_int_equal(user_ask(u, get), BUCKET_REFUSED);
    assert_has(bucket_stats(u->bucket)->error, words);
    user_destroy(u);
}

#endif
