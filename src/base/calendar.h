/* The Gregorian calendar, in UTC and without leap seconds. Pure. Tests: test/unit/http/http_test.c. */
#ifndef WEFT_BASE_CALENDAR_H
#define WEFT_BASE_CALENDAR_H

#include <stdint.h>

struct calendar {
    int year, month, day; /* from 1 on */
    int hour, minute, second;
};

/* Seconds since 1970, and back; for the years 1 to 9999. */
int64_t calendar_seconds(struct calendar date);
struct calendar calendar_of(int64_t seconds);

#endif
