/* See geohash.h. The order of floating-point operations is part of what clients see: do not rearrange it. */
#include "types/geohash.h"

#include <math.h>
#include <stdint.h>

#define STEP_MAX         26 /* halvings, each way */
#define EARTH_RADIUS     6372797.560856
#define HALF_EQUATOR     20037726.37 /* metres that one halving of the world covers */
#define LATITUDE_TEXT    90.0
#define RADIANS(degrees) ((degrees) * (M_PI / 180.0))
#define DEGREES(radians) ((radians) / (M_PI / 180.0))

/* One of the 4^step cells. x or y is 2^step at the very end of its range. */
struct cell {
    uint32_t x, y;
    unsigned step;
};

struct span {
    double min, max;
};

/* ---- cells ---- */

/* Puts a zero bit in front of each bit. */
static uint64_t spread_bits(uint32_t bits)
{
    uint64_t v = bits;
    v = (v | v << 16) & 0x0000ffff0000ffff;
    v = (v | v << 8) & 0x00ff00ff00ff00ff;
    v = (v | v << 4) & 0x0f0f0f0f0f0f0f0f;
    v = (v | v << 2) & 0x3333333333333333;
    return (v | v << 1) & 0x5555555555555555;
}

/* The even bits, side by side. */
static uint32_t gather_bits(uint64_t v)
{
    v &= 0x5555555555555555;
    v = (v | v >> 1) & 0x3333333333333333;
    v = (v | v >> 2) & 0x0f0f0f0f0f0f0f0f;
    v = (v | v >> 4) & 0x00ff00ff00ff00ff;
    v = (v | v >> 8) & 0x0000ffff0000ffff;
    return (uint32_t)(v | v >> 16);
}

static uint64_t cell_bits(struct cell cell)
{
    return spread_bits(cell.x) << 1 | spread_bits(cell.y);
}

/* Which of the 2^step equal parts of [-limit, limit] holds the value. */
static uint32_t part_of(double value, double limit, unsigned step)
{
    double offset = (value - -limit) / (limit - -limit);
    return (uint32_t)(offset * (double)(1ull << step));
}

static struct span span_of(uint32_t part, double limit, unsigned step)
{
    double parts = (double)(1ull << step), size = limit - -limit;
    return (struct span){-limit + (part * 1.0 / parts) * size, -limit + ((part + 1) * 1.0 / parts) * size};
}

static struct cell cell_of(struct geo_point point, double latitude_max, unsigned step)
{
    return (struct cell){part_of(point.longitude, GEOHASH_LONGITUDE_MAX, step),
                         part_of(point.latitude, latitude_max, step), step};
}

static struct span cell_longitudes(struct cell cell)
{
    return span_of(cell.x, GEOHASH_LONGITUDE_MAX, cell.step);
}

static struct span cell_latitudes(struct cell cell)
{
    return span_of(cell.y, GEOHASH_LATITUDE_MAX, cell.step);
}

/* The cell beside it; the world is round both ways. */
static struct cell cell_beside(struct cell cell, int dx, int dy)
{
    uint32_t mask = (1u << cell.step) - 1;
    if (dx != 0) cell.x = (cell.x + (uint32_t)dx) & mask;
    if (dy != 0) cell.y = (cell.y + (uint32_t)dy) & mask;
    return cell;
}

/* ---- points ---- */

bool geohash_covers(struct geo_point point)
{
    return fabs(point.longitude) <= GEOHASH_LONGITUDE_MAX && fabs(point.latitude) <= GEOHASH_LATITUDE_MAX;
}

double geohash_score(struct geo_point point)
{
    return (double)cell_bits(cell_of(point, GEOHASH_LATITUDE_MAX, STEP_MAX));
}

/* Sets that ZADD filled may hold anything: as the hardware converts it, but defined. */
static uint64_t score_bits(double score)
{
    if (score >= 0x1p64) return 0;
    if (score >= 0) return (uint64_t)score;
    return score > -0x1p63 ? (uint64_t)(int64_t)score : 1ull << 63;
}

static double middle(struct span span, double limit)
{
    double value = (span.min + span.max) / 2;
    if (value > limit) return limit;
    return value < -limit ? -limit : value;
}

struct geo_point geohash_point(double score)
{
    uint64_t bits = score_bits(score);
    struct cell cell = {gather_bits(bits >> 1), gather_bits(bits), STEP_MAX};
    return (struct geo_point){middle(cell_longitudes(cell), GEOHASH_LONGITUDE_MAX),
                              middle(cell_latitudes(cell), GEOHASH_LATITUDE_MAX)};
}

