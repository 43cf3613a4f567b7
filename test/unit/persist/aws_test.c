/* The S3 store on the wire: signatures, addresses, every source of credentials, and answers that a store
 * should not give. What requests mean is in sim_bucket_test.c. */
#include "s3_suite.h"

/* ---- signatures: the examples in S3's API reference ---- */

static void assert_signature(struct aws_request request, const char *body, const char *signature)
{
    static const struct aws_keys keys = {"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
                                         ""};
    char bytes[1024], hash[AWS_HASH_HEX];
    struct http_text head = HTTP_TEXT(bytes);
    aws_hash(body, strlen(body), hash);
    request.host = "examplebucket.s3.amazonaws.com";
    request.body_hash = hash;
    aws_sign(&head, &request, &keys, "us-east-1", http_date_s("2013-05-24T00:00:00Z"));
    assert_has(bytes, "Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,SignedHeaders=");
    assert_has(bytes, signature);
}

static void published_signatures(void **state)
{
    assert_signature(
        (struct aws_request){"GET", NULL, "/test.txt", "", {{"range", "bytes=0-9"}}, .field_count = 1}, "",
        "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
    assert_signature((struct aws_request){"PUT",
                                          NULL,
                                          "/test%24file.text",
                                          "",
                                          {{"x-amz-storage-class", "REDUCED_REDUNDANCY"},
                                           {"date", "Fri, 24 May 2013 00:00:00 GMT"}},
                                          .field_count = 2},
                     "Welcome to Amazon S3.",
                     "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
    assert_signature((struct aws_request){"GET", NULL, "/", .query = "lifecycle="}, "",
                     "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");
    assert_signature((struct aws_request){"GET", NULL, "/", .query = "max-keys=2&prefix=J"}, "",
                     "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
}

static void values_in_xml(void **state)
{
    char value[8];
    assert_true(aws_xml(SLICE("<KeyCount>1</KeyCount><Key>a&amp;&lt;&x</Key>"), "Key", value, sizeof value));
    assert_string_equal(value, "a&<&x");
    assert_false(aws_xml(SLICE("<Key>12345678</Key>"), "Key", value, sizeof value) || value[0]);
    assert_false(aws_xml(SLICE("</Key><Key>a</Ke"), "Key", value, sizeof value));
    assert_false(aws_xml(SLICE("<Key>a\0b</Key>"), "Key", value, sizeof value));
}

/* ---- addresses ---- */

static void addresses(void **state)
{
    static const char *const cases[][3] = {
        {"b", "", "b.s3.us-east-1.amazonaws.com:443 "},
        {"b/x/y//", "AWS_REGION=eu-west-1", "b.s3.eu-west-1.amazonaws.com:443 x/y/"},
        {"b.c/x?region=cn-north-1", "AWS_REGION=x", "s3.cn-north-1.amazonaws.com.cn:443/b.c x/"},
        {"b?style=path", "AWS_DEFAULT_REGION=r", "s3.r.amazonaws.com:443/b "},
        {"b?endpoint=http://h:1/", "AWS_ENDPOINT_URL=http://x", "h:1/b "},
        {"b?style=virtual", "AWS_ENDPOINT_URL_S3=https://h/s3", "b.h:443/s3 "},
        {"b?endpoint=http%3A%2F%2Fh", "", "h:80/b "},
        {"", "", "followed by a bucket name"},
        {"host:9000/b", "", "followed by a bucket name"},
        {"key:hush@b/x", "", "must not contain credentials"},
        {"b/x/../y", "", "the prefix"},
        {"b/x y", "", "the prefix"},
        {"b?secret=hush", "", "unknown URL parameter"},
        {"b?endpoint=http://u:hush@h", "", "the endpoint"},
        {"b?region=a%0d%0ab", "", "the region"},
        {"b?style=", "AWS_REGION=a/b", "the region"},
        {"b?style=x", "", "style must"},
        {"b?encryption=yes", "", "encryption must"},
        {"b?encryption=AES256&kms-key=k", "", "kms-key must"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct aws aws = {.environment = (char *[]){(char *)cases[i][1], NULL}};
        struct s3_address address;
        struct http_url url;
        char text[2048];
        bool is_good = s3_address_parse(&address, &aws, cases[i][0], text);
        assert_int_equal(is_good, strchr(cases[i][2], ':') != NULL);
        if (is_good) s3_address_locate(&address, &aws, &url);
        if (is_good) snprintf(text, sizeof text, "%s:%u%s %s", url.host, url.port, url.path, address.prefix);
        if (is_good) assert_string_equal(text, cases[i][2]);
        assert_has(text, cases[i][2]);
        assert_null(strstr(text, "hush"));
    }
}

static void store_file(struct user *u, const char *path, const char *text)
{
    assert_int_equal(io_file_store_atomic(u->web->io, path, text, strlen(text)), 0);
}

/* ---- credentials ---- */

#define NOON "Date: Wed, 01 Jan 2031 12:00:00 GMT\r\n"
#define KEYS_IN_JSON(id)                                                                                     \
    "{\"AccessKeyId\":\"" id "\",\"SecretAccessKey\":\"hush\",\"Token\":\"T\\/" id "\","                     \
    "\"Expiration\":\"2031-01-01T12:01:40Z\"}"

static void keys_of_variables(void **state)
{
    struct user *u = USER("", KEYS, "AWS_SESSION_TOKEN=T", "AWS_REGION=r", "AWS_ROLE_ARN=x");
    const char *seen = user_get(u);
    assert_has(seen, "GET /b/p%3D1/n HTTP/1.1\r\nhost: 127.0.0.1:");
    assert_has(seen, "x-amz-security-token: T\r\n");
    assert_has(seen,
               "/r/s3/aws4_request,SignedHeaders=host;x-amz-content-sha256;x-amz-date;x-amz-security-token,");
    assert_null(strstr(seen, "hush"));
    user_destroy(u);
    u = USER("", "AWS_ACCESS_KEY_ID=ID\n", "AWS_SECRET_ACCESS_KEY=hush\n", "AWS_SESSION_TOKEN=T\r\n");
    seen = user_get(u);
    assert_has(seen, "Credential=ID/");
    assert_has(seen, "x-amz-security-token: T\r\n");
    user_destroy(u);
    assert_refused(USER("", "AWS_ACCESS_KEY_ID=ID"), "incomplete");
    assert_refused(USER("", KEYS, "AWS_SESSION_TOKEN=hush\r\nx: y"), "malformed");
    assert_refused(USER("", "AWS_EC2_METADATA_DISABLED=true"), "set AWS_ACCESS_KEY_ID");
}

static void keys_of_a_profile(void **state)
{
    struct user *u = USER("", "AWS_SHARED_CREDENTIALS_FILE=keys", "AWS_CONFIG_FILE=config", "AWS_PROFILE=b");
    store_file(u, "config",
               "[b]\naws_access_key_id=NO\n[profile b] # ours\ns3 =\n  aws_access_key_id = NO\n"
               "; aws_access_key_id=NO\naws_access_key_id = ONE \r\naws_secret_access_key=hush");
    assert_has(user_get(u), "Credential=ONE/");
    store_file(u, "keys",
               "[default]\naws_access_key_id=NO\n[ b ]\naws_access_key_id=TWO\naws_secret_access_key=h\n");
    assert_has(user_get(u), "Credential=ONE/");
    web_answer(u->web, 400, "", "<Code>ExpiredToken</Code>");
    assert_has(user_get(u), "Credential=TWO/");
    store_file(u, "keys", "[b]\naws_access_key_id=THREE\naws_secret_access_key=h\n");
    user_wait(u, 301);
    assert_has(user_get(u), "Credential=THREE/");
    user_destroy(u);
    u = USER("", "AWS_CONFIG_FILE=config");
    store_file(u, "config", "[default]\nrole_arn=r\naws_access_key_id=ID\naws_secret_access_key=hush\n");
    assert_refused(u, "the AWS profile uses role_arn");
}

static void keys_of_a_web_identity(void **state)
{
    struct user *u = USER("", "AWS_ROLE_ARN=arn:r/x", "AWS_WEB_IDENTITY_TOKEN_FILE=token",
                          "AWS_ENDPOINT_URL_STS=http://127.0.0.1:");
    store_file(u, "token", "hush+1\n");
    web_answer(u->web, 200, NOON,
               "<Credentials><SessionToken>T</SessionToken><SecretAccessKey>hush</SecretAccessKey>"
               "<Expiration>2031-01-01T12:01:40Z</Expiration><AccessKeyId>STS</AccessKeyId></Credentials>");
    assert_has(user_get(u), "Credential=STS/");
    assert_has(u->web->talks[0].request, "POST / HTTP/1.1");
    assert_string_equal(strstr(u->web->talks[0].request, "\r\n\r\n") + 4,
                        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=arn%3Ar%2Fx&"
                        "RoleSessionName=weft&WebIdentityToken=hush%2B1");
    store_file(u, "token", "hush2");
    user_wait(u, 95);
    struct talk *again = web_answer(u->web, 403, "", "<Code>AccessDenied</Code><Message>hush2</Message>");
    assert_int_equal(user_ask(u, get), BUCKET_REFUSED);
    assert_has(again->request, "WebIdentityToken=hush2");
    assert_has(bucket_stats(u->bucket)->error, "STS returned HTTP 403 AccessDenied");
    user_destroy(u);
}

static void keys_are_parsed_as_json(void **state)
{
    char too_long[300];
    snprintf(too_long, sizeof too_long, "\"%0256d\"}", 0);
    const char *const bad_ids[] = {too_long, "\"a\\n\"}", "\"a\\u0000b\"}", "1}", "\"a\\", "\"a\""};
    for (size_t i = 0; i < ARRAY_LEN(bad_ids); i++) {
        struct user *u = USER(
            "", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:", "AWS_EC2_METADATA_DISABLED=true");
        char bad[400];
        snprintf(bad, sizeof bad, "{\"SecretAccessKey\":\"hush\",\"AccessKeyId\":%s", bad_ids[i]);
        web_answer(u->web, 200, NOON, bad);
        web_answer(u->web, 200, NOON,
                   "{\"Type\":\"Token\",\"Old\":{\"AccessKeyId\":\"NO\"},\"SToken\":\"x\",\n"
                   " \"Token\" : \"a\\/b\\u003d\",\"AccessKeyId\":\"ID\",\"SecretAccessKey\":\"hush\"}");
        const char *seen = user_get(u);
        assert_has(seen, "Credential=ID/");
        assert_has(seen, "x-amz-security-token: a/b=\r\n");
        user_destroy(u);
    }
}

/* They live 100 s by a clock that is years from ours. Requests come to the server in any order. */
static void keys_of_a_container_are_renewed_in_time(void **state)
{
    struct user *u = USER("", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:",
                          "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token");
    struct bucket_request delete = {BUCKET_DELETE, .name = "n"};
    store_file(u, "token", "Basic hush\n");
    web_answer(u->web, 200, NOON, KEYS_IN_JSON("ONE"));
    assert_has(user_get(u), "x-amz-security-token: T/ONE\r\n");
    assert_has(u->web->talks[0].request, "authorization: Basic hush\r\n");
    user_wait(u, 45);
    assert_has(user_get(u), "Credential=ONE/");
    for (int round = 0; round < 2; round++) { /* a renewal fails, and nobody notices; the next one succeeds */
        user_wait(u, 11);
        struct talk *talks = web_answer(u->web, 200, NOON, round ? KEYS_IN_JSON("TWO") : "{}");
        web_say(u->web, talks->answer);
        assert_int_equal(user_ask(u, delete), BUCKET_DONE);
        user_wait(u, 1);
        assert_has(talks[talks[1].request[0] == 'D'].request, "Credential=ONE/");
    }
    assert_has(user_get(u), "Credential=TWO/");
    assert_int_equal(bucket_stats(u->bucket)->failures, 0);
    user_destroy(u);
    assert_refused(USER("", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1.example.com/"),
                   "with a loopback");
    assert_refused(USER("", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=.example.com/"), "with a loopback");
}

static void a_missing_right_costs_no_keys(void **state)
{
    struct user *u = USER("", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:");
    web_answer(u->web, 200, NOON, KEYS_IN_JSON("ONE"));
    for (int i = 0; i < 5; i++) {
        web_answer(u->web, 403, "", "<Code>AccessDenied</Code>");
        assert_int_equal(user_ask(u, get), BUCKET_REFUSED);
        user_wait(u, 1);
    }
    user_wait(u, 6);
    web_say(u->web, web_answer(u->web, 200, NOON, KEYS_IN_JSON("TWO"))->answer);
    assert_int_equal(user_ask(u, (struct bucket_request){BUCKET_DELETE, .name = "n"}), BUCKET_DONE);
    user_wait(u, 1);
    assert_has(user_get(u), "Credential=TWO/");
    user_destroy(u);
}

static void keys_of_the_instance(void **state)
{
    struct user *u = USER("", "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:", "HOME=/nowhere");
    web_answer(u->web, 200, "", "hush=");
    web_answer(u->web, 200, "", "my@role\n");
    web_answer(u->web, 200, NOON, KEYS_IN_JSON("EC2"));
    assert_has(user_get(u), "Credential=EC2/");
    assert_has(u->web->talks[0].request, "PUT /latest/api/token HTTP/1.1");
    assert_has(u->web->talks[0].request, "x-aws-ec2-metadata-token-ttl-seconds: 60\r\ncontent-length: 0\r\n");
    assert_has(u->web->talks[1].request, "GET /latest/meta-data/iam/security-credentials/ HTTP/1.1");
    assert_has(u->web->talks[2].request, "GET /latest/meta-data/iam/security-credentials/my@role HTTP/1.1");
    assert_has(u->web->talks[2].request, "x-aws-ec2-metadata-token: hush=\r\n");
    user_wait(u, 95);
    web_answer(u->web, 200, "", "hush=");
    web_answer(u->web, 404, "", "");
    assert_refused(u, "the instance has no IAM role");
}

/* ---- answers ---- */

static void asks_for_encryption(void **state)
{
    struct user *u = USER("&kms-key=alias%2Fk", KEYS);
    struct talk *put = web_answer(u->web, 200, "", "");
    assert_int_equal(user_ask(u, (struct bucket_request){BUCKET_PUT, .name = "n"}), BUCKET_DONE);
    assert_has(put->request, "x-amz-server-side-encryption: aws:kms\r\n");
    assert_has(put->request, "x-amz-server-side-encryption-aws-kms-key-id: alias/k\r\n");
    assert_has(put->request, "content-length: 0\r\n");
    assert_null(strstr(user_get(u), "encryption"));
    user_destroy(u);
}

static void learns_region_and_time(void **state)
{
    struct user *u = USER("", KEYS);
    web_answer(u->web, 301, "x-amz-bucket-region: eu-north-1\r\n", "<Code>PermanentRedirect</Code>");
    web_answer(u->web, 403, NOON, "<Code>RequestTimeTooSkewed</Code>");
    assert_has(user_get(u), "Credential=ID/20310101/eu-north-1/");
    web_answer(u->web, 301, "x-amz-bucket-region: evil.example.com/\r\n", "<Code>PermanentRedirect</Code>");
    assert_refused(u, "301 PermanentRedirect");
}

static void only_no_such_key_is_absent(void **state)
{
    struct user *u = USER("", KEYS);
    web_answer(u->web, 404, "", "<Code>NoSuchKey</Code>");
    assert_int_equal(user_ask(u, get), BUCKET_ABSENT);
    web_answer(u->web, 404, "", "<html>a proxy's page</html>");
    assert_int_equal(user_ask(u, get), BUCKET_REFUSED);
    web_answer(u->web, 404, "", "<Code>NoSuchBucket</Code><Message>a\r\nb</Message>");
    assert_refused(u, "cannot read 'n': the store returned HTTP 404 NoSuchBucket: a??b");
}

static void a_refusal_does_not_undo_an_earlier_try(void **state)
{
    struct user *u = USER("", KEYS);
    web_say(u->web, NULL)->hangs_up = true;
    web_answer(u->web, 403, "", "<Code>AccessDenied</Code>");
    assert_int_equal(user_ask(u, (struct bucket_request){BUCKET_PUT, .name = "n"}), BUCKET_UNKNOWN);
    user_destroy(u);
}

static void an_object_without_its_hash_is_compared(void **state)
{
    static const char *const found[] = {"ours", "ourS", "our", "ours, too"};
    struct user *u = USER("", KEYS);
    for (size_t i = 0; i < ARRAY_LEN(found); i++) {
        web_answer(u->web, 206, "", "o");
        struct talk *whole = web_answer(u->web, 200, "", found[i]);
        struct bucket_request put = {BUCKET_PUT, "n", .body = "ours", .body_len = 4, .if_absent = true};
        assert_int_equal(user_ask(u, put), i ? BUCKET_EXISTS : BUCKET_DONE);
        assert_null(strstr(whole->request, "range"));
    }
    user_destroy(u);
}

static void waits_as_long_as_it_is_told(void **state)
{
    struct user *u = USER("", KEYS);
    int64_t begun_us = io_monotonic_us(u->web->io);
    web_answer(u->web, 429, "Retry-After: 7\r\n", "");
    user_get(u);
    assert_in_range(io_monotonic_us(u->web->io) - begun_us, 7000000, 7500000);
    user_destroy(u);
}

static void another_range_is_not_taken(void **state)
{
    struct user *u = USER("", KEYS);
    web_answer(u->web, 200, "", "abc");
    web_answer(u->web, 206, "Content-Range: bytes 0-2/9\r\n", "abc");
    web_answer(u->web, 206, "Content-Range: bytes 4-5/9\r\n", "ef");
    web_answer(u->web, 206, "Content-Range: bytes 4-6/9\r\n", "ef");
    web_answer(u->web, 206, "Content-Range: bytes 4-6/9\r\n", "efg");
    assert_int_equal(user_ask(u, (struct bucket_request){BUCKET_GET, "n", .ranged = true, 4, 3}),
                     BUCKET_DONE);
    assert_string_equal((char *)u->request.data, "efg");
    assert_has(u->web->talks[0].request, "range: bytes=4-6\r\n");
    user_destroy(u);
}

#define OBJECT(key) "<Contents><Key>" key "</Key><Size>3</Size></Contents>"
#define LAST_PAGE   "<IsTruncated>false</IsTruncated></ListBucketResult>"

static void listings_in_disorder(void **state)
{
    struct user *u = USER("", KEYS);
    web_answer(u->web, 200, "", "<html>log in first</html>");
    web_answer(u->web, 200, "", "<IsTruncated>true</IsTruncated>" OBJECT("p=1/d/q") "</ListBucketResult>");
    web_answer(u->web, 200, "",
               "<IsTruncated>true</IsTruncated><NextContinuationToken>a+/=</NextContinuationToken>"
               "</ListBucketResult>");
    web_answer(u->web, 200, "",
               OBJECT("p=1/d/z") OBJECT("p=1/d/../x") OBJECT("p=2/d/c") OBJECT("p=1/d/b") OBJECT("p=1/d/z")
                   OBJECT("p=1/d/a") OBJECT("p=1/e/c") OBJECT("p=1/d/c/c") OBJECT("p") LAST_PAGE);
    assert_int_equal(user_ask(u, (struct bucket_request){BUCKET_LIST, "d/", .limit = 9, "d/a"}), BUCKET_DONE);
    assert_true(u->request.entry_count == 2 && !u->request.more);
    assert_string_equal(u->request.entries[0].name, "d/b");
    assert_string_equal(u->request.entries[1].name, "d/z");
    assert_has(u->web->talks[2].request,
               "GET /b?delimiter=%2F&list-type=2&max-keys=9&prefix=p%3D1%2Fd%2F&start-after=p%3D1%2Fd%2Fa ");
    assert_has(u->web->talks[3].request, "GET /b?continuation-token=a%2B%2F%3D&delimiter=");
    user_destroy(u);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(published_signatures),
        cmocka_unit_test(values_in_xml),
        cmocka_unit_test(keys_are_parsed_as_json),
        cmocka_unit_test(addresses),
        cmocka_unit_test(keys_of_variables),
        cmocka_unit_test(keys_of_a_profile),
        cmocka_unit_test(keys_of_a_web_identity),
        cmocka_unit_test(keys_of_a_container_are_renewed_in_time),
        cmocka_unit_test(a_missing_right_costs_no_keys),
        cmocka_unit_test(keys_of_the_instance),
        cmocka_unit_test(asks_for_encryption),
        cmocka_unit_test(learns_region_and_time),
        cmocka_unit_test(only_no_such_key_is_absent),
        cmocka_unit_test(a_refusal_does_not_undo_an_earlier_try),
        cmocka_unit_test(an_object_without_its_hash_is_compared),
        cmocka_unit_test(waits_as_long_as_it_is_told),
        cmocka_unit_test(another_range_is_not_taken),
        cmocka_unit_test(listings_in_disorder),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
