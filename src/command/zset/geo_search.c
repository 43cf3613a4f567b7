/* Places in a circle, a box or a polygon: GEOSEARCH, GEOSEARCHSTORE, and the older GEORADIUS,
 * GEORADIUSBYMEMBER with their _RO forms, which are the same search said otherwise.
 *
 * The index is read by the few ranges of scores that the shape may reach (types/geohash.h). What is found is
 * kept as slices into the index, which does not change until the reply is written. Of a search for the COUNT
 * nearest or farthest only so many are kept, as a heap with the first to go at its root. Among equal
 * distances the order is that of the walk. Compared with a real Redis by test/differential.
 */
#include "command/zset/geo.h"
#include "command/room.h"

#include <stdlib.h>

#include "command/zset/zset.h"
#include "store/mutate/build.h"

enum order { ORDER_NONE, ORDER_NEAREST = 1, ORDER_FARTHEST = -1 };

struct found {
    struct slice member;
    struct geo_point point;
    double distance, score; /* distance: metres */
    uint64_t place;         /* in the walk */
    enum order order;       /* for qsort's sake */
};

enum given { FROM_MEMBER = 1, FROM_POINT = 2, BY_RADIUS = 4, BY_BOX = 8, BY_POLYGON = 16 };
enum form { FORM_SEARCH, FORM_SEARCH_STORE, FORM_RADIUS, FORM_RADIUS_READ_ONLY };

struct search {
    struct command_context *ctx;
    struct entry source;
    struct geo_shape shape;
    struct geo_point *vertices; /* of a polygon; owned */
    double metres;              /* per unit of the shape's measures */
    unsigned given;             /* enum given: what GEOSEARCH was told of the shape */
    /* options */
    bool with_distance, with_hash, with_point, any;
    enum order order;
    int64_t count;       /* 0: all */
    int store_at;        /* argv's index of the target; 0: none */
    bool store_distance; /* as score */
    /* what was found */
    struct found *found;
    uint64_t found_count, room, seen;
    bool failed; /* out of memory */
};

/* ---- arguments; each replies the error itself ---- */

static bool parse_member(struct search *search, int index)
{
    double score;
    if (!search->source.item) return true; /* there is nothing to find, but the rest is looked at */
    if (!zset_score(&search->source.value, search->ctx->argv[index], &score)) {
        reply_error(search->ctx->reply, "ERR could not decode requested zset member");
        return false;
    }
    search->shape.center = geohash_point(score);
    return true;
}

static bool parse_point(struct search *search, int index)
{
    return geo_arg_point(search->ctx, index, &search->shape.center);
}

static bool parse_circle(struct search *search, int index)
{
    double radius;
    if (!command_arg_double(search->ctx, index, &radius, "ERR need numeric radius")) return false;
    if (radius < 0) {
        reply_error(search->ctx->reply, "ERR radius cannot be negative");
        return false;
    }
    if (!geo_arg_unit(search->ctx, index + 1, &search->metres)) return false;
    search->shape.box = false;
    search->shape.half_width = search->shape.half_height = radius * search->metres;
    return true;
}

static bool parse_box(struct search *search, int index)
{
    double width, height;
    if (!command_arg_double(search->ctx, index, &width, "ERR need numeric width") ||
        !command_arg_double(search->ctx, index + 1, &height, "ERR need numeric height"))
        return false;
    if (width < 0 || height < 0) {
        reply_error(search->ctx->reply, "ERR height or width cannot be negative");
        return false;
    }
    if (!geo_arg_unit(search->ctx, index + 2, &search->metres)) return false;
    search->shape.box = true;
    search->shape.half_width = width * search->metres / 2;
    search->shape.half_height = height * search->metres / 2;
    return true;
}