void geohash_text(struct geo_point point, char text[GEOHASH_TEXT_LEN])
{
    static const char alphabet[] = "0123456789bcdefghjkmnpqrstuvwxyz";
    uint64_t bits = cell_bits(cell_of(point, LATITUDE_TEXT, STEP_MAX));
    /* 52 bits are ten characters and a bit of the last one, which is always written as 0. */
    for (int i = 0; i < GEOHASH_TEXT_LEN - 1; i++) text[i] = alphabet[bits >> (47 - i * 5) & 31];
    text[GEOHASH_TEXT_LEN - 1] = alphabet[0];
}

/* ---- distances ---- */

static double latitude_distance(double a, double b)
{
    return EARTH_RADIUS * fabs(RADIANS(b) - RADIANS(a));
}

double geo_distance(struct geo_point a, struct geo_point b)
{
    double v = sin((RADIANS(b.longitude) - RADIANS(a.longitude)) / 2);
    if (v == 0) return latitude_distance(a.latitude, b.latitude);
    double from = RADIANS(a.latitude), to = RADIANS(b.latitude);
    double u = sin((to - from) / 2);
    return 2.0 * EARTH_RADIUS * asin(sqrt(u * u + cos(from) * cos(to) * v * v));
}

struct geo_shape geo_shape_polygon(const struct geo_point *vertices, size_t count)
{
    double x = 0, y = 0, z = 0;
    for (size_t i = 0; i < count; i++) {
        double longitude = RADIANS(vertices[i].longitude), latitude = RADIANS(vertices[i].latitude);
        x += cos(latitude) * cos(longitude);
        y += cos(latitude) * sin(longitude);
        z += sin(latitude);
    }
    struct geo_point center = {DEGREES(atan2(y, x)), DEGREES(atan2(z, sqrt(x * x + y * y)))};
    return (struct geo_shape){.center = center, .vertices = vertices, .vertex_count = count};
}

/* Counts the edges that pass east of the point. */
static bool polygon_covers(const struct geo_shape *shape, struct geo_point point)
{
    unsigned crossings = 0;
    struct geo_point from = shape->vertices[shape->vertex_count - 1];
    for (size_t i = 0; i < shape->vertex_count; from = shape->vertices[i++]) {
        struct geo_point to = shape->vertices[i];
        if ((from.latitude > point.latitude) == (to.latitude > point.latitude)) continue;
        double along = (point.latitude - from.latitude) / (to.latitude - from.latitude);
        crossings += from.longitude + along * (to.longitude - from.longitude) > point.longitude;
    }
    return crossings % 2;
}

bool geo_shape_covers(const struct geo_shape *shape, struct geo_point point, double *distance)
{
    struct geo_point center = shape->center;
    if (shape->vertices) {
        if (!polygon_covers(shape, point)) return false;
    } else if (shape->box) {
        struct geo_point beside = {center.longitude, point.latitude};
        if (latitude_distance(point.latitude, center.latitude) > shape->half_height) return false;
        if (geo_distance(point, beside) > shape->half_width) return false;
    }
    *distance = geo_distance(center, point);
    return shape->vertices || shape->box || !(*distance > shape->half_width);
}

/* ---- where to look ---- */

struct bounds {
    struct span longitude, latitude;
};

static struct bounds polygon_bounds(const struct geo_shape *shape)
{
    struct bounds bounds = {{INFINITY, -INFINITY}, {INFINITY, -INFINITY}};
    for (size_t i = 0; i < shape->vertex_count; i++) {
        struct geo_point vertex = shape->vertices[i];
        bounds.longitude.min = fmin(bounds.longitude.min, vertex.longitude);
        bounds.longitude.max = fmax(bounds.longitude.max, vertex.longitude);
        bounds.latitude.min = fmin(bounds.latitude.min, vertex.latitude);
        bounds.latitude.max = fmax(bounds.latitude.max, vertex.latitude);
    }
    return bounds;
}

static struct bounds bounds_of(const struct geo_shape *shape)
{
    if (shape->vertices) return polygon_bounds(shape);
    struct geo_point center = shape->center;
    double dy = DEGREES(shape->half_height / EARTH_RADIUS);
    /* A degree of longitude is shortest on the side of the pole. */
    double widest = center.latitude < 0 ? center.latitude - dy : center.latitude + dy;
    double dx = DEGREES(shape->half_width / EARTH_RADIUS / cos(RADIANS(widest)));
    return (struct bounds){{center.longitude - dx, center.longitude + dx},
                           {center.latitude - dy, center.latitude + dy}};
}

