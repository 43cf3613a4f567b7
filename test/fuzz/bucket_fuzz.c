/* libFuzzer target for all that a store, or who gives out its credentials, may answer. The first byte chooses
 * the request and the source of credentials; the rest is answers, with a NUL behind each. Every request has
 * to end, and to keep its limit. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/slice.h"
#include "bucket/bucket.h"
#include "sim/io/world.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* On each connection one answer, whatever is asked. */
static void serve(struct io *io, struct slice *answers)
{
    struct io_completion done[16];
    int count = io_wait(io, INT64_MAX, done, ARRAY_LEN(done));
    for (int i = 0; i < count; i++) {
        struct io_conn **conn = done[i].user;
        if (done[i].op == IO_SENT) io_close(*conn);
        if (done[i].op == IO_CLOSED) free(conn);
        if (done[i].op != IO_ACCEPT) continue;
        size_t len = strnlen(answers->ptr, answers->len);
        if (len == 0) {
            io_discard(io, done[i].socket);
        } else {
            CHECK((conn = malloc(sizeof *conn)) != NULL);
            *conn = io_attach(io, done[i].socket, conn);
            io_send(*conn, &(struct io_slice){answers->ptr, len}, 1);
        }
        len += len < answers->len;
        *answers = (struct slice){answers->ptr + len, answers->len - len};
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static char *const environments[][4] = {
        {"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"},
        {"AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1/keys"},
        {"AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1"},
        {"AWS_ROLE_ARN=r", "AWS_WEB_IDENTITY_TOKEN_FILE=token", "AWS_ENDPOINT_URL_STS=http://127.0.0.1"}};
    if (size == 0) return 0;
    struct slice answers = {(const char *)data + 1, size - 1};
    struct bucket_request request = {
        .verb = data[0] % 4, .name = "d/n", .body = "x", .body_len = 1, .limit = 3};
    struct bucket_settings settings = {"s3://b/p?endpoint=http://127.0.0.1", environments[data[0] >> 3 & 3],
                                       900000};
    struct io_listener *listener;
    char why[BUCKET_ERROR_MAX];
    int error;
    request.if_absent = request.ranged = data[0] & 4;
    struct io_world *world = io_sim_world_create(1);
    struct io *io = io_create(world, &error), *server = io_create(world, &error);
    CHECK(io_listen_tcp(server, "*", 80, 16, NULL, &listener) == 0 &&
          io_file_append(io, "token", "t", 1) == 0);
    struct bucket *bucket = bucket_open(io, &settings, why);
    bucket_submit(bucket, &request);
    for (int64_t end_us = io_sim_now_us(world) + 60000000;;) {
        struct io_completion done[16];
        int count = io_wait(io, 0, done, ARRAY_LEN(done));
        for (int i = 0; i < count; i++) CHECK(bucket_take(bucket, &done[i]));
        if (bucket_next(bucket)) bucket_stop(bucket);
        serve(server, &answers);
        io_sim_sleep(io, bucket_deadline_us(bucket));
        io_sim_sleep(server, INT64_MAX);
        if (!io_sim_ready(io) && !io_sim_ready(server) && !io_sim_step(world, end_us)) break;
    }
    CHECK(bucket_is_stopped(bucket) && request.data_len <= request.limit &&
          request.entry_count <= request.limit);
    CHECK(!strpbrk(bucket_stats(bucket)->error, "\r\n"));
    free(request.data);
    free(request.entries);
    bucket_close(bucket);
    io_destroy(io);
    io_destroy(server);
    io_world_destroy(world);
    return 0;
}
