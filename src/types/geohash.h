/* geohash: places on the globe as scores of a sorted set, and shapes as ranges of such scores.
 *
 * A score has 52 bits: 26 of the latitude's and 26 of the longitude's place in their ranges, taken in turn:
 *
 *     bit  51 50 49 48 ...  1  0
 *          x  y  x  y  ...  x  y          x: longitude in [-180, 180], y: latitude in [-85.05…, 85.05…]
 *
 * So the places of a cell, the world halved `step` times both ways, are neighbours in the set: one range of
 * scores. A shape is searched in the cell of its centre and those of the 8 around it that it may reach.
 * The cells, their order and every rounding are Redis's, since clients see them: unsorted results come in
 * this order. Longitude 180 is the one place with more than 52 bits.
 *
 * Pure functions, any thread.
 * Tests: test/unit/types/geohash_test.c, and test/differential beside a real Redis. */
#ifndef WEFT_TYPES_GEOHASH_H
#define WEFT_TYPES_GEOHASH_H

#include <stdbool.h>
#include <stddef.h>

#define GEOHASH_LONGITUDE_MAX 180.0
#define GEOHASH_LATITUDE_MAX  85.05112878 /* where the world's map is a square */

struct geo_point {
    double longitude, latitude; /* degrees */
};

bool geohash_covers(struct geo_point point); /* false also for what is no number */
double geohash_score(struct geo_point point);
/* The middle of the smallest cell; any score will do. */
struct geo_point geohash_point(double score);

/* The geohash text that other systems know (latitudes up to 90, 11 characters, no NUL). */
#define GEOHASH_TEXT_LEN 11
void geohash_text(struct geo_point point, char text[GEOHASH_TEXT_LEN]);

/* Metres on a sphere. */
double geo_distance(struct geo_point a, struct geo_point b);

struct geo_shape {
    struct geo_point center;
    bool box;
    double half_width, half_height; /* metres; of a circle both are the radius */
    /* Of a polygon, which uses none of the three above; otherwise NULL. The caller owns them. */
    const struct geo_point *vertices;
    size_t vertex_count;
};
/* A polygon of at least three vertices. Its edges are straight on a map of longitudes and latitudes, and do
 * not cross longitude 180; where it overlaps itself, the even-odd rule decides. Its centre is the mean of the
 * vertices on the sphere. */
struct geo_shape geo_shape_polygon(const struct geo_point *vertices, size_t count);
/* Is the point in the shape? Then *distance is that from the centre, in metres. */
bool geo_shape_covers(const struct geo_shape *shape, struct geo_point point, double *distance);

struct geo_range {
    double from, to; /* from <= score < to */
};
#define GEO_RANGES_MAX 9
/* Where to look for the shape's points; returns how many ranges. */
unsigned geo_shape_ranges(const struct geo_shape *shape, struct geo_range ranges[GEO_RANGES_MAX]);

#endif
