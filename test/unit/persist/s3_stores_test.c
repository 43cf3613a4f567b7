/* Stores that need more than plain S3: Google Cloud Storage, opt-in regions, Object Lock, versioning. The
 * responses are scripted. test/blackbox/archive/cloud_test.py runs whole servers against a mock of each. */
#include "s3_suite.h"

#define GOOGLE    "X-GUploader-UploadID: ABC\r\n"
#define NO_KEY    "<Code>NoSuchKey</Code>"
#define VARIABLES KEYS, "AWS_EC2_METADATA_DISABLED=true"
#define WRONG_REGION(name)                                                                                   \
    "<Code>IllegalLocationConstraintException</Code><Message>The " name                                      \
    " location constraint is incompatible for the region specific endpoint this request was sent "           \
    "to.</Message>"
#define LOCKED(headers)                                                                                      \
    "<Code>InvalidRequest</Code><Message>" headers                                                           \
    " HTTP header is required for Put Object requests with Object Lock parameters</Message>"

static const struct bucket_request put = {BUCKET_PUT, "n", .body = "abc", .body_len = 3};
static const struct bucket_request create = {BUCKET_PUT, "n", .body = "abc", .body_len = 3,
                                             .if_absent = true};

/* ---- Google Cloud Storage ---- */

static void google_gets_its_own_condition(void **state)
{
    struct user *u = USER("&encryption=AES256", VARIABLES);
    web_answer(u->web, 404, GOOGLE, NO_KEY);
    struct talk *first = web_answer(u->web, 200, GOOGLE, "");
    struct talk *probe = web_answer(u->web, 412, GOOGLE, "");
    assert_int_equal(user_ask(u, create), BUCKET_DONE);
    assert_int_equal(bucket_stats(u->bucket)->fence, BUCKET_FENCE_HOLDS);
    for (struct talk *talk = first; talk <= probe; talk++) {
        assert_has(talk->request, "x-goog-if-generation-match: 0\r\n");
        assert_has(talk->request, "authorization: GOOG4-HMAC-SHA256 ");
        assert_null(strstr(talk->request, "x-amz-"));
    }

    /* A refusal is told apart by the hash, under Google's name for it. */
    web_answer(u->web, 412, GOOGLE, "");
    web_answer(u->web, 206, GOOGLE "x-goog-meta-sha256: 00\r\n", "a");
    assert_int_equal(user_ask(u, create), BUCKET_EXISTS);

    /* Once the condition is known to hold, no refusal makes a put go without it. */
    web_answer(u->web, 403, GOOGLE, "<Code>AccessDenied</Code>");
    assert_int_equal(user_ask(u, create), BUCKET_REFUSED);

    struct talk *plain = web_answer(u->web, 200, GOOGLE, "");
    assert_int_equal(user_ask(u, put), BUCKET_DONE);
    assert_null(strstr(plain->request, "x-goog-"));
    user_destroy(u);
}

static void a_gateway_before_google_gets_s3_requests(void **state)
{
    struct user *u = USER("", VARIABLES);
    web_answer(u->web, 404, GOOGLE, NO_KEY);
    web_answer(u->web, 403, "", "<Code>AccessDenied</Code>");
    struct talk *again = web_answer(u->web, 200, GOOGLE, "");
    web_answer(u->web, 200, GOOGLE, "");
    assert_int_equal(user_ask(u, create), BUCKET_DONE);
    assert_has(again->request, "if-none-match: *\r\n");
    assert_int_equal(bucket_stats(u->bucket)->fence, BUCKET_FENCE_MISSING);
    web_answer(u->web, 404, GOOGLE, NO_KEY);
    struct talk *next = web_answer(u->web, 200, GOOGLE, "");
    assert_int_equal(user_ask(u, create), BUCKET_DONE);
    assert_null(strstr(next->request, "x-goog-"));
    user_destroy(u);
}

static void a_missing_permission_does_not_cost_the_fence(void **state)
{
    struct user *u = USER("", VARIABLES);
    web_answer(u->web, 404, GOOGLE, NO_KEY);
    for (int i = 0; i < 2; i++) web_answer(u->web, 403, GOOGLE, "<Code>AccessDenied</Code>");
    assert_int_equal(user_ask(u, create), BUCKET_REFUSED);
    assert_int_equal(bucket_stats(u->bucket)->refusal_status, 403);
    web_answer(u->web, 404, GOOGLE, NO_KEY);
    struct talk *later = web_answer(u->web, 200, GOOGLE, "");
    web_answer(u->web, 412, GOOGLE, "");
    assert_int_equal(user_ask(u, create), BUCKET_DONE);
    assert_has(later->request, "x-goog-if-generation-match: 0\r\n");
    user_destroy(u);
}

/* ---- regions ---- */