/* The number of vertices at argv[index], then their points. */
static bool parse_polygon(struct search *search, int index)
{
    struct command_context *ctx = search->ctx;
    int64_t count;
    if (!command_arg_range(ctx, index, INT32_MIN, INT32_MAX, &count, "ERR invalid number of vertices"))
        return false;
    if (count < 3 || count > (ctx->argc - index - 1) / 2) {
        reply_error(ctx->reply, "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
        return false;
    }
    free(search->vertices);
    search->vertices = malloc((size_t)count * sizeof *search->vertices);
    if (!search->vertices) {
        command_out_of_memory(ctx);
        return false;
    }
    for (int i = 0; i < count; i++)
        if (!geo_arg_point(ctx, index + 1 + 2 * i, &search->vertices[i])) return false;
    search->shape = geo_shape_polygon(search->vertices, (size_t)count);
    search->metres = 1;
    return true;
}

static bool parse_count(struct search *search, int index)
{
    if (!command_arg_int(search->ctx, index, &search->count)) return false;
    if (search->count > 0) return true;
    reply_error(search->ctx->reply, "ERR COUNT must be > 0");
    return false;
}

/* Options that are one word. */
static bool parse_word(struct search *search, int index)
{
    struct command_context *ctx = search->ctx;
    if (command_arg_is(ctx, index, "WITHDIST"))
        search->with_distance = true;
    else if (command_arg_is(ctx, index, "WITHHASH"))
        search->with_hash = true;
    else if (command_arg_is(ctx, index, "WITHCOORD"))
        search->with_point = true;
    else if (command_arg_is(ctx, index, "ANY"))
        search->any = true;
    else if (command_arg_is(ctx, index, "ASC"))
        search->order = ORDER_NEAREST;
    else if (command_arg_is(ctx, index, "DESC"))
        search->order = ORDER_FARTHEST;
    else
        return false;
    return true;
}

/* Where and what shape, as GEOSEARCH is told, at argv[index]. Returns how many arguments belong to that word;
 * 0: it is none of these; negative: replied an error. The same may be said again, but not otherwise. */
static int parse_shape(struct search *search, int index)
{
    static const struct {
        const char *name;
        int arguments;
        unsigned given, excludes;
        bool (*parse)(struct search *search, int index);
    } words[] = {{"FROMMEMBER", 1, FROM_MEMBER, FROM_POINT | BY_POLYGON, parse_member},
                 {"FROMLONLAT", 2, FROM_POINT, FROM_MEMBER | BY_POLYGON, parse_point},
                 {"BYRADIUS", 2, BY_RADIUS, BY_BOX | BY_POLYGON, parse_circle},
                 {"BYBOX", 3, BY_BOX, BY_RADIUS | BY_POLYGON, parse_box},
                 {"BYPOLYGON", 2, BY_POLYGON, ~(unsigned)BY_POLYGON, parse_polygon}};
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (!command_arg_is(search->ctx, index, words[i].name)) continue;
        if (search->ctx->argc - index <= words[i].arguments || search->given & words[i].excludes) return 0;
        search->given |= words[i].given;
        if (!words[i].parse(search, index + 1)) return -1;
        return search->vertices ? 1 + 2 * (int)search->shape.vertex_count : words[i].arguments;
    }
    return 0;
}

static bool parse_options(struct search *search, enum form form, int first)
{
    struct command_context *ctx = search->ctx;
    for (int i = first; i < ctx->argc; i++) {
        bool has_more = i + 1 < ctx->argc;
        if (parse_word(search, i)) continue;
        if (command_arg_is(ctx, i, "COUNT") && has_more) {
            if (!parse_count(search, ++i)) return false;
        } else if (form == FORM_SEARCH_STORE && command_arg_is(ctx, i, "STOREDIST")) {
            search->store_distance = true;
        } else if (form == FORM_RADIUS && has_more &&
                   (command_arg_is(ctx, i, "STORE") || command_arg_is(ctx, i, "STOREDIST"))) {
            search->store_distance = command_arg_is(ctx, i, "STOREDIST");
            search->store_at = ++i;
        } else {
            int used = form <= FORM_SEARCH_STORE ? parse_shape(search, i) : 0;
            if (used == 0) command_error_syntax(ctx);
            if (used <= 0) return false;
            i += used;
        }
    }
    return true;
}