/* The distance from the centre to the shape's farthest corner. */
static double radius_of(const struct geo_shape *shape, const struct bounds *bounds)
{
    double width = shape->half_width, height = shape->half_height, radius = 0;
    if (!shape->vertices) return shape->box ? sqrt(width * width + height * height) : width;
    for (unsigned i = 0; i < 4; i++) {
        struct geo_point corner = {i & 1 ? bounds->longitude.min : bounds->longitude.max,
                                   i & 2 ? bounds->latitude.min : bounds->latitude.max};
        radius = fmax(radius, geo_distance(shape->center, corner));
    }
    return radius;
}

/* Cells of about the size of the shape. */
static unsigned choose_step(double radius, double latitude)
{
    int step = 1;
    if (radius == 0) return STEP_MAX;
    for (; radius < HALF_EQUATOR; radius *= 2) step++;
    step -= 2;
    if (fabs(latitude) > 66) step--; /* narrower towards the poles */
    if (fabs(latitude) > 80) step--;
    if (step < 1) return 1;
    return step > STEP_MAX ? STEP_MAX : (unsigned)step;
}

/* Does the shape reach beyond the cells around this one? */
static bool exceeds(const struct bounds *bounds, struct cell cell)
{
    return cell_latitudes(cell_beside(cell, 0, 1)).max < bounds->latitude.max ||
           cell_latitudes(cell_beside(cell, 0, -1)).min > bounds->latitude.min ||
           cell_longitudes(cell_beside(cell, 1, 0)).max < bounds->longitude.max ||
           cell_longitudes(cell_beside(cell, -1, 0)).min > bounds->longitude.min;
}

/* The same for a polygon, whose bounds do not wrap around the world. */
static bool polygon_exceeds(const struct bounds *bounds, struct cell cell)
{
    struct span x = cell_longitudes(cell), y = cell_latitudes(cell);
    double width = x.max - x.min, height = y.max - y.min;
    return x.min - width > bounds->longitude.min || x.max + width < bounds->longitude.max ||
           y.min - height > bounds->latitude.min || y.max + height < bounds->latitude.max;
}

/* Does the shape end inside the cell on the side that (dx, dy) is on? */
static bool ends_before(const struct bounds *bounds, struct cell cell, int dx, int dy)
{
    struct span x = cell_longitudes(cell), y = cell_latitudes(cell);
    return (dy < 0 && y.min < bounds->latitude.min) || (dy > 0 && y.max > bounds->latitude.max) ||
           (dx < 0 && x.min < bounds->longitude.min) || (dx > 0 && x.max > bounds->longitude.max);
}

unsigned geo_shape_ranges(const struct geo_shape *shape, struct geo_range ranges[GEO_RANGES_MAX])
{
    static const int8_t around[GEO_RANGES_MAX][2] = {{0, 0}, {0, 1},  {0, -1}, {1, 0},  {-1, 0},
                                                     {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct bounds bounds = bounds_of(shape);
    /* The centre of a polygon around a pole may lie beyond the map. */
    struct geo_point origin = shape->center;
    if (shape->vertices) {
        origin.longitude = fmin(origin.longitude, GEOHASH_LONGITUDE_MAX - 1e-9);
        origin.latitude = fmax(-GEOHASH_LATITUDE_MAX, fmin(origin.latitude, GEOHASH_LATITUDE_MAX - 1e-9));
    }
    unsigned step = choose_step(radius_of(shape, &bounds), origin.latitude), count = 0;
    struct cell center = cell_of(origin, GEOHASH_LATITUDE_MAX, step);
    if (step > 1 && exceeds(&bounds, center)) center = cell_of(origin, GEOHASH_LATITUDE_MAX, --step);
    /* Near a pole, or from longitude -179 to 179, a polygon is far wider on the map than its radius. */
    while (shape->vertices && step > 1 && polygon_exceeds(&bounds, center))
        center = cell_of(origin, GEOHASH_LATITUDE_MAX, --step);
    for (unsigned i = 0; i < GEO_RANGES_MAX; i++) {
        int dx = around[i][0], dy = around[i][1];
        if (step > 1 && ends_before(&bounds, center, dx, dy)) continue;
        uint64_t bits = cell_bits(cell_beside(center, dx, dy));
        unsigned shift = 2 * (STEP_MAX - step);
        struct geo_range range = {(double)(bits << shift), (double)((bits + 1) << shift)};
        /* With a world of four cells, those on both sides are the same. */
        if (count > 0 && ranges[count - 1].from == range.from) continue;
        ranges[count++] = range;
    }
    return count;
}