static void the_region_is_learned_from_header_or_body(void **state)
{
    static const char *const cases[][3] = {
        {"x-amz-bucket-region: me-south-1\r\n", WRONG_REGION("me-south-1"), "/me-south-1/s3/"},
        {"", WRONG_REGION("af-south-1"), "/af-south-1/s3/"},
        {"", WRONG_REGION("unspecified"), "/us-east-1/s3/"},
        {"", "<Code>AuthorizationHeaderMalformed</Code><Region>eu-south-2</Region>", "/eu-south-2/s3/"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct user *u = USER("&region=ap-east-1", VARIABLES);
        web_answer(u->web, 400, cases[i][0], cases[i][1]);
        assert_has(user_get(u), cases[i][2]);
        user_destroy(u);
    }
}

static void a_region_that_is_no_name_is_not_followed(void **state)
{
    static const char *const bodies[] = {WRONG_REGION("example.com/"), WRONG_REGION(""),
                                         "<Code>IllegalLocationConstraintException</Code>"};
    for (size_t i = 0; i < ARRAY_LEN(bodies); i++) {
        struct user *u = USER("", VARIABLES);
        web_answer(u->web, 400, "", bodies[i]);
        assert_refused(u, "400 IllegalLocationConstraintException");
    }
}

static void the_host_follows_the_region(void **state)
{
    struct aws aws = {.environment = (char *[]){NULL}};
    struct s3_address address;
    struct http_url url;
    char error[BUCKET_ERROR_MAX];
    assert_true(s3_address_parse(&address, &aws, "b", error) && aws_set_region(&aws, "af-south-1"));
    s3_address_locate(&address, &aws, &url);
    assert_string_equal(url.host, "b.s3.af-south-1.amazonaws.com");
}

/* ---- Object Lock, versions ---- */

/* The digests of "abc" are those of FIPS 180 and RFC 1321. */
static void puts_get_the_checksum_that_is_asked_for(void **state)
{
    static const char *const cases[][2] = {
        {LOCKED("Content-MD5 OR x-amz-checksum-"),
         "x-amz-checksum-sha256: ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=\r\n"},
        {LOCKED("Content-MD5"), "content-md5: kAFQmDzST7DWlj99KOF/cg==\r\n"},
        {"<Code>MissingContentMD5</Code>", "content-md5: kAFQmDzST7DWlj99KOF/cg==\r\n"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct user *u = USER("", VARIABLES);
        web_answer(u->web, 400, "", cases[i][0]);
        for (int k = 0; k < 2; k++) {
            struct talk *talk = web_answer(u->web, 200, "", "");
            assert_int_equal(user_ask(u, put), BUCKET_DONE);
            assert_has(talk->request, cases[i][1]);
        }
        assert_int_equal(bucket_stats(u->bucket)->failures, 0);
        web_answer(u->web, 400, "", cases[i][0]); /* in spite of the header: no endless loop */
        assert_int_equal(user_ask(u, put), BUCKET_REFUSED);
        user_destroy(u);
    }
}

static void delete_markers_are_counted(void **state)
{
    static const char *const headers[] = {"", "x-amz-delete-marker: false\r\n",
                                          "X-Amz-Delete-Marker: true\r\n"};
    struct user *u = USER("", VARIABLES);
    for (size_t i = 0; i < ARRAY_LEN(headers); i++) {
        web_answer(u->web, 204, headers[i], "");
        assert_int_equal(user_ask(u, (struct bucket_request){BUCKET_DELETE, .name = "n"}), BUCKET_DONE);
        assert_int_equal(bucket_stats(u->bucket)->delete_markers, i == 2);
    }
    user_destroy(u);
}

/* ---- errors in a 200 ---- */

#define LATE_ERROR "<?xml version=\"1.0\"?>\n <Error><Code>InternalError</Code></Error>"

static void an_error_in_a_200_is_retried(void **state)
{
    const struct bucket_request requests[] = {
        put, {BUCKET_DELETE, .name = "n"}, {BUCKET_LIST, "", .limit = 1}};
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        struct user *u = USER("", VARIABLES);
        web_answer(u->web, 200, "", "<Error xmlns=\"x\"><Co");
        web_answer(u->web, 200, "", LATE_ERROR);
        web_answer(u->web, 200, "",
                   requests[i].verb == BUCKET_LIST ? "<IsTruncated>false</IsTruncated></ListBucketResult>"
                                                   : "");
        assert_int_equal(user_ask(u, requests[i]), BUCKET_DONE);
        assert_int_equal(bucket_stats(u->bucket)->failures, 2);
        assert_has(bucket_stats(u->bucket)->error, "HTTP 200 InternalError");
        user_destroy(u);
    }
}

static void an_error_in_a_200_says_nothing_about_the_fence(void **state)
{
    struct user *u = USER("", VARIABLES);
    web_answer(u->web, 404, "", NO_KEY);
    web_answer(u->web, 200, "", "");
    web_answer(u->web, 200, "", LATE_ERROR);
    assert_int_equal(user_ask(u, create), BUCKET_DONE);
    assert_int_equal(bucket_stats(u->bucket)->fence, BUCKET_FENCE_UNTRIED);
    user_destroy(u);
}

static void an_object_may_look_like_an_error(void **state)
{
    struct user *u = USER("", VARIABLES);
    web_answer(u->web, 200, "", LATE_ERROR);
    assert_int_equal(user_ask(u, (struct bucket_request){BUCKET_GET, "n", .limit = 100}), BUCKET_DONE);
    assert_string_equal((char *)u->request.data, LATE_ERROR);
    user_destroy(u);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(google_gets_its_own_condition),
        cmocka_unit_test(a_gateway_before_google_gets_s3_requests),
        cmocka_unit_test(a_missing_permission_does_not_cost_the_fence),
        cmocka_unit_test(the_region_is_learned_from_header_or_body),
        cmocka_unit_test(a_region_that_is_no_name_is_not_followed),
        cmocka_unit_test(the_host_follows_the_region),
        cmocka_unit_test(puts_get_the_checksum_that_is_asked_for),
        cmocka_unit_test(delete_markers_are_counted),
        cmocka_unit_test(an_error_in_a_200_is_retried),
        cmocka_unit_test(an_error_in_a_200_says_nothing_about_the_fence),
        cmocka_unit_test(an_object_may_look_like_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