static bool check_options(struct search *search, enum form form)
{
    struct reply *reply = search->ctx->reply;
    struct slice name = search->ctx->argv[0];
    bool is_search = form <= FORM_SEARCH_STORE;
    if (search->store_at && (search->with_distance || search->with_hash || search->with_point))
        reply_errorf(reply, "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                     is_search ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    else if (is_search && !(search->given & (FROM_MEMBER | FROM_POINT | BY_POLYGON)))
        reply_errorf(reply, "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for %.*s",
                     (int)name.len, name.ptr);
    else if (is_search && !(search->given & (BY_RADIUS | BY_BOX | BY_POLYGON)))
        reply_errorf(reply, "ERR exactly one of BYRADIUS and BYBOX can be specified for %.*s", (int)name.len,
                     name.ptr);
    else if (search->any && !search->count)
        reply_error(reply, "ERR the ANY argument requires COUNT argument");
    else
        return true;
    return false;
}

/* ---- what is found ---- */

/* What is shown first is less. */
static int compare(const void *a, const void *b)
{
    const struct found *x = a, *y = b;
    if (x->distance != y->distance && x->order != ORDER_NONE)
        return x->distance < y->distance ? -(int)x->order : (int)x->order;
    return x->place < y->place ? -1 : 1;
}

/* Lets `found` fall into the heap from place `at` on; the last to be shown is at the root. */
static void heap_sink(struct found *heap, uint64_t count, uint64_t at, struct found found)
{
    for (uint64_t child; (child = 2 * at + 1) < count; at = child) {
        if (child + 1 < count && compare(&heap[child + 1], &heap[child]) > 0) child++;
        if (compare(&heap[child], &found) < 0) break;
        heap[at] = heap[child];
    }
    heap[at] = found;
}

static bool grow(struct search *search)
{
    uint64_t room = search->room ? search->room * 2 : 64;
    const uint64_t bytes = room * sizeof(struct found);
    struct found *grown = command_has_room(search->ctx, bytes) ? realloc(search->found, bytes) : NULL;
    search->failed = !grown;
    if (!grown) return false;
    search->found = grown;
    search->room = room;
    return true;
}

/* False: nothing more is wanted, or there is no memory for it. */
static bool keep(struct search *search, struct found found)
{
    uint64_t most = search->count ? (uint64_t)search->count : UINT64_MAX;
    found.place = search->seen++;
    found.order = search->order;
    if (search->found_count == most) {
        if (compare(&found, &search->found[0]) < 0) heap_sink(search->found, most, 0, found);
        return true;
    }
    if (search->found_count == search->room && !grow(search)) return false;
    search->found[search->found_count++] = found;
    if (search->found_count < most) return true;
    if (search->any) return false;
    for (uint64_t i = most / 2; i-- > 0;) heap_sink(search->found, most, i, search->found[i]);
    return true;
}

static bool walk_range(struct search *search, const struct geo_range *range)
{
    struct zset_score_range scores = {.min = range->from, .max = range->to, .max_open = true};
    struct zset_span span = zset_span_by_score(&search->source.value, &scores);
    struct zset_iter iter;
    struct found found;
    zset_iter_seek(&search->source.value, span.from, &iter);
    for (uint32_t i = span.from; i < span.to; i++) {
        zset_iter_next(&iter, &found.member, &found.score);
        found.point = geohash_point(found.score);
        if (geo_shape_covers(&search->shape, found.point, &found.distance) && !keep(search, found))
            return false;
    }
    return true;
}

/* False: out of memory. */
static bool find(struct search *search)
{
    struct geo_range ranges[GEO_RANGES_MAX];
    unsigned count = geo_shape_ranges(&search->shape, ranges), i = 0;
    if (search->count && !search->any && search->order == ORDER_NONE) search->order = ORDER_NEAREST;
    while (i < count && walk_range(search, &ranges[i])) i++;
    if (search->failed) return false;
    if (search->order != ORDER_NONE && search->found_count > 1)
        qsort(search->found, search->found_count, sizeof *search->found, compare);
    return true;
}

/* ---- answers ---- */

static void reply_found(struct search *search)
{
    struct reply *reply = search->ctx->reply;
    unsigned more = 0u + search->with_distance + search->with_hash + search->with_point;
    reply_array(reply, search->found_count);
    for (uint64_t i = 0; i < search->found_count; i++) {
        const struct found *found = &search->found[i];
        if (more) reply_array(reply, more + 1);
        reply_bulk_slice(reply, found->member);
        if (search->with_distance) geo_reply_distance(reply, found->distance / search->metres);
        if (search->with_hash) reply_integer(reply, (int64_t)found->score);
        if (search->with_point) geo_reply_point(reply, found->point);
    }
}

/* False: out of memory. */
static bool store_found(struct search *search, const char *event)
{
    struct command_context *ctx = search->ctx;
    struct zset_limits limits = mutate_zset_limits(ctx->env);
    struct key key = command_key(ctx, ctx->argv[search->store_at]);
    struct build build;
    struct zset_outcome outcome;
    bool stored = true;
    build_begin(&build, command_partition(ctx, &key), ITEM_ZSET, ZSET_EMPTY_AREA, zset_free);
    build_limit(&build, command_value_room_bytes(ctx));
    for (uint64_t i = 0; i < search->found_count && stored; i++) {
        const struct found *found = &search->found[i];
        double score = search->store_distance ? found->distance / search->metres : found->score;
        stored = build_has_room(&build, found->member.len) &&
                 zset_set(&build.value, &limits, found->member, score, &outcome) == VALUE_OK;
    }
    stored = stored && zset_store(ctx, &build, search->store_at, event);
    if (!stored) build_drop(&build);
    return stored;
}

static void answer(struct search *search, enum form form)
{
    bool done = true;
    if (search->source.item) done = find(search);
    if (done && search->store_at)
        done = store_found(search, form == FORM_SEARCH_STORE ? "geosearchstore" : "georadiusstore");
    else if (done)
        reply_found(search);
    if (!done) command_out_of_memory(search->ctx);
    free(search->found);
}

/* The options stand from argv[options_at] on. */
static void run(struct search *search, enum form form, int options_at)
{
    if (parse_options(search, form, options_at) && check_options(search, form)) answer(search, form);
    free(search->vertices);
}

void cmd_geosearch(struct command_context *ctx)
{
    struct search search = {.ctx = ctx};
    if (command_open_read_typed(ctx, 1, ITEM_ZSET, &search.source)) run(&search, FORM_SEARCH, 2);
}

void cmd_geosearchstore(struct command_context *ctx)
{
    struct search search = {.ctx = ctx, .store_at = 1};
    if (command_open_read_typed(ctx, 2, ITEM_ZSET, &search.source)) run(&search, FORM_SEARCH_STORE, 3);
}

static void search_radius(struct command_context *ctx, enum form form)
{
    struct search search = {.ctx = ctx};
    if (!command_open_read_typed(ctx, 1, ITEM_ZSET, &search.source)) return;
    if (parse_point(&search, 2) && parse_circle(&search, 4)) run(&search, form, 6);
}

static void search_radius_by_member(struct command_context *ctx, enum form form)
{
    struct search search = {.ctx = ctx};
    if (!command_open_read_typed(ctx, 1, ITEM_ZSET, &search.source)) return;
    /* Of a missing index not even the radius is looked at. */
    if (!search.source.item || (parse_member(&search, 2) && parse_circle(&search, 3))) run(&search, form, 5);
}

void cmd_georadius(struct command_context *ctx)
{
    search_radius(ctx, FORM_RADIUS);
}
void cmd_georadius_ro(struct command_context *ctx)
{
    search_radius(ctx, FORM_RADIUS_READ_ONLY);
}
void cmd_georadiusbymember(struct command_context *ctx)
{
    search_radius_by_member(ctx, FORM_RADIUS);
}
void cmd_georadiusbymember_ro(struct command_context *ctx)
{
    search_radius_by_member(ctx, FORM_RADIUS_READ_ONLY);
}
