/* ROLE and INFO of a Sentinel and of a replica. See sentinel.h. */
#include "cluster/sentinel/sentinel.h"

#include <stdarg.h>
#include <stdio.h>

#include "config/config_text.h"

static struct endpoint find_master(const struct command_context *ctx, const struct scene *scene)
{
    struct endpoint master;
    topology_endpoint(ctx->session, scene_shown_master(scene), &master);
    return master;
}

void sentinel_reply_role(struct command_context *ctx)
{
    if (ctx->session->role == SESSION_OF_SENTINEL) {
        reply_array(ctx->reply, 2);
        reply_bulk_text(ctx->reply, "sentinel");
        reply_array(ctx->reply, 1);
        reply_bulk_slice(ctx->reply, config_text_slice(&ctx->config->sentinel_master_name));
        return;
    }
    const struct scene scene = scene_take(ctx->shard);
    const struct endpoint master = find_master(ctx, &scene);
    reply_array(ctx->reply, 5);
    reply_bulk_text(ctx->reply, "slave");
    reply_bulk_text(ctx->reply, sentinel_host(ctx->config, &master));
    reply_integer(ctx->reply, master.port);
    reply_bulk_text(ctx->reply, scene.master ? "connected" : "connect");
    reply_integer(ctx->reply, scene.master ? 0 : -1);
}

static __attribute__((format(printf, 2, 3))) void write_line(struct buffer *out, const char *format, ...)
{
    char line[2 * MEMBER_ADDRESS_HOST_MAX + 128];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    for (char *at = line; (at = strpbrk(at, "\r\n")) != NULL;) *at = ' ';
    buffer_append(out, line, strlen(line));
    BUFFER_APPEND_LITERAL(out, "\r\n");
}

void sentinel_write_info(const struct command_context *ctx, struct buffer *out)
{
    const struct scene scene = scene_take(ctx->shard);
    const struct endpoint master = find_master(ctx, &scene);
    const char *host = sentinel_host(ctx->config, &master);
    if (ctx->session->role == SESSION_OF_SENTINEL) {
        BUFFER_APPEND_LITERAL(out, "sentinel_masters:1\r\nsentinel_tilt:0\r\nsentinel_running_scripts:0\r\n");
        write_line(out, "master0:name=%.200s,status=%s,address=%s:%u,slaves=%d,sentinels=%d",
                   ctx->config->sentinel_master_name.ptr, scene.master ? "ok" : "sdown", host, master.port,
                   __builtin_popcountll(scene.replicas), __builtin_popcountll(scene.sentinels) + 1);
        return;
    }
    write_line(out, "role:slave");
    write_line(out, "master_host:%s", host);
    write_line(out, "master_port:%u", master.port);
    write_line(out, "master_link_status:%s", scene.master ? "up" : "down");
    BUFFER_APPEND_LITERAL(out, "master_sync_in_progress:0\r\nslave_repl_offset:0\r\nslave_read_only:0\r\n"
                               "connected_slaves:0\r\nmaster_repl_offset:0\r\n");
}
