/* Geographic indexes are sorted sets whose scores are places (types/geohash.h): GEOADD, GEOPOS, GEODIST,
 * GEOHASH. Searches are in geo_search.c. Compared with a real Redis by test/differential. */
#include "command/zset/geo.h"

#include <inttypes.h>
#include <math.h>

#include "command/zset/zset.h"

bool geo_arg_point(struct command_context *ctx, int index, struct geo_point *point)
{
    if (!command_arg_double(ctx, index, &point->longitude, NULL) ||
        !command_arg_double(ctx, index + 1, &point->latitude, NULL))
        return false;
    if (geohash_covers(*point)) return true;
    reply_errorf(ctx->reply, "ERR invalid longitude,latitude pair %f,%f", point->longitude, point->latitude);
    return false;
}

bool geo_arg_unit(struct command_context *ctx, int index, double *metres)
{
    static const struct {
        const char *name;
        double metres;
    } units[] = {{"m", 1}, {"km", 1000}, {"ft", 0.3048}, {"mi", 1609.34}};
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (!command_arg_is(ctx, index, units[i].name)) continue;
        *metres = units[i].metres;
        return true;
    }
    reply_error(ctx->reply, "ERR unsupported unit provided. please use M, KM, FT, MI");
    return false;
}

void geo_reply_distance(struct reply *reply, double distance)
{
    int64_t parts = llrint(distance * 10000);
    reply_bulkf(reply, "%" PRId64 ".%04" PRId64, parts / 10000, parts % 10000);
}

void geo_reply_point(struct reply *reply, struct geo_point point)
{
    reply_array(reply, 2);
    reply_double(reply, point.longitude);
    reply_double(reply, point.latitude);
}

static bool read_place(struct command_context *ctx, int index, double *score)
{
    struct geo_point point;
    if (!geo_arg_point(ctx, index, &point)) return false;
    *score = geohash_score(point);
    return true;
}

void cmd_geoadd(struct command_context *ctx)
{
    struct zset_source places = {.first = 2, .width = 3, .read = read_place};
    unsigned flags = 0, either = ZSET_ADD_NX | ZSET_ADD_XX;
    for (; places.first < ctx->argc; places.first++) {
        unsigned found = zset_add_option(ctx, places.first) & (either | ZSET_ADD_CH);
        if (!found) break;
        flags |= found;
    }
    if ((flags & either) == either)
        command_error_syntax(ctx);
    else
        zset_add(ctx, flags, &places);
}

static bool find_place(const struct entry *entry, struct slice member, struct geo_point *point)
{
    double score;
    if (!entry->item || !zset_score(&entry->value, member, &score)) return false;
    *point = geohash_point(score);
    return true;
}

void cmd_geopos(struct command_context *ctx)
{
    struct entry entry;
    struct geo_point point;
    if (!command_open_read_typed(ctx, 1, ITEM_ZSET, &entry)) return;
    reply_array(ctx->reply, (uint64_t)ctx->argc - 2);
    for (int i = 2; i < ctx->argc; i++) {
        if (find_place(&entry, ctx->argv[i], &point))
            geo_reply_point(ctx->reply, point);
        else
            reply_null_array(ctx->reply);
    }
}

void cmd_geohash(struct command_context *ctx)
{
    struct entry entry;
    struct geo_point point;
    char text[GEOHASH_TEXT_LEN];
    if (!command_open_read_typed(ctx, 1, ITEM_ZSET, &entry)) return;
    reply_array(ctx->reply, (uint64_t)ctx->argc - 2);
    for (int i = 2; i < ctx->argc; i++) {
        if (find_place(&entry, ctx->argv[i], &point)) {
            geohash_text(point, text);
            reply_bulk(ctx->reply, text, sizeof text);
        } else {
            reply_null(ctx->reply);
        }
    }
}

void cmd_geodist(struct command_context *ctx)
{
    struct entry entry;
    struct geo_point a, b;
    double metres = 1;
    if (ctx->argc > 5) {
        command_error_syntax(ctx);
        return;
    }
    if (ctx->argc == 5 && !geo_arg_unit(ctx, 4, &metres)) return;
    if (!command_open_read_typed(ctx, 1, ITEM_ZSET, &entry)) return;
    if (find_place(&entry, ctx->argv[2], &a) && find_place(&entry, ctx->argv[3], &b))
        geo_reply_distance(ctx->reply, geo_distance(a, b) / metres);
    else
        reply_null(ctx->reply);
}
