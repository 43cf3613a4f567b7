/* Moments and durations as people write them. Pure. Tests: test/unit/persist/archive_test.c. */
#ifndef WEFT_BASE_MOMENT_H
#define WEFT_BASE_MOMENT_H

#include <stdbool.h>
#include <stdint.h>

#define MOMENT_TEXT_MAX 40
/* `ms` since 1970, as "2026-11-23T04:05:06.789Z"; returns `text`. */
const char *moment_write(int64_t ms, char text[MOMENT_TEXT_MAX]);
/* The same, with or without a fraction, or with "+01:00" for the Z; or seconds since 1970. False: none. */
bool moment_read(const char *text, int64_t *ms);
/* A whole number and its unit: ms, s, m, h or d. False: none, or more than a hundred years. */
bool moment_read_duration(const char *text, int64_t *us);

#endif
