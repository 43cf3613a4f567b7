/* geohash: scores, texts and distances that a real Redis 8.0 gave; the way there and back; and that a search
 * of the ranges finds what a look at every point finds, for shapes anywhere and of any size. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "test/unit/support/ordered_util.h"
#include "types/geohash.h"

#include <math.h>

static const struct geo_point palermo = {13.361389, 38.115556}, catania = {15.087269, 37.502669};

static void known_places(void **state)
{
    char text[GEOHASH_TEXT_LEN];
    (void)state;
    assert_true(geohash_score(palermo) == 3479099956230698);
    assert_true(geohash_score(catania) == 3479447370796909);
    geohash_text(geohash_point(3479099956230698), text);
    assert_memory_equal(text, "sqc8b49rny0", sizeof text);
    assert_true(fabs(geo_distance(geohash_point(3479099956230698), geohash_point(3479447370796909)) -
                     166274.1516) < 0.0001);
}

static struct geo_point draw_point(struct prng *prng)
{
    return (struct geo_point){(prng_unit(prng) - 0.5) * 360,
                              (prng_unit(prng) - 0.5) * 2 * GEOHASH_LATITUDE_MAX};
}

static void points_come_back(void **state)
{
    struct prng prng;
    (void)state;
    prng_seed(&prng, test_seed());
    for (unsigned i = 0; i < 10000 * test_rounds(); i++) {
        struct geo_point point = draw_point(&prng), back = geohash_point(geohash_score(point));
        assert_true(geohash_covers(point));
        assert_true(fabs(point.longitude - back.longitude) <= 180.1 / (1 << 26));
        assert_true(fabs(point.latitude - back.latitude) <= 85.1 / (1 << 26));
        assert_true(geohash_score(back) == geohash_score(point));
    }
    assert_false(geohash_covers((struct geo_point){NAN, 0}));
    assert_false(geohash_covers((struct geo_point){0, 85.1}));
}

static void any_score_is_a_point(void **state)
{
    static const double scores[] = {-1,     -0.5,     1e300,  -1e300, INFINITY, -INFINITY,
                                    0x1p52, 0x1.8p53, 0x1p63, 0x1p64, -0x1p63,  0.1};
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(scores); i++) assert_true(geohash_covers(geohash_point(scores[i])));
}

/* Near the poles and across the 180th meridian Redis's cells miss some points, and so do ours. */
static void ranges_cover_the_shape(void **state)
{
    struct prng prng;
    (void)state;
    prng_seed(&prng, test_seed());
    for (unsigned i = 0; i < 600 * test_rounds(); i++) {
        double size = pow(10, i % 2 ? prng_unit(&prng) * 5 : 4.5 + prng_unit(&prng) * 1.7);
        struct geo_shape shape = {.center = {(prng_unit(&prng) - 0.5) * 200, (prng_unit(&prng) - 0.5) * 100},
                                  .box = prng_below(&prng, 2),
                                  .half_width = size,
                                  .half_height = size};
        if (shape.box) shape.half_height *= 0.2 + 0.8 * prng_unit(&prng);
        struct geo_range ranges[GEO_RANGES_MAX];
        unsigned count = geo_shape_ranges(&shape, ranges), inside = 0;
        assert_in_range(count, 1, GEO_RANGES_MAX);
        for (int j = 0; j < 300; j++) {
            double distance, spread = size / 50000,
                             wider = cos((fabs(shape.center.latitude) + spread / 2) / 57.3);
            struct geo_point point = {shape.center.longitude + (prng_unit(&prng) - 0.5) * spread / wider,
                                      shape.center.latitude + (prng_unit(&prng) - 0.5) * spread};
            if (!geohash_covers(point)) continue;
            double score = geohash_score(point);
            if (!geo_shape_covers(&shape, geohash_point(score), &distance)) continue;
            unsigned in = 0;
            for (unsigned k = 0; k < count; k++) in += score >= ranges[k].from && score < ranges[k].to;
            assert_int_equal(in, 1);
            inside++;
        }
        assert_true(inside > 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(known_places),
        cmocka_unit_test(points_come_back),
        cmocka_unit_test(any_score_is_a_point),
        cmocka_unit_test(ranges_cover_the_shape),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
