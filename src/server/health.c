/* See health.h. */
#include "server/health.h"

#include <stdio.h>

#include "base/check.h"
#include "base/environment.h"
#include "http/client.h"
#include "io/world.h"

#define PATIENCE_US 4000000 /* less than the image's time-out, so that the reason is kept */
#define LINE_MAX    1024

/* True: it is healthy. */
static bool ask(struct io *io, const char *path, const char *probe, struct http_text *line)
{
    struct http_client client = {.io = io};
    struct http_url url = {0};
    struct http_answer *answer;
    char head[64];
    snprintf(url.host, sizeof url.host, "%s%s", strchr(path, '/') ? "" : "./", path);
    snprintf(head, sizeof head, "GET /health/%s HTTP/1.1\r\nHost: localhost\r\n", probe);
    http_begin(&client, &(struct http_request){
                            .url = &url, .head = head, .limit = LINE_MAX, .silence_us = PATIENCE_US});
    struct io_completion done;
    while (!(answer = http_answer(&client)))
        if (io_wait(io, http_deadline_us(&client), &done, 1)) http_take(&client, &done);
    bool is_healthy = !answer->error && answer->status == 200;
    if (answer->error)
        http_print(line, "No response from the health socket %s: %s\n", path, answer->why);
    else
        http_print(line, "%s", answer->body);
    http_hang_up(&client);
    while (!http_is_closed(&client))
        if (io_wait(io, INT64_MAX, &done, 1)) http_take(&client, &done);
    http_free(&client);
    return is_healthy;
}

int health_ask(char *const *words, char *const *environment)
{
    const char *path = environment_get(environment, "WEFT_HEALTH_SOCKET"),
               *probe = words[0] ? words[0] : "ready";
    char bytes[LINE_MAX];
    struct http_text line = HTTP_TEXT(bytes);
    bool is_healthy = false;
    int error;
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &error);
    struct io *io = world ? io_create(world, &error) : NULL;
    if (!io) return 1;
    if (!path || (strcmp(probe, "ready") != 0 && strcmp(probe, "live") != 0) || (words[0] && words[1]))
        http_print(&line, "Usage: WEFT_HEALTH_SOCKET=PATH weft-server --health [ready|live]\n");
    else
        is_healthy = ask(io, path, probe, &line);
    io_file_append(io, NULL, line.at, line.len);
    io_destroy(io);
    io_world_destroy(world);
    return is_healthy ? 0 : 1;
}
